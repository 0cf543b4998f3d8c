//! Validates a document against a schema, with bounded work and stack.
//!
//! An unchecked pattern never causes a rejection. A match that relied on one is therefore only
//! [`Match::Possible`], and counts against nothing in `not`, `oneOf`, `if` and `maxContains`.

use super::automaton::Matcher;
use super::model::{ArrayRules, Bound, JsonSchema, Logic, Node, NodeId, ObjectRules, ROOT, Types};
use super::pattern::PatternId;
use super::violation::{Names, Rule, Violation};
use crate::decode_failure::DecodeFailure;
use crate::json::{Document, Kind, Number, Style, Value};

/// The maximum number of subschemas that are being applied at once.
const MAX_DEPTH: usize = 400;
/// A document may take these steps, and more for each of its bytes and for each subschema.
const BASE_STEPS: usize = 10_000;
const STEPS_PER_BYTE: usize = 128;
const STEPS_PER_NODE: usize = 8;
/// Each value may meet every subschema, and each character every state of a pattern. So a byte gets
/// these steps for each of them, up to a maximum.
const STEPS_PER_BYTE_AND_PART: usize = 4;
const MAX_STEPS_PER_BYTE: usize = 2_048;
/// The bytes that get those further steps. Steps also bound memory, and a record can have 32 MiB.
const MAX_COSTLY_BYTES: usize = 64 << 10;
/// The bytes of a string or a number that one step reads.
const BYTES_PER_STEP: usize = 16;
/// The steps for remembering an evaluated child, which bound the memory for that.
const MARK_STEPS: usize = 16;

type Outcome<'s, T = ()> = Result<T, Violation<'s>>;

impl JsonSchema {
    /// Checks that the bytes are one JSON document that is valid.
    pub fn check(&self, bytes: &[u8], names: Names) -> Result<(), DecodeFailure> {
        let text = std::str::from_utf8(bytes).map_err(|_| "it is not JSON in UTF-8")?;
        let document = Document::parse(text)?;
        let mut steps_left = self.step_limit(text.len());
        let outcome = self.validate(ROOT, document.root(), &mut steps_left);
        outcome.map_err(|violation| violation.describe(&document, names).into())
    }

    pub(super) fn step_limit(&self, document_bytes: usize) -> usize {
        let parts = self.nodes.len() + self.patterns.state_count();
        let further = (STEPS_PER_BYTE_AND_PART * parts).min(MAX_STEPS_PER_BYTE - STEPS_PER_BYTE);
        BASE_STEPS
            + STEPS_PER_NODE * self.nodes.len()
            + STEPS_PER_BYTE * document_bytes
            + further * document_bytes.min(MAX_COSTLY_BYTES)
    }

    /// Validates a value against a node, and subtracts the work from `steps_left`.
    pub fn validate(&self, node: NodeId, value: Value<'_>, steps_left: &mut usize) -> Outcome<'_> {
        let mut validator = Validator {
            schema: self,
            steps_left: *steps_left,
            depth: 0,
            unchecked_count: 0,
            evaluated: Vec::new(),
            scope: Vec::new(),
            matcher: Matcher::default(),
            printed: None,
            text: String::new(),
            is_present: Vec::new(),
        };
        let outcome = validator.apply(node, value);
        *steps_left = validator.steps_left;
        outcome
    }
}

enum Match<'s> {
    Certain,
    Possible,
    No(Violation<'s>),
}

struct Validator<'s> {
    schema: &'s JsonSchema,
    steps_left: usize,
    depth: usize,
    /// How often an unchecked pattern was assumed to match.
    unchecked_count: usize,
    /// The positions of the children that have been evaluated, for each value down to the current.
    evaluated: Vec<u32>,
    /// The resources that have been entered, outermost first.
    scope: Vec<usize>,
    matcher: Matcher,
    /// The index of the value that `text` has, which all branches of a choice compare.
    printed: Option<u32>,
    /// Reused buffers.
    text: String,
    is_present: Vec<bool>,
}

