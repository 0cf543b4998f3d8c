//! The names and sentences of incompatibilities. A name says what the reader has changed, as in
//! Confluent's registry, also when the reader is the old schema.

use crate::json::{Number, Step, abbreviate, pointer};
use crate::json_schema::{Bound, Rule, Types};
use crate::language::{Direction, Incompatibility};

/// A part of an object or an array.
#[derive(Clone, Copy, Debug)]
pub enum Child<'a> {
    Property(&'a str),
    Pattern(&'a str),
    Item(usize),
    /// Those that are not declared.
    Properties,
    Items,
}

/// What a reader demands and a writer does not guarantee.
#[derive(Clone, Copy, Debug)]
pub enum Mismatch<'a> {
    Types { read: Types, written: Types },
    Value { text: &'a str, rule: Rule<'a> },
    EnumAdded,
    Bound { read: &'a Bound, written: Option<&'a Bound> },
    MultipleOf { read: &'a Number<'a>, written: Option<&'a Number<'a>> },
    Pattern { read: &'a str, is_added: bool },
    OnlyInReader { child: Child<'a>, is_open: bool },
    OnlyInWriter { child: Child<'a>, is_closed: bool },
    Rest { children: Child<'a>, is_closed: bool },
    Required { name: &'a str, is_new: bool },
    PropertyName(&'a str),
    Dependency { name: &'a str, needed: &'a str, is_added: bool },
    DependentSchema(&'a str),
    ListAsTuple,
    UniqueItems,
    Contains,
    NoBranchForType { keyword: &'static str, types: Types },
    NoBranch { keyword: &'static str, position: Option<usize>, has_fewer: bool },
    MadeExclusive,
    Overlap,
    Dynamic,
    Negation,
    Condition,
}

/// The parts of the sentences, without final periods.
struct Wording {
    /// Continues "The reader's schema".
    reader: String,
    /// Continues "but the writer's schema".
    writer: String,
    /// The remedy if the new schema is the reader.
    loosen: String,
    /// The remedy if the new schema is the writer.
    tighten: String,
}

fn wording(reader: &str, writer: &str, loosen: &str, tighten: &str) -> Wording {
    let [reader, writer, loosen, tighten] = [reader, writer, loosen, tighten].map(str::to_owned);
    Wording { reader, writer, loosen, tighten }
}

/// Words a keyword that the writer lacks or has with another value.
fn constraint(read: &str, written: Option<&str>) -> Wording {
    let loosen = match written {
        Some(written) => format!("Keep {written}, or remove it"),
        None => format!("Remove {read}"),
    };
    let writer = written.map_or("does not".to_owned(), |written| format!("has {written}"));
    wording(&format!("has {read}"), &writer, &loosen, &format!("Keep {read}"))
}

impl Mismatch<'_> {
    /// The path is relative to the reader's node.
    pub fn describe(self, direction: Direction) -> Incompatibility {
        let Wording { reader, writer, loosen, tighten } = self.wording();
        let (reading, writing, remedy) = match direction {
            Direction::Backward => ("new", "old", loosen),
            Direction::Forward => ("old", "new", tighten),
        };
        Incompatibility {
            kind: self.kind(),
            path: self.path(),
            problem: format!("The {reading} schema {reader}, but the {writing} schema {writer}."),
            remedy: format!("{remedy}."),
        }
    }

    fn kind(self) -> &'static str {
        match self {
            Self::Types { read, written } if written - read == Types::FRACTION => "TYPE_NARROWED",
            Self::Types { read, written } if read.overlaps(written) && written != Types::ALL => {
                "SUM_TYPE_NARROWED"
            }
            Self::Types { .. } | Self::Value { rule: Rule::Type(_), .. } => "TYPE_CHANGED",
            Self::Value { rule: Rule::Values, .. } | Self::EnumAdded => "ENUM_ARRAY_NARROWED",
            Self::Value { rule: Rule::NoBranch(_), .. }
            | Self::NoBranchForType { .. }
            | Self::NoBranch { has_fewer: true, .. } => "SUM_TYPE_NARROWED",
            Self::Value { .. } => "ENUM_ARRAY_CHANGED",
            Self::Bound { read, written } => bound_kinds(read)[usize::from(written.is_some())],
            Self::MultipleOf { written: None, .. } => "MULTIPLE_OF_ADDED",
            Self::MultipleOf { read, written: Some(written) } if read.is_multiple_of(written) => {
                "MULTIPLE_OF_EXPANDED"
            }
            Self::MultipleOf { .. } => "MULTIPLE_OF_CHANGED",
            Self::Pattern { is_added: true, .. } => "PATTERN_ADDED",
            Self::Pattern { .. } => "PATTERN_CHANGED",
            Self::OnlyInReader { child, is_open } => match (child.is_item(), is_open) {
                (false, true) => "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (false, false) => "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                (true, true) => "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, false) => "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            },
            Self::OnlyInWriter { child, is_closed } => match (child.is_item(), is_closed) {
                (false, true) => "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                (false, false) => "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                (true, true) => "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                (true, false) => "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            },
            Self::Rest { children, is_closed } => match (children.is_item(), is_closed) {
                (false, true) => "ADDITIONAL_PROPERTIES_REMOVED",
                (false, false) => "ADDITIONAL_PROPERTIES_NARROWED",
                (true, true) => "ADDITIONAL_ITEMS_REMOVED",
                (true, false) => "ADDITIONAL_ITEMS_NARROWED",
            },
            Self::Required { is_new: true, .. } => {
                "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"
            }
            Self::Required { .. } => "REQUIRED_ATTRIBUTE_ADDED",
            Self::PropertyName(_) => "PROPERTY_NAMES_NARROWED",
            Self::Dependency { is_added: true, .. } => "DEPENDENCY_ARRAY_ADDED",
            Self::Dependency { .. } => "DEPENDENCY_ARRAY_EXTENDED",
            Self::DependentSchema(_) => "DEPENDENCY_SCHEMA_ADDED",
            Self::ListAsTuple => "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
            Self::UniqueItems => "UNIQUE_ITEMS_ADDED",
            Self::Contains => "CONTAINS_NARROWED",
            Self::Dynamic => "DYNAMIC_REFERENCE_CHANGED",
            Self::NoBranch { .. } | Self::Overlap => "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            Self::MadeExclusive => "COMBINED_TYPE_CHANGED",
            Self::Negation => "NOT_TYPE_EXTENDED",
            Self::Condition => "CONDITION_ADDED",
        }
    }

    fn path(self) -> String {
        let (keyword, step) = match self {
            Self::OnlyInReader { child, .. } | Self::OnlyInWriter { child, .. } => match child {
                Child::Property(name) => ("properties", Some(Step::Name(name))),
                Child::Pattern(text) => ("patternProperties", Some(Step::Name(text))),
                Child::Item(position) => ("items", Some(Step::Index(position))),
                Child::Properties | Child::Items => return String::new(),
            },
            Self::Required { name, .. } => ("required", Some(Step::Name(name))),
            Self::Bound { read, .. } => (read.keyword, None),
            _ => return String::new(),
        };
        pointer(std::iter::once(Step::Name(keyword)).chain(step))
    }

    fn wording(self) -> Wording {
        match self {
            Self::Types { read, written } => type_wording(read, written),
            Self::Value { text, .. } => {
                let text = abbreviate(text);
                let (keep, remove) = (format!("Keep allowing {text}"), format!("Remove {text}"));
                wording(&format!("rejects the value {text}"), "lists it", &keep, &remove)
            }
            Self::EnumAdded => constraint("\"enum\" or \"const\"", None),
            Self::Bound { read, written } => {
                let text = |bound: &Bound| format!("\"{}\": {}", bound.keyword, bound.limit);
                constraint(&text(read), written.map(text).as_deref())
            }
            Self::MultipleOf { read, written } => {
                let text = |divisor: &Number<'_>| format!("\"multipleOf\": {divisor}");
                constraint(&text(read), written.map(text).as_deref())
            }
            Self::Pattern { read, is_added } => {
                let written = (!is_added).then_some("a different pattern");
                let read = format!("the pattern {}", quote(read));
                let worded = constraint(&read, written);
                let restore = "Restore the old pattern, or remove it".to_owned();
                if is_added { worded } else { Wording { loosen: restore, ..worded } }
            }
            Self::OnlyInReader { child, is_open } => reader_child_wording(child, is_open),
            Self::OnlyInWriter { child, is_closed } => writer_child_wording(child, is_closed),
            Self::Rest { children, is_closed } => wording(
                &format!("{} {}", if is_closed { "forbids" } else { "restricts" }, children.name()),
                if is_closed { "allows them" } else { "does not" },
                &format!("Keep allowing {}", children.name()),
                &format!("Keep the old schema's rule for {}", children.name()),
            ),
            Self::Required { name, .. } => wording(
                &format!("requires the property {}", quote(name)),
                "does not",
                "Remove it from \"required\", or give it a default and set compatibilityPolicy \
                 to LENIENT",
                "Keep it in \"required\"",
            ),
            Self::PropertyName(name) => wording(
                &format!("rejects the name {} in \"propertyNames\"", quote(name)),
                "declares that property",
                "Allow that name",
                "Rename or remove the property",
            ),
            Self::Dependency { name, needed, .. } => wording(
                &format!("requires {} when {} is present", quote(needed), quote(name)),
                "does not",
                "Remove that dependency",
                "Keep that dependency",
            ),
            Self::DependentSchema(name) => {
                constraint(&format!("a schema that depends on {}", quote(name)), None)
            }
            Self::ListAsTuple => wording(
                "describes the items by position",
                "has one schema for all items",
                "Keep one schema for all items",
                "Keep describing the items by position",
            ),
            Self::UniqueItems => constraint("\"uniqueItems\"", None),
            Self::Contains => wording(
                "has a rule in \"contains\"",
                "allows arrays that violate it",
                "Loosen or remove \"contains\"",
                "Keep the old schema's \"contains\"",
            ),
            Self::NoBranchForType { keyword, types } => wording(
                &format!("has no branch in {keyword:?} for the type {types}"),
                "allows that type",
                &format!("Add a branch for the type {types}"),
                &format!("Do not allow the type {types}"),
            ),
            Self::NoBranch { keyword, position, .. } => {
                let source = position.map_or("it".to_owned(), |it| format!("its branch {it}"));
                wording(
                    &format!("needs a match in {keyword:?}"),
                    &format!("allows values that may have none: no branch covers {source}"),
                    "Keep each old branch, and change it only in compatible ways",
                    "Add no branch, and change each only in compatible ways",
                )
            }
            Self::MadeExclusive => wording(
                "has \"oneOf\" with branches that may overlap",
                "has \"anyOf\"",
                "Keep \"anyOf\"",
                "Keep \"oneOf\"",
            ),
            Self::Overlap => wording(
                "rejects values that match several branches of \"oneOf\"",
                "may allow such values",
                "Use \"anyOf\", or set compatibilityPolicy to LENIENT",
                "Keep the old branches, or set compatibilityPolicy to LENIENT",
            ),
            Self::Dynamic => {
                let remedy = "Set compatibilityPolicy to LENIENT to compare the static targets";
                let reader = "must stay the same if either schema overrides a dynamic anchor";
                wording(reader, "differs", remedy, remedy)
            }
            Self::Negation => wording(
                "excludes values with \"not\"",
                "may allow them",
                "Exclude no more than the old schema does",
                "Exclude at least what the old schema does",
            ),
            Self::Condition => wording(
                "has rules that depend on \"if\"",
                "does not have that condition",
                "Remove the condition, or restore the old one",
                "Keep the condition",
            ),
        }
    }
}

impl Child<'_> {
    fn is_item(self) -> bool {
        matches!(self, Self::Item(_) | Self::Items)
    }

    fn name(self) -> String {
        match self {
            Self::Property(name) => format!("the property {}", quote(name)),
            Self::Pattern(text) => format!("the pattern property {}", quote(text)),
            Self::Item(position) => format!("the item at index {position}"),
            Self::Properties => "additional properties".to_owned(),
            Self::Items => "additional items".to_owned(),
        }
    }

    /// Returns what may end a remedy.
    fn policy_hint(self) -> &'static str {
        match self {
            Self::Property(_) => ", or set compatibilityPolicy to LENIENT if it is optional",
            _ => "",
        }
    }
}

fn type_wording(read: Types, written: Types) -> Wording {
    let allows = |types| match types {
        Types::NONE => "allows no value".to_owned(),
        Types::ALL => "allows any type".to_owned(),
        _ => format!("allows the type {types}"),
    };
    let (loosen, tighten) = match (read, written) {
        (Types::NONE, _) => ("Keep allowing values here".into(), "Allow no value here".into()),
        (_, Types::ALL) => ("Remove \"type\"".into(), format!("Keep the type {read}")),
        _ => (format!("Keep allowing the type {written}"), format!("Allow only the type {read}")),
    };
    Wording { reader: allows(read), writer: allows(written), loosen, tighten }
}

fn reader_child_wording(child: Child<'_>, is_open: bool) -> Wording {
    let (name, hint) = (child.name(), child.policy_hint());
    let (writer, loosen) = if is_open {
        ("is open and allows any value there", "Remove it or give it the schema {}")
    } else {
        ("allows other values there", "Let it accept what the old schema allows there")
    };
    let (loosen, tighten) = (format!("{loosen}{hint}"), format!("Keep {name}{hint}"));
    wording(&format!("restricts {name}"), writer, &loosen, &tighten)
}

fn writer_child_wording(child: Child<'_>, is_closed: bool) -> Wording {
    let (name, hint) = (child.name(), child.policy_hint());
    let (reader, tighten) = if is_closed {
        (format!("is closed and lacks {name}"), "Remove it")
    } else {
        (format!("lacks {name} and restricts what it does not declare"), "Restrict it alike")
    };
    wording(&reader, "declares it", &format!("Keep {name}{hint}"), &format!("{tighten}{hint}"))
}

/// Returns the names for a bound that is added, and for one that is tightened.
fn bound_kinds(bound: &Bound) -> [&'static str; 2] {
    match bound.keyword {
        "minimum" => ["MINIMUM_ADDED", "MINIMUM_INCREASED"],
        "maximum" => ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"],
        "exclusiveMinimum" => ["EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"],
        "exclusiveMaximum" => ["EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"],
        "minLength" => ["MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"],
        "maxLength" => ["MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"],
        "minItems" => ["MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"],
        "maxItems" => ["MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"],
        "minProperties" => ["MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"],
        _ => ["MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"],
    }
}

fn quote(text: &str) -> String {
    format!("{:?}", abbreviate(text))
}
