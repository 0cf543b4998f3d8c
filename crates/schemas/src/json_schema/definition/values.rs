//! The rules for types, enums, bounds, multiples and patterns.

use super::comparison::{Comparison, Progress, Stop};
use super::mismatch::Mismatch;
use super::writer::Writer;
use crate::json::{Document, Number, Value};
use crate::json_schema::{Bound, JsonSchema, NodeId, Rule, Types};

/// The steps for parsing a listed value, apart from its bytes.
const VALUE_STEPS: usize = 4;

impl<'a> Comparison<'a> {
    /// A writer that lists its values needs no rules: each value is validated.
    pub fn compare_listed_values(
        &mut self,
        node: NodeId,
        writer: &Writer,
        values: &[Box<str>],
    ) -> Progress {
        for text in values {
            let document = self.parse_value(text)?;
            let Some(rule) = self.violated_rule(self.reader, node, document.root())? else {
                continue;
            };
            if self.is_written(document.root(), writer)? {
                self.reject(node, Mismatch::Value { text, rule })?;
            }
        }
        Ok(())
    }

    /// Returns the types of those values that the writer allows.
    pub fn written_types(&mut self, values: &[Box<str>], writer: &Writer) -> Progress<Types> {
        let mut types = Types::NONE;
        for text in values {
            let document = self.parse_value(text)?;
            let own = Types::of(document.root());
            if !types.overlaps(own) && self.is_written(document.root(), writer)? {
                types = types | own;
            }
        }
        Ok(types)
    }

    fn is_written(&mut self, value: Value<'_>, writer: &Writer) -> Progress<bool> {
        let mut is_written = writer.types.overlaps(Types::of(value));
        for node in &writer.nodes {
            is_written &= self.violated_rule(self.writer, *node, value)?.is_none();
        }
        Ok(is_written)
    }

    /// Returns true only if the writer lists its values, and a node of the reader accepts none.
    pub fn rejects_all(&mut self, node: NodeId, writer: &Writer) -> Progress<bool> {
        let Some(values) = writer.values(self.writer) else { return Ok(false) };
        for text in values {
            let document = self.parse_value(text)?;
            if self.violated_rule(self.reader, node, document.root())?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub fn parse_value<'t>(&mut self, text: &'t str) -> Progress<Document<'t>> {
        self.spend(VALUE_STEPS + text.len() / 8)?;
        Document::parse(text).map_err(|_| Stop::TooComplex)
    }

    pub fn violated_rule(
        &mut self,
        schema: &'a JsonSchema,
        node: NodeId,
        value: Value<'_>,
    ) -> Progress<Option<Rule<'a>>> {
        match self.metered(|_, steps_left| schema.validate(node, value, steps_left))? {
            Ok(()) => Ok(None),
            Err(violation) if violation.is_fatal() => Err(Stop::TooComplex),
            Err(violation) => Ok(Some(violation.rule)),
        }
    }

    pub fn compare_types(&mut self, node: NodeId, writer: &Writer) -> Progress {
        let (read, written) = (self.reader.nodes[node].types, self.assumed_types(writer));
        if written - read == Types::NONE {
            return Ok(());
        }
        self.reject(node, Mismatch::Types { read, written })
    }

    /// `types` are those that both schemas allow.
    pub fn compare_scalars(&mut self, id: NodeId, writer: &Writer, types: Types) -> Progress {
        let (reader, schema) = (self.reader, self.writer);
        let node = &reader.nodes[id];
        if node.values.as_ref().is_some_and(|values| !lists_all(values, types)) {
            self.reject(id, Mismatch::EnumAdded)?;
        }
        for bound in node.bounds.iter().filter(|bound| bound.applies_to.overlaps(types)) {
            let mut written = writer.nodes(schema).flat_map(|node| &node.bounds).filter(|other| {
                (other.applies_to, other.is_upper) == (bound.applies_to, bound.is_upper)
            });
            let first = written.next();
            let is_void = bound.applies_to != Types::NUMBER && !bound.is_upper && bound.count == 0;
            if !is_void && !first.into_iter().chain(written).any(|other| implies(other, bound)) {
                self.reject(id, Mismatch::Bound { read: bound, written: first })?;
            }
        }
        if let Some(read) = node.multiple_of.as_deref().filter(|_| types.overlaps(Types::NUMBER)) {
            let divisors = || writer.nodes(schema).filter_map(|node| node.multiple_of.as_deref());
            let divides_integers =
                !types.overlaps(Types::FRACTION) && Number::parse("1").is_multiple_of(read);
            if !divides_integers && !divisors().any(|other| other.is_multiple_of(read)) {
                self.reject(id, Mismatch::MultipleOf { read, written: divisors().next() })?;
            }
        }
        if let Some(pattern) = node.pattern.filter(|_| types.overlaps(Types::STRING)) {
            let read = reader.patterns.text(pattern);
            let patterns = || writer.nodes(schema).filter_map(|node| node.pattern);
            self.spend(writer.nodes.len() * (read.len() / 64))?;
            if !patterns().any(|other| schema.patterns.text(other) == read) {
                self.reject(id, Mismatch::Pattern { read, is_added: patterns().next().is_none() })?;
            }
        }
        Ok(())
    }
}

/// Returns whether a list has every value of these types.
fn lists_all(values: &[Box<str>], types: Types) -> bool {
    let has = |text: &str| values.binary_search_by(|value| (**value).cmp(text)).is_ok();
    types - Types::NULL - Types::BOOLEAN == Types::NONE
        && (!types.overlaps(Types::NULL) || has("null"))
        && (!types.overlaps(Types::BOOLEAN) || has("true") && has("false"))
}

/// Returns whether a bound is at least as tight as another on the same side.
fn implies(bound: &Bound, other: &Bound) -> bool {
    let order = bound.limit.compare(&other.limit);
    if order.is_eq() {
        return bound.is_exclusive || !other.is_exclusive;
    }
    order.is_lt() == bound.is_upper
}
