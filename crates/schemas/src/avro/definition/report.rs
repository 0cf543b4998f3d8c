//! Explains mismatches: where each one is, and what to change in the new schema.
//!
//! A path starts with the name of the outermost named type, and continues with `.field`, `[]` for
//! the items of an array, and `{}` for the values of a map. A type that is used in several places
//! is reported at the first.

use std::collections::HashSet;

use super::resolution::{Cause, Fault, Mismatch, Pair, Step, resolve};
use crate::avro::schema::Type::{BigDecimal, Decimal};
use crate::avro::schema::logical_type;
use crate::avro::syntax::tree::{Shape, Tree, Type};
use crate::language::{Direction, Incompatibility, MAX_INCOMPATIBILITIES, TooComplex, WorkBudget};

/// The size above which a path loses its beginning, in bytes.
const MAX_PATH_BYTES: usize = 2_000;
/// The maximum number of symbols that a message lists.
const MAX_LISTED_SYMBOLS: usize = 10;

pub fn find_incompatibilities(
    new: &Tree,
    old: &Tree,
    direction: Direction,
    budget: &mut WorkBudget,
) -> Result<Vec<Incompatibility>, TooComplex> {
    let is_backward = direction == Direction::Backward;
    let (reader, writer) = if is_backward { (new, old) } else { (old, new) };
    let mismatches = resolve(reader, writer, budget)?;
    Ok(Reporter { reader, writer, is_backward }.report(&mismatches))
}

struct Reporter<'a> {
    reader: &'a Tree,
    writer: &'a Tree,
    /// Whether the reader is the new schema.
    is_backward: bool,
}

/// A mismatch whose causes are being reported.
struct Visit<'a> {
    pair: Pair,
    causes: std::slice::Iter<'a, Cause>,
    /// The number of segments in its path.
    path_length: usize,
    /// Whether it is within a union of the reader. Java reports only the union, whatever the cause.
    is_in_union: bool,
}

impl<'a> Reporter<'a> {
    /// Mismatches can form a chain of any length, so this keeps its own stack.
    fn report(&self, mismatches: &[Mismatch]) -> Vec<Incompatibility> {
        let (mut found, mut seen, mut path) = (Vec::new(), HashSet::new(), Vec::new());
        let mut stack =
            Vec::from_iter(mismatches.last().map(|it| self.enter(it, &mut path, false)));
        while found.len() < MAX_INCOMPATIBILITIES
            && let Some(visit) = stack.last_mut()
        {
            path.truncate(visit.path_length);
            match visit.causes.next() {
                None => drop(stack.pop()),
                Some(Cause::Fault(fault)) => found.push(self.describe(*fault, visit, &path)),
                Some(Cause::Within(step, index)) => {
                    let is_in_union = visit.is_in_union || matches!(step, Step::ReaderBranch);
                    if seen.insert((*index, is_in_union)) {
                        self.extend_path(&mut path, *step, visit.pair);
                        stack.push(self.enter(&mismatches[*index], &mut path, is_in_union));
                    }
                }
            }
        }
        found
    }

