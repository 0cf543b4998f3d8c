//! Finds the subschemas whose children `unevaluatedProperties` and `unevaluatedItems` exempt.

use std::collections::HashSet;

use super::comparison::{Comparison, Progress};
use super::writer::{Writer, skip_references};
use crate::json_schema::{JsonSchema, NodeId};

/// Which subschemas count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evaluation {
    /// All that apply to some value.
    Possible,
    /// Those that apply to every value.
    Certain,
    /// The writer's possible ones, except those that this node of the reader applies alike.
    Unshared(NodeId),
}

/// A subschema that applies to some values.
struct Conditional<'a> {
    node: NodeId,
    /// The schema of `if`, and whether the value must match it.
    condition: Option<(NodeId, bool)>,
    /// The property that the value must have.
    property: Option<&'a str>,
}

impl Comparison<'_> {
    /// Returns the writers with which a node must be compared, and the evaluations of both sides.
    pub fn evaluations(
        &mut self,
        node: NodeId,
        writer: &Writer,
    ) -> Progress<Vec<(Writer, (Evaluation, Evaluation))>> {
        let mut all = vec![(writer.clone(), (Evaluation::Possible, Evaluation::Possible))];
        if self.reader.nodes[node].has_unevaluated() && !self.is_lenient() {
            // This forgets the assumed branches, since their children may be exempt on both sides.
            let mut sealed = writer.nodes.clone();
            sealed.retain(|it| self.writer.nodes[*it].has_unevaluated());
            let writer = if sealed.is_empty() { writer.clone() } else { self.written(&sealed)? };
            all.push((writer, (Evaluation::Certain, Evaluation::Unshared(node))));
        }
        Ok(all)
    }

    /// Returns the subschemas that evaluate the children of the same value as `node`.
    pub fn applied_subschemas(
        &mut self,
        schema: &JsonSchema,
        node: NodeId,
        evaluation: Evaluation,
    ) -> Progress<Vec<NodeId>> {
        let mut of_reader = Vec::new();
        if let Evaluation::Unshared(read) = evaluation {
            for part in self.read(read)?.nodes {
                of_reader.extend(conditionals(self.reader, part));
            }
            self.spend(of_reader.len())?;
        }
        let (mut found, mut seen, mut pending) = (Vec::new(), HashSet::from([node]), vec![node]);
        while let Some(next) = pending.pop() {
            let mut direct: Vec<NodeId> = schema.nodes[next].included().collect();
            if evaluation != Evaluation::Certain {
                for it in conditionals(schema, next) {
                    direct.extend((!self.is_shared(&it, &of_reader)?).then_some(it.node));
                }
            }
            self.spend(1 + direct.len())?;
            direct.retain(|id| seen.insert(*id));
            pending.extend(&direct);
            found.append(&mut direct);
        }
        Ok(found)
    }

    fn is_shared(&mut self, written: &Conditional<'_>, all: &[Conditional<'_>]) -> Progress<bool> {
        self.spend(all.len())?;
        let mut changed = Vec::new();
        for read in all.iter().filter(|it| it.property == written.property) {
            let has_condition = match (read.condition, written.condition) {
                (Some(one), Some(other)) => {
                    one.1 == other.1 && self.is_unchanged(one.0, other.0)?
                }
                (condition, _) => condition.is_none(),
            };
            if has_condition && self.is_unchanged(read.node, written.node)? {
                return Ok(true);
            }
            changed.extend(has_condition.then_some(read.node));
        }
        for read in changed {
            if self.is_widened(read, written.node)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true only if `read` accepts the values of `written`, and evaluates all that it does.
    fn is_widened(&mut self, read: NodeId, written: NodeId) -> Progress<bool> {
        let [wide, narrow] = [(self.reader, read), (self.writer, written)]
            .map(|(schema, id)| &schema.nodes[skip_references(schema, id)]);
        let (Some(declared), Some(rules)) = (&wide.object, &narrow.object) else {
            return Ok(false);
        };
        self.spend(rules.properties.keys().map(|name| 1 + name.len() / 64).sum())?;
        let is_covered = narrow.reference.or(rules.additional).or(rules.unevaluated).is_none()
            && narrow.logic.is_none()
            && narrow.array.is_none()
            && rules.patterns.is_empty()
            && rules.dependent_schemas.is_empty()
            && rules.properties.keys().all(|name| declared.properties.contains_key(name));
        Ok(is_covered && self.written(&[written]).and_then(|it| self.accepts(read, it))?)
    }
}

fn conditionals(schema: &JsonSchema, id: NodeId) -> Vec<Conditional<'_>> {
    let plain = |node| Conditional { node, condition: None, property: None };
    let mut all = Vec::new();
    if let Some(logic) = &schema.nodes[id].logic {
        let tried = logic.any_of.iter().chain(&logic.one_of).chain(&logic.condition);
        all.extend(tried.copied().map(plain));
        for (consequence, holds) in [(logic.then, true), (logic.otherwise, false)] {
            if let (Some(condition), Some(node)) = (logic.condition, consequence) {
                all.push(Conditional { condition: Some((condition, holds)), ..plain(node) });
            }
        }
    }
    for (name, node) in schema.nodes[id].object.iter().flat_map(|it| &it.dependent_schemas) {
        all.push(Conditional { property: Some(name), ..plain(*node) });
    }
    all
}
