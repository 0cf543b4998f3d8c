//! A radix tree of the resource patterns for one resource type.
//!
//! A node represents the names that start with the labels on the path to it. The path for a
//! resource name passes exactly the prefixes that apply to it, so the cost of a lookup depends on
//! the name and its prefixes, not on the number of patterns. Clones share unchanged nodes.
//!
//! Invariants: the labels of a node's children start with distinct bytes; a non-root node without
//! entries has at least two children.

use std::sync::Arc;

use milena_protocol::acl::WILDCARD;

use super::acl::Acl;
use super::rules::PatternRules;

/// The number of patterns buffered during a walk. More patterns require a second walk. It is lower
/// in tests to cover both cases.
const FEW_PATTERNS: usize = if cfg!(test) { 2 } else { 4 };

#[derive(Clone, Debug, Default)]
pub(super) struct PatternTree {
    /// The entries of the literal pattern `*`, which applies to every name.
    wildcard: PatternRules,
    root: Node,
}

#[derive(Clone, Debug, Default)]
struct Node {
    /// The bytes that this node appends to its parent's prefix.
    label: Box<[u8]>,
    /// The entries for the name that ends here.
    literal: PatternRules,
    /// The entries for all names with this prefix.
    prefixed: PatternRules,
    /// The first bytes of the children's labels.
    first_bytes: ByteSet,
    /// The children, ordered by the first byte of their labels.
    children: Box<[Arc<Node>]>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ByteSet([u64; 4]);

impl ByteSet {
    fn of(byte: u8) -> Self {
        let mut one = Self::default();
        one.flip(byte);
        one
    }

    fn flip(&mut self, byte: u8) {
        self.0[usize::from(byte / 64)] ^= 1 << (byte % 64);
    }

    /// Returns the number of smaller bytes in the set, or `None` if `byte` is not in it.
    fn rank(&self, byte: u8) -> Option<usize> {
        let word = self.0[usize::from(byte / 64)];
        (word >> (byte % 64) & 1 == 1).then(|| self.count_below(byte))
    }

    fn count_below(&self, byte: u8) -> usize {
        let (words, last) = self.0.split_at(usize::from(byte / 64));
        let below = last[0] & ((1 << (byte % 64)) - 1);
        words.iter().chain([&below]).map(|word| word.count_ones() as usize).sum()
    }
}

impl PatternTree {
    pub(super) fn is_empty(&self) -> bool {
        self.wildcard.is_empty() && self.root.is_bare() && self.root.children.is_empty()
    }

    pub(super) fn insert(&mut self, acl: &Acl) {
        if is_wildcard(acl.resource_name(), acl.is_prefixed()) {
            self.wildcard.insert(acl);
        } else {
            let node = self.root.make(acl.name_bytes());
            node.rules_mut(acl.is_prefixed()).insert(acl);
        }
    }

    pub(super) fn remove(&mut self, acl: &Acl) {
        if is_wildcard(acl.resource_name(), acl.is_prefixed()) {
            self.wildcard.remove(acl);
        } else {
            let remove = |node: &mut Node| node.rules_mut(acl.is_prefixed()).remove(acl);
            self.root.change(acl.name_bytes(), &remove);
        }
    }

    pub(super) fn pattern(&self, name: &str, is_prefixed: bool) -> Option<&PatternRules> {
        if is_wildcard(name, is_prefixed) {
            return Some(&self.wildcard);
        }
        let (mut node, mut rest) = (&self.root, name.as_bytes());
        while let Some(first) = rest.first() {
            node = node.child(*first)?;
            rest = rest.strip_prefix(&*node.label)?;
        }
        Some(if is_prefixed { &node.prefixed } else { &node.literal })
    }