impl<'s> Validator<'s> {
    fn apply(&mut self, id: NodeId, value: Value<'_>) -> Outcome<'s> {
        require(self.depth < MAX_DEPTH, Rule::TooDeep, value)?;
        let node = &self.schema.nodes[id];
        self.assert(node, value)?;
        let (marks, scope) = (self.evaluated.len(), self.scope.len());
        if self.schema.has_dynamic_anchors && self.scope.last() != Some(&node.resource) {
            self.scope.push(node.resource);
        }
        self.depth += 1;
        let outcome = self.apply_subschemas(node, value, marks);
        self.depth -= 1;
        self.scope.truncate(scope);
        if outcome.is_err() {
            self.evaluated.truncate(marks);
        }
        outcome
    }

    /// Checks the keywords that have no subschemas.
    fn assert(&mut self, node: &'s Node, value: Value<'_>) -> Outcome<'s> {
        self.spend(1, value)?;
        if value.kind() == Kind::Number {
            self.spend(value.text().len() / BYTES_PER_STEP, value)?;
        }
        // Whether a number is an integer rarely matters.
        let is_any_number = value.kind() == Kind::Number && node.types.overlaps(Types::FRACTION);
        let types = if is_any_number { Types::NUMBER } else { Types::of(value) };
        require(node.types.overlaps(types), Rule::Type(node.types), value)?;
        if let Some(values) = &node.values {
            if self.printed.replace(value.index) != Some(value.index) {
                self.text.clear();
                value.print(Style::Canonical, &mut self.text);
                self.spend(self.text.len() / if value.is_scalar() { 4 } else { 1 }, value)?;
            }
            let longest =
                values.first().filter(|_| values.len() == 1).map_or(usize::MAX, |it| it.len());
            self.spend(self.text.len().min(longest) / BYTES_PER_STEP, value)?;
            let is_listed = values.binary_search_by(|it| (**it).cmp(&self.text)).is_ok();
            require(is_listed, Rule::Values, value)?;
        }
        for bound in node.bounds.iter().filter(|bound| bound.applies_to.overlaps(types)) {
            self.spend(value.text().len() / BYTES_PER_STEP, value)?;
            require(is_within(bound, value), Rule::Bound(bound), value)?;
        }
        if let (Some(divisor), Kind::Number) = (&node.multiple_of, value.kind()) {
            self.spend(value.text().len() + BYTES_PER_STEP, value)?;
            let is_multiple = Number::parse(value.text()).is_multiple_of(divisor);
            require(is_multiple, Rule::MultipleOf(divisor), value)?;
        }
        if let (Some(pattern), Kind::String) = (node.pattern, value.kind()) {
            let is_match = self.search(pattern, value)?.unwrap_or(true);
            require(is_match, Rule::Pattern(self.schema.patterns.text(pattern)), value)?;
        }
        Ok(())
    }