    fn enter<'m>(
        &self,
        mismatch: &'m Mismatch,
        path: &mut Vec<&'a str>,
        is_in_union: bool,
    ) -> Visit<'m> {
        let (reader, writer) = self.types(mismatch.pair);
        let (new, old) = self.new_and_old(reader, writer);
        if path.is_empty() {
            path.extend(new.name().or(old.name()).map(|name| name.simple()));
        }
        let causes = mismatch.causes.iter();
        Visit { pair: mismatch.pair, causes, path_length: path.len(), is_in_union }
    }

    fn extend_path(&self, path: &mut Vec<&'a str>, step: Step, pair: Pair) {
        match step {
            Step::Field { reader, writer } => {
                let records = self.types(pair);
                let fields = (&records.0.shape.fields()[reader], &records.1.shape.fields()[writer]);
                path.extend([".", &self.new_and_old(fields.0, fields.1).0.name]);
            }
            Step::Items => path.push("[]"),
            Step::Values => path.push("{}"),
            Step::WriterBranch | Step::ReaderBranch => {}
        }
    }

    /// Returns the reader's and the writer's type.
    fn types(&self, pair: Pair) -> (&'a Type, &'a Type) {
        (&self.reader.types[pair.reader], &self.writer.types[pair.writer])
    }

    fn new_and_old<T>(&self, reader: T, writer: T) -> (T, T) {
        if self.is_backward { (reader, writer) } else { (writer, reader) }
    }

    fn describe(&self, fault: Fault, visit: &Visit<'_>, path: &[&str]) -> Incompatibility {
        let (reader, writer) = self.types(visit.pair);
        let mut path = join_path(path);
        let mut field_name = "";
        if let Fault::MissingField(index) | Fault::AmbiguousField(index) = fault {
            field_name = &reader.shape.fields()[index].name;
            path = format!("{path}.{field_name}");
        }
        let (problem, remedy) = if self.is_backward {
            explain_backward(fault, reader, writer, field_name)
        } else {
            explain_forward(fault, writer, reader, field_name)
        };
        let is_branch = visit.is_in_union && !matches!(fault, Fault::Values);
        let kind = if is_branch { Fault::Branch } else { fault };
        Incompatibility { kind: self.kind_name(kind, reader), path, problem, remedy }
    }

    fn kind_name(&self, fault: Fault, reader: &Type) -> &'static str {
        match fault {
            Fault::Type => "TYPE_MISMATCH",
            Fault::Name => "NAME_MISMATCH",
            Fault::Size => "FIXED_SIZE_MISMATCH",
            Fault::Symbols => "MISSING_ENUM_SYMBOLS",
            Fault::Branch => "MISSING_UNION_BRANCH",
            Fault::MissingField(index) => {
                match &self.reader.types[reader.shape.fields()[index].kind].shape {
                    // Java compares such an enum with the writer's record.
                    Shape::Enum(symbols) if symbols.default.is_some() => "TYPE_MISMATCH",
                    _ => "READER_FIELD_MISSING_DEFAULT_VALUE",
                }
            }
            // Java has no name for these.
            Fault::Values => "VALUES_NARROWED",
            Fault::AmbiguousField(_) => "AMBIGUOUS_FIELD_ALIAS",
        }
    }
}

/// Returns the problem and the remedy if the new schema reads.
fn explain_backward(fault: Fault, new: &Type, old: &Type, field: &str) -> (String, String) {
    let (new_type, old_type) = (new.describe(), old.describe());
    match fault {
        Fault::Type => (
            format!(
                "The new schema has {new_type}, which cannot read the old schema's {old_type}."
            ),
            format!("Keep the old type, or use a union that contains {old_type}."),
        ),
        Fault::Name => (
            format!("The old schema's {old_type} is called {} in the new schema.", new.full_name()),
            advise_on_name(new, old),
        ),
        Fault::Size => explain_size(new, old),
        Fault::Values => explain_values(("new", new), ("old", old)),
        Fault::Symbols => (
            format!("The new schema's {new_type} lacks {}.", list_missing_symbols(new, old)),
            "Keep all symbols, or give the enum a default.".to_owned(),
        ),
        Fault::Branch => (
            format!("No type in the new schema's union can read the old schema's {old_type}."),
            format!("Add {old_type} to the union."),
        ),
        Fault::MissingField(_) => (
            format!("The new schema adds the field {field} without a default."),
            "Give the field a default or, if it was renamed, its old name as an alias.".to_owned(),
        ),
        Fault::AmbiguousField(_) => (
            format!("The name and aliases of {field} match more than once in the old schema."),
            "Remove aliases from the field until only one name matches.".to_owned(),
        ),
    }
}