    /// Visits the patterns that apply to a resource and have entries.
    pub(super) fn visit<'a>(&'a self, name: &str, mut visit: impl FnMut(&'a PatternRules)) {
        if !self.wildcard.is_empty() {
            visit(&self.wildcard);
        }
        // The walk skips label comparisons to save a memory access per node. Comparing against the
        // name of the last pattern found shows how much of the path really matches.
        let mut found = [None; FEW_PATTERNS];
        let (mut count, mut last) = (0, None);
        self.root.walk(name, |length, rules| {
            if let Some(place) = found.get_mut(count) {
                *place = Some((length, rules));
            }
            count += 1;
            last = Some(rules);
        });
        let Some(pattern) = last.and_then(|rules| rules.iter().next()) else { return };
        let common = common_length(pattern.name_bytes(), name.as_bytes());
        let mut visit = |length: usize, rules| {
            if length <= common {
                visit(rules);
            }
        };
        if count <= FEW_PATTERNS {
            found.into_iter().flatten().for_each(|(length, rules)| visit(length, rules));
        } else {
            self.root.walk(name, visit);
        }
    }
}

fn common_length(one: &[u8], other: &[u8]) -> usize {
    if other.starts_with(one) {
        return one.len();
    }
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

fn is_wildcard(name: &str, is_prefixed: bool) -> bool {
    name == WILDCARD && !is_prefixed
}

impl Node {
    /// Visits the non-empty patterns on the path for a name, with their name lengths. Compares only
    /// the first byte of each label.
    fn walk<'a>(&'a self, name: &str, mut visit: impl FnMut(usize, &'a PatternRules)) {
        let (mut node, mut rest) = (self, name.as_bytes());
        loop {
            if !node.prefixed.is_empty() {
                visit(name.len() - rest.len(), &node.prefixed);
            }
            let Some(first) = rest.first() else { break };
            let Some(child) = node.child(*first) else { return };
            let Some(left) = rest.get(child.label.len()..) else { return };
            (node, rest) = (child, left);
        }
        if !node.literal.is_empty() {
            visit(name.len(), &node.literal);
        }
    }

    fn child(&self, first: u8) -> Option<&Self> {
        self.children.get(self.first_bytes.rank(first)?).map(|child| &**child)
    }

    /// Returns the node for a name, creating it if necessary.
    fn make(&mut self, name: &[u8]) -> &mut Self {
        let (mut node, mut rest) = (self, name);
        while let Some(first) = rest.first() {
            let at = node.first_bytes.count_below(*first);
            if node.first_bytes.rank(*first).is_none() {
                let leaf = Self { label: rest.into(), ..Self::default() };
                node.change_children(*first, |children| children.insert(at, Arc::new(leaf)));
            }
            let child = Arc::make_mut(&mut node.children[at]);
            let common = common_length(&child.label, rest);
            child.split(common);
            (node, rest) = (child, rest.split_at(common).1);
        }
        node
    }

    /// Updates the node for a name, if it exists, and prunes nodes that become redundant.
    fn change(&mut self, name: &[u8], change: &impl Fn(&mut Self)) {
        let Some(first) = name.first() else { return change(self) };
        let Some(at) = self.first_bytes.rank(*first) else { return };
        let child = &mut self.children[at];
        let Some(rest) = name.strip_prefix(&*child.label) else { return };
        let child = Arc::make_mut(child);
        child.change(rest, change);
        if child.is_bare() {
            match child.children.len() {
                0 => self.change_children(*first, |children| drop(children.remove(at))),
                1 => child.join(),
                _ => {}
            }
        }
    }

    /// Adds or removes the child whose label starts with `first`.
    fn change_children(&mut self, first: u8, change: impl FnOnce(&mut Vec<Arc<Self>>)) {
        self.first_bytes.flip(first);
        let mut children = std::mem::take(&mut self.children).into_vec();
        change(&mut children);
        self.children = children.into();
    }

    fn rules_mut(&mut self, is_prefixed: bool) -> &mut PatternRules {
        if is_prefixed { &mut self.prefixed } else { &mut self.literal }
    }

    fn is_bare(&self) -> bool {
        self.literal.is_empty() && self.prefixed.is_empty()
    }

    /// Truncates the label to `length` bytes and moves the remainder to a new child.
    fn split(&mut self, length: usize) {
        let (upper, lower) = self.label.split_at(length);
        if let Some(first) = lower.first().copied() {
            let upper = Self { label: upper.into(), ..Self::default() };
            let lower = Self { label: lower.into(), ..std::mem::replace(self, upper) };
            self.first_bytes = ByteSet::of(first);
            self.children = Box::new([Arc::new(lower)]);
        }
    }

    fn join(&mut self) {
        if let Some(child) = std::mem::take(&mut self.children).into_iter().next() {
            let child = Arc::unwrap_or_clone(child);
            let label = [&*self.label, &child.label].concat().into();
            *self = Self { label, ..child };
        }
    }

    #[cfg(test)]
    fn check_invariants(&self) {
        assert!(self.children.is_sorted_by_key(|child| child.label.first().copied()));
        let mut first_bytes = ByteSet::default();
        for child in &self.children {
            first_bytes.flip(child.label[0]);
            assert!(!child.is_bare() || child.children.len() > 1);
            child.check_invariants();
        }
        assert_eq!(self.first_bytes, first_bytes);
    }
}

#[cfg(test)]
impl PatternTree {
    pub(super) fn check_invariants(&self) {
        self.root.check_invariants();
    }
}
