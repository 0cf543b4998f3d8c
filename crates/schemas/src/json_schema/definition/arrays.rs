//! The rules for arrays. The positions of a tuple are like the properties of an object.

use super::comparison::{Comparison, Progress};
use super::evaluation::Evaluation;
use super::mismatch::{Child, Mismatch};
use super::writer::Writer;
use crate::json_schema::{ArrayRules, JsonSchema, NodeId, Types};

/// The rules of one node for the items of an array.
struct Items<'a> {
    rules: &'a ArrayRules,
    /// The first position to which `rest` applies. With `unevaluatedItems`, the tuples of the
    /// subschemas count.
    declared_count: usize,
    rest: Option<NodeId>,
}

impl Items<'_> {
    fn schema_at(&self, position: usize) -> Option<NodeId> {
        let rest = self.rest.filter(|_| position >= self.declared_count);
        self.rules.prefix.get(position).copied().or(rest)
    }
}

impl<'a> Comparison<'a> {
    pub fn compare_arrays(
        &mut self,
        node: NodeId,
        writer: &Writer,
        (of_reader, of_writer): (Evaluation, Evaluation),
    ) -> Progress {
        let Some(read) = self.items(self.reader, node, of_reader)? else { return Ok(()) };
        let written = writer
            .nodes
            .iter()
            .filter_map(|it| self.items(self.writer, *it, of_writer).transpose());
        let written: Vec<Items<'_>> = written.collect::<Progress<_>>()?;
        let bounds = writer.nodes(self.writer).flat_map(|node| &node.bounds);
        let limits = bounds.filter(|bound| bound.applies_to == Types::ARRAY && bound.is_upper);
        let max_items = limits.map(|bound| bound.count).min().unwrap_or(usize::MAX);
        self.compare_items(node, &read, &written, max_items)?;
        if read.rules.is_unique && max_items > 1 && !written.iter().any(|it| it.rules.is_unique) {
            self.reject(node, Mismatch::UniqueItems)?;
        }
        if self.contains_enough(read.rules, &written)? {
            return Ok(());
        }
        self.reject(node, Mismatch::Contains)
    }

    fn compare_items(
        &mut self,
        node: NodeId,
        read: &Items<'a>,
        written: &[Items<'a>],
        max_items: usize,
    ) -> Progress {
        let written_count = written.iter().map(|items| items.declared_count).max().unwrap_or(0);
        let written_rest: Vec<NodeId> = written.iter().filter_map(|items| items.rest).collect();
        // Other registries reject this whatever the items are.
        let is_open_tuple = !read.rules.prefix.is_empty() && read.rest.is_none();
        if is_open_tuple && written_count == 0 && !written_rest.is_empty() {
            return self.reject(node, Mismatch::ListAsTuple);
        }
        let count = read.declared_count.max(written_count);
        for position in 0..count.min(max_items) {
            self.spend(1 + written.len())?;
            let Some(schema) = read.schema_at(position) else { continue };
            let others: Vec<NodeId> =
                written.iter().filter_map(|it| it.schema_at(position)).collect();
            let value = self.written(&others)?;
            let sides = (position < read.declared_count, position < written_count);
            self.compare_child(node, Child::Item(position), sides, schema, value)?;
        }
        match read.rest {
            Some(rest) if max_items > count => {
                self.compare_rest(node, Child::Items, rest, &written_rest)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the writer's `contains` guarantees the reader's.
    fn contains_enough(&mut self, read: &ArrayRules, written: &[Items<'a>]) -> Progress<bool> {
        let (min, max) = (read.min_contains.unwrap_or(1), read.max_contains);
        let Some(schema) = read.contains.filter(|_| min > 0 || max.is_some()) else {
            return Ok(true);
        };
        for Items { rules, .. } in written {
            let Some(other) = rules.contains.filter(|_| rules.min_contains.unwrap_or(1) >= min)
            else {
                continue;
            };
            let is_guaranteed = match max {
                Some(max) => {
                    rules.max_contains.is_some_and(|count| count <= max)
                        && self.are_equivalent(schema, other)?
                }
                None => self.written(&[other]).and_then(|item| self.accepts(schema, item))?,
            };
            if is_guaranteed {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn items(
        &mut self,
        schema: &'a JsonSchema,
        node: NodeId,
        evaluation: Evaluation,
    ) -> Progress<Option<Items<'a>>> {
        let Some(rules) = schema.nodes[node].array.as_deref() else { return Ok(None) };
        let mut items = Items { rules, declared_count: rules.prefix.len(), rest: rules.rest };
        if rules.rest.is_none() && rules.unevaluated.is_some() {
            let may_exempt_any =
                |it: &ArrayRules| it.does_contains_evaluate && evaluation != Evaluation::Certain;
            items.rest = rules.unevaluated.filter(|_| !may_exempt_any(rules));
            let applied = self.applied_subschemas(schema, node, evaluation)?.into_iter();
            for inner in applied.filter_map(|id| schema.nodes[id].array.as_deref()) {
                items.declared_count = items.declared_count.max(inner.prefix.len());
                if inner.rest.or(inner.unevaluated).is_some() || may_exempt_any(inner) {
                    items.rest = None;
                }
            }
        }
        Ok(Some(items))
    }
}
