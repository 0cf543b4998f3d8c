//! Recognizes the subschemas that a change has left alone, for keywords whose rules prove little.

use std::collections::HashMap;

use super::comparison::{Comparison, Progress};
use super::writer::{Writer, skip_references};
use crate::json_schema::{JsonSchema, NodeId};

/// The steps for a pair of nodes, apart from their names and values.
const PAIR_STEPS: usize = 10;
/// How many nodes of a writer are tried on each side, which bounds the cost of a long `allOf`.
const MAX_NEIGHBORS: usize = 16;

impl Comparison<'_> {
    /// Returns whether the written value matches an unchanged copy of a node of the reader.
    pub fn is_among(&mut self, read: NodeId, writer: &Writer) -> Progress<bool> {
        // Similar schemas number their nodes similarly.
        let middle = writer.nodes.partition_point(|written| *written < read);
        let (before, after) = writer.nodes.split_at(middle);
        for written in
            after.iter().take(MAX_NEIGHBORS).chain(before.iter().rev().take(MAX_NEIGHBORS))
        {
            if self.is_unchanged(read, *written)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether two nodes and all that they apply have the same rules.
    pub fn is_unchanged(&mut self, read: NodeId, written: NodeId) -> Progress<bool> {
        let (reader, writer, is_reversed) = (self.reader, self.writer, self.is_reversed);
        let key = |read, written| {
            (skip_references(reader, read), skip_references(writer, written), is_reversed)
        };
        let (mut pending, mut changed) = (vec![key(read, written)], Vec::new());
        let mut parents: HashMap<_, Vec<_>> = HashMap::new();
        while let Some(pair) = pending.pop() {
            self.spend(1)?;
            if let Some(is_unchanged) = self.unchanged.get(&pair) {
                changed.extend((!is_unchanged).then_some(pair));
                continue;
            }
            self.unchanged.insert(pair, true);
            let (one, other) = (Outline::of(reader, pair.0), Outline::of(writer, pair.1));
            self.spend(PAIR_STEPS + one.steps() + other.steps())?;
            if one.rules != other.rules {
                changed.push(pair);
                continue;
            }
            for (read, written) in one.subschemas.into_iter().zip(other.subschemas) {
                parents.entry(key(read, written)).or_default().push(pair);
                pending.push(key(read, written));
            }
        }
        while let Some(pair) = changed.pop() {
            self.unchanged.insert(pair, false);
            changed.extend(parents.remove(&pair).unwrap_or_default());
        }
        Ok(self.unchanged[&key(read, written)])
    }
}

/// A node without its annotations.
#[derive(Default)]
struct Outline {
    /// Equal for nodes that differ at most in the contents of their subschemas.
    rules: String,
    subschemas: Vec<NodeId>,
}

impl Outline {
    fn of(schema: &JsonSchema, id: NodeId) -> Self {
        let (node, mut outline) = (&schema.nodes[id], Self::default());
        let mut bounds: Vec<_> =
            node.bounds.iter().map(|it| format!("{}{}", it.keyword, it.limit)).collect();
        bounds.sort_unstable();
        let pattern = node.pattern.map(|it| schema.patterns.text(it));
        let scalars = (node.types, &node.values, bounds, &node.multiple_of, pattern);
        outline.add(&scalars, &Vec::from_iter(node.included()));
        if let Some(it) = &node.array {
            let contains = (it.min_contains, it.max_contains, it.does_contains_evaluate);
            outline.add(&(it.is_unique, contains), &it.prefix);
            outline.add_optional(&[it.rest, it.unevaluated, it.contains]);
        }
        if let Some(it) = &node.object {
            outline.add(&(&it.required, Vec::from_iter(&it.dependent_required)), &[]);
            it.properties.iter().for_each(|(name, id)| outline.add(name, &[*id]));
            outline.add_optional(&[it.additional, it.unevaluated]);
            it.dependent_schemas.iter().for_each(|(name, id)| outline.add(name, &[*id]));
            outline.add_optional(&[it.names]);
            it.patterns.iter().for_each(|it| outline.add(&schema.patterns.text(it.0), &[it.1]));
        }
        if let Some(it) = &node.logic {
            outline.add(&(), &it.any_of);
            outline.add(&(), &it.one_of);
            outline.add_optional(&[it.not, it.condition, it.then, it.otherwise]);
        }
        outline
    }

    fn add(&mut self, rules: &dyn std::fmt::Debug, subschemas: &[NodeId]) {
        self.rules.push_str(&format!("{rules:?}{}", subschemas.len()));
        self.subschemas.extend(subschemas);
    }

    fn add_optional(&mut self, subschemas: &[Option<NodeId>]) {
        subschemas.iter().for_each(|it| self.add(&(), it.as_slice()));
    }

    fn steps(&self) -> usize {
        (self.rules.len() + self.subschemas.len()) / 32
    }
}
