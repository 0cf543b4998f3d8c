//! Proves that no written value matches a subschema, or two branches of a `oneOf`.

use std::collections::HashSet;

use super::comparison::{Comparison, Progress};
use super::mismatch::Mismatch;
use super::writer::{Choice, Writer};
use crate::json_schema::{NodeId, Types};

/// How many choices and properties within each other are searched for a contradiction.
const MAX_DEPTH: usize = 3;
/// How many branches of the writer are searched for an unchanged one.
const MAX_SHIFT: usize = 32;

impl Comparison<'_> {
    /// Requires that no value matches several branches of the reader's `oneOf`.
    pub fn compare_exclusivity(&mut self, choice: Choice, writer: &Writer) -> Progress {
        let (branches, schema) = (choice.branches(self.reader), self.writer);
        let was_any_of =
            !writer.has_one_of && writer.choices.iter().any(|it| it.branches(schema).len() > 1);
        let is_trusted = self.is_lenient() && !was_any_of;
        let unsplit = Writer { choices: Vec::new(), ..writer.clone() };
        if !choice.is_one_of
            || is_trusted
            || self.have_distinct_tags(branches, writer.types)?
            || self.are_exclusive(branches, &unsplit)?
        {
            return Ok(());
        }
        for written in writer.nodes.iter().flat_map(|node| Choice::of_node(schema, *node)) {
            if self.is_exclusive_in_each_branch(choice, written, &unsplit)? {
                return Ok(());
            }
        }
        self.reject(
            choice.node,
            if was_any_of { Mismatch::MadeExclusive } else { Mismatch::Overlap },
        )
    }

    /// Returns true only if no value of the writer matches a node of the reader.
    pub fn never_matches(&mut self, node: NodeId, writer: &Writer) -> Progress<bool> {
        Ok(self.common_types(node, writer, MAX_DEPTH)? == Types::NONE)
    }

    /// Returns at least the types of the written values that match a node of the reader.
    pub fn common_types(&mut self, node: NodeId, writer: &Writer, depth: usize) -> Progress<Types> {
        let read = self.read(node)?;
        let mut types = read.types & writer.types;
        if types == Types::NONE || self.rejects_all(node, writer)? {
            return Ok(Types::NONE);
        }
        if let Some(values) = read.values(self.reader) {
            return self.written_types(values, writer).map(|written| types & written);
        }
        let Some(depth) = depth.checked_sub(1) else { return Ok(types) };
        for part in &read.nodes {
            if types.overlaps(Types::OBJECT) && self.excludes_objects(*part, writer, depth)? {
                types = types - Types::OBJECT;
            }
        }
        if types == Types::NONE {
            return Ok(types);
        }
        let mut of_branches = Types::NONE;
        if let Some(choice) = writer.choices.first() {
            for branch in choice.branches(self.writer) {
                let unsplit = Writer { choices: Vec::new(), ..writer.clone() };
                let case = self.extended(unsplit, &[*branch])?;
                of_branches = of_branches | self.common_types(node, &case, depth)?;
            }
        } else if let Some(choice) = read.choices.first() {
            for branch in choice.branches(self.reader) {
                of_branches = of_branches | self.common_types(*branch, writer, depth)?;
            }
        } else {
            return Ok(types);
        }
        Ok(types & of_branches)
    }

    /// Returns whether all branches require a property, and list different values for it. This is
    /// the usual form of a large `oneOf`, and needs no comparison of each pair of branches.
    fn have_distinct_tags(&mut self, branches: &[NodeId], types: Types) -> Progress<bool> {
        let (schema, mut all) = (self.reader, Vec::new());
        for branch in branches {
            let read = self.read(*branch)?;
            if read.types & types != Types::OBJECT {
                return Ok(false);
            }
            all.push(Vec::from_iter(read.nodes(schema).filter_map(|it| it.object.as_deref())));
        }
        'names: for name in all.iter().take(1).flatten().flat_map(|rules| &rules.required) {
            let mut seen = HashSet::new();
            for rules in &all {
                let nodes =
                    Vec::from_iter(rules.iter().filter_map(|it| it.properties.get(name).copied()));
                let mut tag = Writer::default();
                self.spend(rules.len() + tag.add(schema, &nodes))?;
                let is_required = rules.iter().any(|it| it.required.binary_search(name).is_ok());
                let Some(values) = tag.values(schema).filter(|_| is_required) else {
                    continue 'names;
                };
                self.spend(values.iter().map(|it| 1 + it.len() / 64).sum())?;
                if !values.iter().all(|value| seen.insert(value)) {
                    continue 'names;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn is_exclusive_in_each_branch(
        &mut self,
        read: Choice,
        written: Choice,
        writer: &Writer,
    ) -> Progress<bool> {
        let cases = written.branches(self.writer);
        // A branch that the writer's `oneOf` has too matches no value of its other branches.
        let (mut kept, mut changed, mut last) = (vec![Vec::new(); cases.len()], Vec::new(), 0);
        'branches: for branch in read.branches(self.reader) {
            let positions = (last..cases.len()).chain(0..last);
            for position in positions.take(if written.is_one_of { MAX_SHIFT } else { 0 }) {
                if self.is_unchanged(*branch, cases[position])? {
                    kept[position].push(*branch);
                    last = position;
                    continue 'branches;
                }
            }
            changed.push(*branch);
        }
        for (case, mut candidates) in cases.iter().zip(kept) {
            candidates.extend(&changed);
            let case = self.extended(writer.clone(), &[*case])?;
            let holds = match case.values(self.writer) {
                _ if candidates.len() < 2 => true,
                Some(_) => self.accepts(read.node, case)?,
                None => self.are_exclusive(&candidates, &case)?,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn are_exclusive(&mut self, branches: &[NodeId], writer: &Writer) -> Progress<bool> {
        let mut seen = Types::NONE;
        for branch in branches {
            let types = self.common_types(*branch, writer, MAX_DEPTH)?;
            if seen.overlaps(types) {
                return Ok(false);
            }
            seen = seen | types;
        }
        Ok(true)
    }
}