    fn apply_subschemas(&mut self, node: &'s Node, value: Value<'_>, marks: usize) -> Outcome<'s> {
        let unevaluated = match (value.kind(), &node.array, &node.object) {
            (Kind::Array, Some(rules), _) => {
                self.array(rules, value).map(|()| rules.unevaluated)?
            }
            (Kind::Object, _, Some(rules)) => {
                self.object(rules, value).map(|()| rules.unevaluated)?
            }
            _ => None,
        };
        if let Some(target) = node.reference {
            self.apply(target, value)?;
        }
        if let Some(logic) = &node.logic {
            self.logic(logic, value)?;
        }
        unevaluated.map_or(Ok(()), |schema| self.unevaluated(schema, value, marks))
    }

    fn array(&mut self, rules: &'s ArrayRules, array: Value<'_>) -> Outcome<'s> {
        for (position, item) in array.items().enumerate() {
            let Some(schema) = rules.prefix.get(position).copied().or(rules.rest) else { break };
            self.apply_to_child(schema, item, false)?;
            self.mark(position, array)?;
        }
        if rules.is_unique {
            self.unique_items(array)?;
        }
        rules.contains.map_or(Ok(()), |schema| self.contains(schema, rules, array))
    }

    fn unique_items(&mut self, array: Value<'_>) -> Outcome<'s> {
        let mut texts: Vec<String> = array.items().map(|it| it.to_json(Style::Canonical)).collect();
        self.spend(texts.iter().map(|text| text.len() + MARK_STEPS).sum(), array)?;
        texts.sort_unstable();
        require(texts.windows(2).all(|pair| pair[0] != pair[1]), Rule::UniqueItems, array)
    }

    fn contains(&mut self, schema: NodeId, rules: &'s ArrayRules, array: Value<'_>) -> Outcome<'s> {
        let (mut certain, mut possible) = (0, 0);
        for (position, item) in array.items().enumerate() {
            let marks = self.evaluated.len();
            let found = self.attempt(schema, item).map_err(|it| from_child(it, false))?;
            self.evaluated.truncate(marks);
            certain += usize::from(matches!(found, Match::Certain));
            if !matches!(found, Match::No(_)) {
                possible += 1;
                if rules.does_contains_evaluate {
                    self.mark(position, array)?;
                }
            }
        }
        let (min, max) = (rules.min_contains.unwrap_or(1), rules.max_contains);
        require(possible >= min && max.is_none_or(|max| certain <= max), Rule::Contains, array)
    }

    fn object(&mut self, rules: &'s ObjectRules, object: Value<'_>) -> Outcome<'s> {
        self.required(&rules.required, object)?;
        for (position, (name, value)) in object.entries().enumerate() {
            self.spend(1 + name.text().len() / BYTES_PER_STEP, object)?;
            if let Some(schema) = rules.names {
                let found = self.attempt(schema, name).map_err(|it| violation(it.rule, object))?;
                require(!matches!(found, Match::No(_)), Rule::PropertyName, object)?;
            }
            if self.member(rules, name, value)? {
                self.mark(position, object)?;
            }
            if let Some(names) = rules.dependent_required.get(name.text()) {
                self.required(names, object)?;
            }
            if let Some(schema) = rules.dependent_schemas.get(name.text()) {
                self.apply(*schema, object)?;
            }
        }
        Ok(())
    }

    /// Returns whether a schema applies to the member.
    fn member(
        &mut self,
        rules: &'s ObjectRules,
        name: Value<'_>,
        value: Value<'_>,
    ) -> Outcome<'s, bool> {
        let declared = rules.properties.get(name.text());
        if let Some(schema) = declared {
            self.apply_to_child(*schema, value, false)?;
        }
        let mut is_matched = declared.is_some();
        for (pattern, schema) in &rules.patterns {
            let found = self.search(*pattern, name);
            let is_match = found.map_err(|it| from_child(violation(it.rule, value), true))?;
            if is_match == Some(true) {
                self.apply_to_child(*schema, value, declared.is_none())?;
            }
            is_matched |= is_match != Some(false);
        }
        match rules.additional {
            Some(schema) if !is_matched => self.apply_to_child(schema, value, true).map(|()| true),
            _ => Ok(is_matched),
        }
    }

    fn required(&mut self, names: &'s [Box<str>], object: Value<'_>) -> Outcome<'s> {
        if names.is_empty() {
            return Ok(());
        }
        self.spend(object.count() + names.len() / BYTES_PER_STEP, object)?;
        self.is_present.clear();
        self.is_present.resize(names.len(), false);
        for (name, _) in object.members() {
            if let Ok(index) = names.binary_search_by(|it| (**it).cmp(name)) {
                self.is_present[index] = true;
            }
        }
        let missing = self.is_present.iter().position(|is_present| !is_present);
        missing.map_or(Ok(()), |index| Err(violation(Rule::Required(&names[index]), object)))
    }

    fn unevaluated(&mut self, schema: NodeId, value: Value<'_>, marks: usize) -> Outcome<'s> {
        let mut is_evaluated = vec![false; value.count()];
        for position in self.evaluated.drain(marks..) {
            is_evaluated[position as usize] = true;
        }
        for (position, (_, child)) in value.children().enumerate() {
            if !is_evaluated[position] {
                self.apply_to_child(schema, child, value.kind() == Kind::Object)?;
            }
            self.mark(position, value)?;
        }
        Ok(())
    }

    fn logic(&mut self, logic: &'s Logic, value: Value<'_>) -> Outcome<'s> {
        if let Some((target, anchor)) = &logic.dynamic_reference {
            self.spend(self.scope.len(), value)?;
            let mut anchors = self.scope.iter().map(|it| &self.schema.dynamic_anchors[*it]);
            let outermost = anchors.find_map(|anchors| anchors.get(anchor.as_ref()?).copied());
            self.apply(outermost.unwrap_or(*target), value)?;
        }
        for schema in &logic.all_of {
            self.apply(*schema, value)?;
        }
        self.choose("anyOf", &logic.any_of, value)?;
        self.choose("oneOf", &logic.one_of, value)?;
        if let Some(schema) = logic.not {
            require(!matches!(self.attempt(schema, value)?, Match::Certain), Rule::Not, value)?;
        }
        let consequence = match logic.condition.map(|it| self.attempt(it, value)).transpose()? {
            Some(Match::Certain) => logic.then,
            Some(Match::No(_)) => logic.otherwise,
            // Either may apply, so the children that they evaluate count as evaluated.
            Some(Match::Possible) => {
                for schema in logic.then.into_iter().chain(logic.otherwise) {
                    self.attempt(schema, value)?;
                }
                None
            }
            None => None,
        };
        consequence.map_or(Ok(()), |schema| self.apply(schema, value))
    }

    fn choose(
        &mut self,
        keyword: &'static str,
        branches: &[NodeId],
        value: Value<'_>,
    ) -> Outcome<'s> {
        let is_exclusive = keyword == "oneOf";
        let (mut certain, mut possible, mut near_misses, mut near_miss) = (0, 0, 0, None);
        for branch in branches {
            match self.attempt(*branch, value)? {
                Match::Certain if !is_exclusive && !self.schema.has_unevaluated => return Ok(()),
                Match::Certain => certain += 1,
                Match::Possible => possible += 1,
                Match::No(it) if it.value == value.index && matches!(it.rule, Rule::Type(_)) => {}
                Match::No(it) => (near_misses, near_miss) = (near_misses + 1, Some(it)),
            }
        }
        if certain + possible > 0 || branches.is_empty() {
            return require(!is_exclusive || certain <= 1, Rule::SeveralBranches, value);
        }
        // An optional value gets the reason of the only branch that has its type.
        let only = near_miss.filter(|_| near_misses == 1);
        Err(only.unwrap_or(violation(Rule::NoBranch(keyword), value)))
    }

    /// Applies a schema that need not match. It fails only if validation is abandoned.
    fn attempt(&mut self, schema: NodeId, value: Value<'_>) -> Outcome<'s, Match<'s>> {
        let unchecked_count = self.unchecked_count;
        match self.apply(schema, value) {
            Ok(()) if self.unchecked_count == unchecked_count => Ok(Match::Certain),
            Ok(()) => Ok(Match::Possible),
            Err(violation) if violation.is_fatal() => Err(violation),
            Err(violation) => {
                self.unchecked_count = unchecked_count;
                Ok(Match::No(violation))
            }
        }
    }

    fn apply_to_child(&mut self, node: NodeId, child: Value<'_>, is_data: bool) -> Outcome<'s> {
        let marks = self.evaluated.len();
        self.apply(node, child).map_err(|violation| from_child(violation, is_data))?;
        self.evaluated.truncate(marks);
        Ok(())
    }

    fn mark(&mut self, position: usize, parent: Value<'_>) -> Outcome<'s> {
        if self.schema.has_unevaluated {
            self.spend(MARK_STEPS, parent)?;
            self.evaluated.push(position as u32);
        }
        Ok(())
    }

    /// Returns `None` if the pattern is unchecked.
    fn search(&mut self, pattern: PatternId, string: Value<'_>) -> Outcome<'s, Option<bool>> {
        let Ok(automaton) = self.schema.patterns.automaton(pattern) else {
            self.unchecked_count += 1;
            return self.spend(1, string).map(|()| None);
        };
        let is_match = self.matcher.search(automaton, string.text(), &mut self.steps_left);
        is_match.map(Some).ok_or(violation(Rule::TooComplex, string))
    }

    fn spend(&mut self, steps: usize, value: Value<'_>) -> Outcome<'s> {
        let left = self.steps_left.checked_sub(steps);
        self.steps_left = left.unwrap_or(0);
        require(left.is_some(), Rule::TooComplex, value)
    }
}

fn violation<'s>(rule: Rule<'s>, value: Value<'_>) -> Violation<'s> {
    Violation { rule, value: value.index, undeclared: 0 }
}

fn require<'s>(holds: bool, rule: Rule<'s>, value: Value<'_>) -> Outcome<'s> {
    if holds { Ok(()) } else { Err(violation(rule, value)) }
}

/// Passes a violation up to the parent. `is_data` says that the child has an undeclared name.
fn from_child(violation: Violation<'_>, is_data: bool) -> Violation<'_> {
    Violation { undeclared: violation.undeclared << 1 | u128::from(is_data), ..violation }
}

fn is_within(bound: &Bound, value: Value<'_>) -> bool {
    let order = match value.kind() {
        Kind::Number => Number::parse(value.text()).compare(&bound.limit),
        Kind::String => value.text().chars().count().cmp(&bound.count),
        _ => value.count().cmp(&bound.count),
    };
    if order.is_eq() { !bound.is_exclusive } else { order.is_lt() == bound.is_upper }
}
