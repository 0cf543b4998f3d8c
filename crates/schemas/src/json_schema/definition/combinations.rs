//! The rules for `anyOf`, `oneOf`, `not` and `if`.
//!
//! Each branch of the writer needs one branch of the reader that accepts it.

use super::comparison::{Comparison, Part, Progress};
use super::mismatch::Mismatch;
use super::writer::{Branch, Choice, Writer};
use crate::json_schema::{Logic, NodeId, Types};

/// The types for which the reader may have separate branches.
const KINDS: [Types; 6] =
    [Types::NULL, Types::BOOLEAN, Types::NUMBER, Types::STRING, Types::ARRAY, Types::OBJECT];

impl Comparison<'_> {
    /// Compares with each branch of a choice of the writer. Of several choices, one must suffice,
    /// because their combinations are too many.
    pub fn split_writer(&mut self, node: NodeId, part: Part, writer: &Writer) -> Progress {
        // A branch with choices of its own is recognized only before it is split.
        if let (Part::Choice(choice), Some(_)) = (part, writer.branch) {
            for branch in choice.branches(self.reader) {
                if self.is_among(*branch, writer)? {
                    return Ok(());
                }
            }
        }
        let only = |choices| Writer { choices, ..writer.clone() };
        if let [choice] = writer.choices[..] {
            let branches = choice.branches(self.writer);
            for (position, branch) in branches.iter().enumerate() {
                let mut assumed = self.extended(only(Vec::new()), &[*branch])?;
                assumed.branch = Some(Branch { position, count: branches.len() });
                self.expect_part(node, part, assumed)?;
            }
            return Ok(());
        }
        // A branch of the reader may have these choices too.
        if let Part::Choice(choice) = part
            && self.probe(|this| this.compare_choice(choice, writer))?
        {
            return Ok(());
        }
        let mut choices = writer.choices.clone();
        choices.sort_by_key(|choice| (choice.node.abs_diff(node), *choice));
        for choice in &choices {
            if self.probe(|this| this.expect_part(node, part, only(vec![*choice])))? {
                return Ok(());
            }
        }
        choices.truncate(1);
        self.expect_part(node, part, only(choices))
    }

    pub fn compare_choice(&mut self, choice: Choice, writer: &Writer) -> Progress {
        let branches = choice.branches(self.reader);
        let Branch { position, count } = writer.branch.unwrap_or(Branch { position: 0, count: 0 });
        let (before, from_position) = branches.split_at(position.min(branches.len() - 1));
        let (keyword, has_fewer) = (choice.keyword(), branches.len() < count);
        let intended = self.assumed_types(writer);
        for types in KINDS.map(|kind| kind & intended).into_iter().filter(|it| *it != Types::NONE) {
            let mut candidates = Vec::new();
            for branch in from_position.iter().chain(before) {
                candidates.extend(self.read(*branch)?.types.overlaps(types).then_some(*branch));
            }
            let narrowed = writer.narrowed(self.writer, types);
            match candidates[..] {
                [] => self.reject(choice.node, Mismatch::NoBranchForType { keyword, types })?,
                [only] if !has_fewer => self.expect(only, narrowed)?,
                _ if self.any_accepts(&candidates, &narrowed)? => {}
                [first, ..] => {
                    let position = writer.branch.map(|branch| branch.position);
                    self.reject(choice.node, Mismatch::NoBranch { keyword, position, has_fewer })?;
                    // The branch in the same position is probably the one that was edited.
                    if branches.len() == count {
                        self.expect(first, narrowed)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn any_accepts(&mut self, nodes: &[NodeId], writer: &Writer) -> Progress<bool> {
        for node in nodes {
            if self.accepts(*node, writer.clone())? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub fn compare_negations(&mut self, node: NodeId, writer: &Writer) -> Progress {
        let Some(excluded) = self.reader.nodes[node].logic.as_ref().and_then(|it| it.not) else {
            return Ok(());
        };
        for excluded_by_writer in writer.logic(self.writer).filter_map(|logic| logic.not) {
            if self.accepts_reversed(excluded_by_writer, excluded)? {
                return Ok(());
            }
        }
        if self.never_matches(excluded, writer)? {
            return Ok(());
        }
        self.reject(node, Mismatch::Negation)
    }

    pub fn compare_conditions(&mut self, node: NodeId, writer: &Writer) -> Progress {
        let Some(logic @ Logic { condition: Some(condition), .. }) =
            self.reader.nodes[node].logic.as_deref()
        else {
            return Ok(());
        };
        let candidates = writer.logic(self.writer).filter_map(|it| Some((it.condition?, it)));
        let mut candidates: Vec<(NodeId, &Logic)> = candidates.collect();
        // Similar schemas number their nodes similarly.
        candidates.sort_by_key(|(other, _)| (other.abs_diff(*condition), *other));
        let mut counterpart = None;
        for (other, written) in candidates {
            if self.are_equivalent(*condition, other)? {
                if self.probe(|this| this.expect_consequences(logic, written, writer))? {
                    return Ok(());
                }
                counterpart.get_or_insert(written);
            }
        }
        if let Some(written) = counterpart {
            return self.expect_consequences(logic, written, writer);
        }
        let then = if self.never_matches(*condition, writer)? { None } else { logic.then };
        for consequence in then.into_iter().chain(logic.otherwise) {
            self.expect_or(consequence, writer.clone(), (node, Mismatch::Condition))?;
        }
        Ok(())
    }

    fn expect_consequences(&mut self, read: &Logic, written: &Logic, writer: &Writer) -> Progress {
        for (read, written) in [(read.then, written.then), (read.otherwise, written.otherwise)] {
            if let Some(node) = read {
                let writer = self.extended(writer.clone(), written.as_slice())?;
                self.expect(node, writer)?;
            }
        }
        Ok(())
    }

    pub fn are_equivalent(&mut self, reader_node: NodeId, writer_node: NodeId) -> Progress<bool> {
        let written = self.written(&[writer_node])?;
        Ok(self.accepts(reader_node, written)?
            && self.accepts_reversed(writer_node, reader_node)?)
    }
}
