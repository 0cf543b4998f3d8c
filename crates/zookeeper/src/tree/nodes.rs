//! All nodes, in one sorted map per depth.
//!
//! The children of a node are a range of the next map, so a node needs no list of them. The maps do
//! not require a parent to exist, which lets a replay start in the middle of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::node::{Lifetime, Node};
use crate::acl::StoredAcl;
use crate::path;
use crate::wire::Acl;

/// The nodes that every tree has, and that cannot be deleted.
pub const RESERVED_PATHS: [&str; 4] = ["/", "/zookeeper", "/zookeeper/quota", CONFIG_PATH];
/// Curator replaces its list of servers with this node's data, unless it is empty.
const CONFIG_PATH: &str = "/zookeeper/config";
/// The memory of a node beyond its path, data and ACL.
const NODE_MEMORY_BYTES: usize = 200;
/// The size of a node's log entry beyond its path, data and ACL.
const NODE_ENTRY_BYTES: usize = 74;
/// What an ephemeral node counts towards its session's limit, beyond its path.
const EPHEMERAL_BYTES: usize = 32;

#[derive(Debug, Default, PartialEq, Eq)]
struct SessionNodes {
    paths: BTreeSet<Arc<str>>,
    bytes: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tree {
    levels: Vec<BTreeMap<Arc<str>, Box<Node>>>,
    ephemerals: BTreeMap<i64, SessionNodes>,
    expiring: BTreeSet<Arc<str>>,
    node_count: usize,
    ephemeral_count: usize,
    /// The size of all paths, data and ACLs.
    payload_bytes: usize,
}

impl Tree {
    pub fn new() -> Self {
        let mut tree = Self::default();
        for (path, child_count) in RESERVED_PATHS.into_iter().zip([1, 2, 0, 0]) {
            let mut node = Node { data: Some(Arc::default()), ..Node::default() };
            node.children.count = child_count;
            if path == CONFIG_PATH {
                node.acl = StoredAcl::new(&[Acl { permissions: Acl::READ, ..Acl::OPEN }]);
            }
            tree.insert(path.into(), Box::new(node));
        }
        tree
    }

    pub fn node(&self, path: &str) -> Option<&Node> {
        self.entry(path).map(|(_, node)| node)
    }

    /// Returns a node with the tree's own copy of its path.
    pub fn entry(&self, path: &str) -> Option<(&Arc<str>, &Node)> {
        let (path, node) = self.levels.get(path::depth(path))?.get_key_value(path)?;
        Some((path, node))
    }

    /// Returns a node, of which the caller may change only the child counters.
    pub fn parent_mut(&mut self, path: &str) -> Option<&mut Node> {
        self.levels.get_mut(path::depth(path))?.get_mut(path).map(|node| &mut **node)
    }

    /// Adds or replaces a node, and returns the replaced one. The parent is not touched.
    pub fn insert(&mut self, path: Arc<str>, node: Box<Node>) -> Option<Box<Node>> {
        let (depth, lifetime) = (path::depth(&path), node.lifetime);
        if self.levels.len() <= depth {
            self.levels.resize_with(depth + 1, BTreeMap::new);
        }
        self.node_count += 1;
        self.payload_bytes += path.len() + node.payload_bytes();
        let replaced = self.levels[depth].insert(path.clone(), node);
        if let Some(replaced) = &replaced {
            self.unindex(&path, replaced);
        }
        match lifetime {
            Lifetime::Persistent => {}
            Lifetime::Ephemeral { session } => {
                let owned = self.ephemerals.entry(session).or_default();
                owned.bytes += path.len() + EPHEMERAL_BYTES;
                let is_new = owned.paths.insert(path);
                assert!(is_new, "a session owns a node twice");
                self.ephemeral_count += 1;
            }
            Lifetime::Container | Lifetime::Ttl { .. } => {
                self.expiring.insert(path);
            }
        }
        replaced
    }

    /// Stores a replayed node, which keeps its number of children. Returns whether it is new.
    pub fn restore(&mut self, path: &str, mut node: Node) -> bool {
        let Some(current) = self.parent_mut(path) else {
            self.insert(path.into(), Box::new(node));
            return true;
        };
        node.children.count = current.children.count;
        if current.lifetime == node.lifetime {
            let (before, after) = (current.payload_bytes(), node.payload_bytes());
            *current = node;
            self.payload_bytes = self.payload_bytes - before + after;
        } else {
            self.insert(path.into(), Box::new(node));
        }
        false
    }

    /// Removes a node. The parent is not touched.
    pub fn remove(&mut self, path: &str) -> Option<(Arc<str>, Box<Node>)> {
        let (path, node) = self.levels.get_mut(path::depth(path))?.remove_entry(path)?;
        self.unindex(&path, &node);
        while self.levels.last().is_some_and(BTreeMap::is_empty) {
            self.levels.pop();
        }
        Some((path, node))
    }

    fn unindex(&mut self, path: &str, node: &Node) {
        self.node_count -= 1;
        self.payload_bytes -= path.len() + node.payload_bytes();
        match node.lifetime {
            Lifetime::Persistent => {}
            Lifetime::Ephemeral { session } => {
                let owned = self.ephemerals.get_mut(&session).expect("its session owns the node");
                owned.bytes -= path.len() + EPHEMERAL_BYTES;
                let was_owned = owned.paths.remove(path);
                assert!(was_owned, "an ephemeral node would have outlived its session");
                self.ephemeral_count -= 1;
                if owned.paths.is_empty() {
                    self.ephemerals.remove(&session);
                }
            }
            Lifetime::Container | Lifetime::Ttl { .. } => {
                let was_listed = self.expiring.remove(path);
                assert!(was_listed, "a container or TTL node would never have expired");
            }
        }
    }