/// Returns the problem and the remedy if the old schema reads.
fn explain_forward(fault: Fault, new: &Type, old: &Type, field: &str) -> (String, String) {
    let (new_type, old_type) = (new.describe(), old.describe());
    match fault {
        Fault::Type => (
            format!(
                "The new schema has {new_type}, which the old schema's {old_type} cannot read."
            ),
            format!("Keep the type {old_type}, and put other values into a new field."),
        ),
        Fault::Name => (
            format!("The old schema's {old_type} is called {} in the new schema.", new.full_name()),
            "Keep the old name, since only the reader's aliases apply.".to_owned(),
        ),
        Fault::Size => explain_size(new, old),
        Fault::Values => explain_values(("old", old), ("new", new)),
        Fault::Symbols => (
            format!("The old schema's {old_type} lacks {}.", list_missing_symbols(old, new)),
            "Remove the new symbols, or first register a version that gives the enum a default."
                .to_owned(),
        ),
        Fault::Branch => (
            format!("No type in the old schema's union can read the new schema's {new_type}."),
            format!("Use only the types of the old union, and put {new_type} into a new field."),
        ),
        Fault::MissingField(_) => (
            format!("The new schema lacks the field {field}, which has no default in the old one."),
            "Keep the field, or first register a version that gives it a default.".to_owned(),
        ),
        Fault::AmbiguousField(_) => (
            format!("The name and aliases of {field} match more than once in the new schema."),
            "Rename fields until only one of the old field's names matches.".to_owned(),
        ),
    }
}

fn advise_on_name(new: &Type, old: &Type) -> String {
    let has_namespace = |kind: &Type| kind.name().is_some_and(|it| !it.namespace().is_empty());
    if has_namespace(new) && !has_namespace(old) {
        return "Keep the old name, since an alias cannot refer to it from a namespace.".to_owned();
    }
    format!("Keep the old name, or add {:?} to the type's aliases.", old.full_name())
}

fn explain_values(reader: (&str, &Type), writer: (&str, &Type)) -> (String, String) {
    let [reader, writer] = [reader, writer].map(|(age, kind)| match logical_type(kind) {
        Some(Decimal { precision, scale, .. }) => {
            format!("{age} schema's decimal({precision}, {scale})")
        }
        Some(BigDecimal) => format!("{age} schema's big-decimal"),
        logical => {
            let name = logical.and(kind.properties.find("logicalType")).and_then(|it| it.as_str());
            format!("{age} schema's {}", name.map_or_else(|| kind.describe(), str::to_owned))
        }
    });
    (
        format!("The {reader} rejects or misreads values of the {writer}."),
        "Keep the old type, and put other values into a new field.".to_owned(),
    )
}

fn explain_size(new: &Type, old: &Type) -> (String, String) {
    let size = |kind: &Type| if let Shape::Fixed(size) = kind.shape { size } else { 0 };
    let (new, old) = (size(new), size(old));
    (
        format!("The size is {new} in the new schema and {old} in the old schema."),
        format!("Keep the size {old}, and put other values into a new field."),
    )
}

fn list_missing_symbols(reader: &Type, writer: &Type) -> String {
    let (Shape::Enum(reader), Shape::Enum(writer)) = (&reader.shape, &writer.shape) else {
        return String::new();
    };
    let mut missing = writer.symbol_set.difference(&reader.symbol_set).map(String::as_str);
    let listed = missing.by_ref().take(MAX_LISTED_SYMBOLS).collect::<Vec<_>>().join(", ");
    match missing.count() {
        0 => listed,
        others => format!("{listed} and {others} more"),
    }
}

fn join_path(segments: &[&str]) -> String {
    let mut bytes = 0;
    let last_omitted = segments.iter().rposition(|segment| {
        bytes += segment.len();
        bytes > MAX_PATH_BYTES
    });
    match last_omitted {
        Some(index) => format!("...{}", segments[index + 1..].concat().trim_start_matches('.')),
        None if segments.is_empty() => "/".to_owned(),
        None => segments.concat(),
    }
}
