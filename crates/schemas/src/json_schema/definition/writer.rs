//! What is known about a value that was written: the subschemas that it matches.
//!
//! Forgetting one of them is always safe, because the reader must then accept more.

use crate::json_schema::{JsonSchema, Logic, Node, NodeId, Types};

/// The maximum length of a chain of references that is shortened.
const MAX_SKIPPED_REFERENCES: usize = 16;

/// The `anyOf` or the `oneOf` of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Choice {
    pub node: NodeId,
    pub is_one_of: bool,
}

impl Choice {
    pub fn of_node(schema: &JsonSchema, node: NodeId) -> impl Iterator<Item = Self> {
        let both = [false, true].into_iter().map(move |is_one_of| Self { node, is_one_of });
        both.filter(|choice| !choice.branches(schema).is_empty())
    }

    pub fn branches(self, schema: &JsonSchema) -> &[NodeId] {
        match &schema.nodes[self.node].logic {
            Some(logic) if self.is_one_of => &logic.one_of,
            Some(logic) => &logic.any_of,
            None => &[],
        }
    }

    pub fn keyword(self) -> &'static str {
        if self.is_one_of { "oneOf" } else { "anyOf" }
    }
}

/// One branch of a choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Branch {
    pub position: usize,
    /// The number of branches of the choice.
    pub count: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Writer {
    /// Sorted, with all that they include.
    pub nodes: Vec<NodeId>,
    pub types: Types,
    /// The choices of those nodes for which no branch is assumed yet.
    pub choices: Vec<Choice>,
    /// The branch that was assumed last. The reader's branch in that position is tried first.
    pub branch: Option<Branch>,
    pub has_one_of: bool,
}

impl Writer {
    /// Adds that the value matches `roots`, and returns the steps that this took.
    pub fn add(&mut self, schema: &JsonSchema, roots: &[NodeId]) -> usize {
        let roots: Vec<NodeId> = roots.iter().map(|root| skip_references(schema, *root)).collect();
        let mut steps = self.nodes.len();
        for id in schema.conjuncts(&roots, usize::MAX) {
            steps += 1 + schema.nodes[id].included().count();
            self.nodes.push(id);
            self.types = self.types & schema.nodes[id].types;
            self.choices.extend(Choice::of_node(schema, id));
        }
        self.nodes.sort();
        self.nodes.dedup();
        self.choices.sort();
        self.choices.dedup();
        self.has_one_of |= self.choices.iter().any(|choice| choice.is_one_of);
        self.choices.retain(|choice| {
            let branches = choice.branches(schema);
            steps += branches.len();
            let is_known = |it: &NodeId| self.nodes.binary_search(&skip_references(schema, *it));
            !branches.iter().any(|branch| is_known(branch).is_ok())
        });
        steps
    }

    /// Returns the writer for one branch of the reader. It lacks the nodes that only led to others,
    /// so that a type which many choices mention is compared once.
    pub fn narrowed(&self, schema: &JsonSchema, types: Types) -> Self {
        let is_needed = |id: &NodeId| {
            has_own_rules(&schema.nodes[*id])
                || self.choices.binary_search_by_key(id, |choice| choice.node).is_ok()
        };
        let nodes = self.nodes.iter().copied().filter(is_needed).collect();
        let (choices, has_one_of) = (self.choices.clone(), self.has_one_of);
        Self { nodes, types, choices, branch: None, has_one_of }
    }

    pub fn nodes<'a>(&self, schema: &'a JsonSchema) -> impl Iterator<Item = &'a Node> {
        self.nodes.iter().map(|id| &schema.nodes[*id])
    }

    pub fn logic<'a>(&self, schema: &'a JsonSchema) -> impl Iterator<Item = &'a Logic> {
        self.nodes(schema).filter_map(|node| node.logic.as_deref())
    }

    /// Returns the shortest list of values that the value is in.
    pub fn values<'a>(&self, schema: &'a JsonSchema) -> Option<&'a [Box<str>]> {
        self.nodes(schema).filter_map(|node| node.values.as_deref()).min_by_key(|it| it.len())
    }

    pub fn is_unconstrained(&self, schema: &JsonSchema) -> bool {
        self.choices.is_empty() && !self.nodes(schema).any(has_own_rules)
    }

    /// Returns the types. As in Confluent's registry, a schema without `type` means those that its
    /// keywords are about, so that adding `"type":"object"` beside `properties` is no change.
    pub fn intended_types(&self, schema: &JsonSchema) -> Types {
        let mut implied = Types::NONE;
        for node in self.nodes(schema).filter(|_| self.types == Types::ALL) {
            let keywords = [
                (node.object.is_some(), Types::OBJECT),
                (node.array.is_some(), Types::ARRAY),
                (node.pattern.is_some(), Types::STRING),
                (node.multiple_of.is_some(), Types::NUMBER),
            ];
            let types = keywords.into_iter().filter_map(|(has, types)| has.then_some(types));
            let types = types.chain(node.bounds.iter().map(|bound| bound.applies_to));
            implied = types.fold(implied, |all, types| all | types);
        }
        if implied == Types::NONE { self.types } else { implied }
    }
}

/// Returns whether a node has rules besides references, `allOf` and choices.
pub fn has_own_rules(node: &Node) -> bool {
    node.types != Types::ALL
        || node.values.is_some()
        || !node.bounds.is_empty()
        || node.multiple_of.is_some()
        || node.pattern.is_some()
        || node.array.is_some()
        || node.object.is_some()
        || node.logic.as_ref().is_some_and(|it| it.not.is_some() || it.condition.is_some())
}

/// Follows the nodes that are nothing but a `$ref`.
pub fn skip_references(schema: &JsonSchema, mut id: NodeId) -> NodeId {
    for _ in 0..MAX_SKIPPED_REFERENCES {
        let node = &schema.nodes[id];
        match node.reference {
            Some(target) if node.logic.is_none() && !has_own_rules(node) => id = target,
            _ => break,
        }
    }
    id
}