    /// Returns the names of a node's children, in order.
    pub fn children<'a>(&'a self, path: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.descendants_at(path, path::depth(path) + 1)
    }

    /// Counts a node's descendants. It visits each of them, unless the node is the root.
    pub fn descendant_count(&self, path: &str) -> usize {
        if path == "/" {
            return self.node_count - 1;
        }
        let depths = path::depth(path) + 1..self.levels.len();
        depths.map(|depth| self.descendants_at(path, depth).count()).sum()
    }

    /// Returns the relative paths of a node's descendants at one depth.
    fn descendants_at<'a>(
        &'a self,
        path: &str,
        depth: usize,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let prefix = format!("{}/", path.trim_end_matches('/'));
        let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let range = self.levels.get(depth).map(|level| level.range::<str, _>(from));
        range.into_iter().flatten().map_while(move |(path, _)| path.strip_prefix(prefix.as_str()))
    }

    /// Returns the nodes that follow `path`, or all nodes, ordered by depth and then by path.
    pub fn nodes_after<'a>(
        &'a self,
        path: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Node)> {
        let first = path.map_or(0, path::depth);
        let levels = self.levels.iter().enumerate().skip(first);
        levels.flat_map(move |(depth, level)| {
            let from = path.filter(|_| depth == first).map_or(Bound::Unbounded, Bound::Excluded);
            level.range::<str, _>((from, Bound::Unbounded)).map(|(path, node)| (path, &**node))
        })
    }

    pub fn ephemerals(&self, session: i64) -> impl Iterator<Item = &Arc<str>> {
        self.ephemerals.get(&session).into_iter().flat_map(|owned| &owned.paths)
    }

    pub fn ephemerals_with_prefix(&self, session: i64, prefix: &str) -> Vec<&str> {
        let Some(owned) = self.ephemerals.get(&session) else { return Vec::new() };
        let paths = owned.paths.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        paths.map(|path| &**path).take_while(|path| path.starts_with(prefix)).collect()
    }

    /// Returns what a session's ephemeral nodes count towards its limit.
    pub fn ephemeral_bytes(&self, session: i64) -> usize {
        self.ephemerals.get(&session).map_or(0, |owned| owned.bytes)
    }

    /// Returns the sessions that own nodes.
    pub fn owners(&self) -> impl Iterator<Item = i64> {
        self.ephemerals.keys().copied()
    }

    pub fn expired(&self, wall_ms: i64) -> impl Iterator<Item = &Arc<str>> {
        let is_expired = move |node: &Node| node.is_expired(wall_ms);
        self.expiring.iter().filter(move |path| self.node(path).is_some_and(is_expired))
    }

    pub fn node_count(&self) -> usize {
        self.node_count
    }

    pub fn ephemeral_count(&self) -> usize {
        self.ephemeral_count
    }

    pub fn memory_bytes(&self) -> usize {
        self.payload_bytes + self.node_count * NODE_MEMORY_BYTES
    }

    pub fn snapshot_bytes(&self) -> usize {
        self.payload_bytes + self.node_count * NODE_ENTRY_BYTES
    }

    /// Counts the children of every node.
    ///
    /// # Errors
    /// The path of a node whose parent is missing.
    pub fn count_children(&mut self) -> Result<(), Arc<str>> {
        self.levels.iter_mut().flatten().for_each(|(_, node)| node.children.count = 0);
        for depth in 1..self.levels.len() {
            let (above, below) = self.levels.split_at_mut(depth);
            let mut children = below[0].keys().peekable();
            while let Some(first) = children.next() {
                let parent_path = path::parent(first);
                let parent = parent_path.and_then(|path| above[depth - 1].get_mut(path));
                let counters = &mut parent.ok_or_else(|| first.clone())?.children;
                counters.count += 1;
                while children.next_if(|next| path::parent(next) == parent_path).is_some() {
                    counters.count += 1;
                }
            }
        }
        Ok(())
    }

    /// Panics unless the nodes form a tree up to `latest_zxid`, and the indexes match them.
    pub fn check_invariants(&self, latest_zxid: i64) {
        let mut rebuilt = Self::default();
        for (path, node) in self.nodes_after(None) {
            let parent = path::parent(path).and_then(|parent| self.node(parent));
            assert!(parent.is_some(), "{path} has no parent");
            assert!(parent.and_then(Node::owner).is_none(), "{path} has an ephemeral parent");
            let child_count = self.children(path).count();
            assert_eq!(node.children.count as usize, child_count, "{path} miscounts its children");
            let changed_zxid = node.czxid.max(node.mzxid).max(node.children.pzxid);
            assert!(changed_zxid <= latest_zxid, "{path} has a zxid that is not assigned yet");
            rebuilt.insert(path.clone(), Box::new(node.clone()));
        }
        assert!(*self == rebuilt, "the indexes or totals differ from the nodes");
        for path in RESERVED_PATHS {
            assert!(self.node(path).is_some(), "{path} is missing");
        }
    }
}
