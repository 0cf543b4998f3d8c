//! The changes of one zxid: a write, a multi, or the end of a session.
//!
//! Each operation changes the tree at once, so that the next one sees it, and appends its log
//! entries. After a failed operation the caller must roll back. The checks are in ZooKeeper's
//! order, because that determines the error of a request with several faults.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::BytesMut;

use crate::acl::{Identities, StoredAcl};
use crate::log::Entry;
use crate::path;
use crate::tree::{ChildCounters, Lifetime, Node, RESERVED_PATHS, Tree};
use crate::wire::{ANY_VERSION, Acl, Create, CreateMode, ErrorCode, EventType, Opcode, Stat};

/// The limit on a session's ephemeral nodes, each of which counts its path and 32 bytes. It keeps
/// the record that ends the session small enough to replicate.
pub const MAX_EPHEMERAL_BYTES: usize = 2 << 20;
/// The limit on the log entries of one multi.
const MAX_ENTRY_BYTES: usize = 6 << 20;
const MAX_TTL_MS: i64 = (1 << 40) - 1;

/// One changed node: what watches need to know, and how to undo it.
pub(crate) struct Change {
    pub path: Arc<str>,
    /// `None` if only the ACL changed.
    pub event_type: Option<EventType>,
    pub acl: StoredAcl,
    before: Option<Box<Node>>,
    /// The parent's ACL and earlier counters, if the node was created or deleted.
    pub parent: Option<(StoredAcl, ChildCounters)>,
}

pub(crate) struct Transaction<'a> {
    tree: &'a mut Tree,
    entries: &'a mut BytesMut,
    entries_start: usize,
    zxid: i64,
    wall_ms: i64,
    max_tree_bytes: usize,
    changes: Vec<Change>,
}

impl<'a> Transaction<'a> {
    pub fn new(
        tree: &'a mut Tree,
        entries: &'a mut BytesMut,
        (zxid, wall_ms): (i64, i64),
        max_tree_bytes: usize,
    ) -> Self {
        let entries_start = entries.len();
        Self { tree, entries, entries_start, zxid, wall_ms, max_tree_bytes, changes: Vec::new() }
    }

    pub fn create(
        &mut self,
        request: &Create<'_>,
        session: i64,
        caller: &Identities,
    ) -> Result<(Arc<str>, Stat), ErrorCode> {
        let mode = CreateMode::from_flags(request.flags).ok_or(ErrorCode::BadArguments)?;
        let lifetime = requested_lifetime(request, mode, session)?;
        let parent_path = parent_of(request.path)?;
        let acl = StoredAcl::resolve(&request.acl, caller)?;
        let parent = self.tree.node(parent_path).ok_or(ErrorCode::NoNode)?;
        parent.acl.require(caller, Acl::CREATE)?;
        let path: Arc<str> = match mode.is_sequential() {
            true => format!("{}{:010}", request.path, parent.children.created).into(),
            false => request.path.into(),
        };
        if !path::is_valid(&path) {
            return Err(ErrorCode::BadArguments);
        }
        if self.tree.node(&path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if parent.owner().is_some() {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let node = Node {
            data: request.data.map(Arc::from),
            acl,
            lifetime,
            czxid: self.zxid,
            mzxid: self.zxid,
            ctime: self.wall_ms,
            mtime: self.wall_ms,
            children: ChildCounters { pzxid: self.zxid, ..ChildCounters::default() },
            ..Node::default()
        };
        let stat = self.put(path.clone(), node, Some(EventType::Created))?;
        self.update_parent(|counters| {
            counters.created = counters.created.wrapping_add(1);
            counters.count += 1;
        });
        if self.tree.ephemeral_bytes(session) > MAX_EPHEMERAL_BYTES {
            return Err(ErrorCode::QuotaExceeded);
        }
        Ok((path, stat))
    }

    pub fn delete(
        &mut self,
        path: &str,
        version: i32,
        caller: &Identities,
    ) -> Result<(), ErrorCode> {
        if RESERVED_PATHS.contains(&path) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = self.tree.node(parent_of(path)?).ok_or(ErrorCode::NoNode)?;
        parent.acl.require(caller, Acl::DELETE)?;
        let node = self.tree.node(path).ok_or(ErrorCode::NoNode)?;
        check_version(version, node.version)?;
        if node.children.count > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        self.remove(path);
        Ok(())
    }

    pub fn set_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        caller: &Identities,
    ) -> Result<Stat, ErrorCode> {
        let (path, node) = self.find(path, caller, Acl::WRITE)?;
        check_version(version, node.version)?;
        let node = Node {
            data: data.map(Arc::from),
            version: next_version(node.version),
            mzxid: self.zxid,
            mtime: self.wall_ms,
            ..node.clone()
        };
        self.put(path.clone(), node, Some(EventType::DataChanged))
    }

    pub fn set_acl(
        &mut self,
        path: &str,
        acl: &[Acl<'_>],
        version: i32,
        caller: &Identities,
    ) -> Result<Stat, ErrorCode> {
        if !path::is_valid(path) {
            return Err(ErrorCode::BadArguments);
        }
        let acl = StoredAcl::resolve(acl, caller)?;
        let (path, node) = self.find(path, caller, Acl::ADMIN)?;
        check_version(version, node.aversion)?;
        let node = Node { acl, aversion: next_version(node.aversion), ..node.clone() };
        self.put(path.clone(), node, None)
    }

    pub fn check(&self, path: &str, version: i32, caller: &Identities) -> Result<(), ErrorCode> {
        check_version(version, self.find(path, caller, Acl::READ)?.1.version)
    }

    /// Creates or overwrites a persistent node with the metadata that it has in another cluster.
    pub fn import(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl<'_>],
        stat: &Stat,
    ) -> Result<(), ErrorCode> {
        if !path::is_valid(path) {
            return Err(ErrorCode::BadArguments);
        }
        if acl.is_empty() {
            return Err(ErrorCode::InvalidAcl);
        }
        if self.tree.node(parent_of(path)?).ok_or(ErrorCode::NoNode)?.owner().is_some() {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let existing = self.tree.node(path);
        if existing.is_some_and(|node| node.owner().is_some()) {
            return Err(ErrorCode::NodeExists);
        }
        let (is_new, own) =
            (existing.is_none(), existing.map(|it| it.children).unwrap_or_default());
        // Unsigned, because cversion overflows at half of the sequence numbers.
        let created = (stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2) as i32;
        let node = Node {
            data: data.map(Arc::from),
            acl: StoredAcl::new(acl),
            lifetime: Lifetime::Persistent,
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            aversion: stat.aversion,
            children: ChildCounters {
                created: created.max(own.created),
                count: own.count,
                pzxid: stat.pzxid.max(own.pzxid),
            },
        };
        let event_type = if is_new { EventType::Created } else { EventType::DataChanged };
        self.put(path.into(), node, Some(event_type))?;
        if is_new {
            // The parent's imported counters already include this child.
            self.update_parent(|counters| {
                counters.count += 1;
                counters.created = counters.created.max(counters.count);
            });
        }
        Ok(())
    }

    /// Deletes a node without any check. It must have no children.
    pub fn remove(&mut self, path: &str) {
        let Some((path, node)) = self.tree.remove(path) else { return };
        Entry::NodeDeleted(&path).write(self.entries);
        let (event_type, acl) = (Some(EventType::Deleted), node.acl.clone());
        self.changes.push(Change { path, event_type, acl, before: Some(node), parent: None });
        self.update_parent(|counters| counters.count -= 1);
    }

    /// Ends a session and deletes its ephemeral nodes.
    pub fn end_session(&mut self, session: i64) {
        let paths: Vec<_> = self.tree.ephemerals(session).cloned().collect();
        paths.iter().for_each(|path| self.remove(path));
        assert_eq!(self.tree.ephemeral_bytes(session), 0, "an ephemeral node outlives its session");
        Entry::SessionEnded(session).write(self.entries);
    }

    pub fn commit(self) -> Vec<Change> {
        self.changes
    }

    pub fn roll_back(self) {
        self.entries.truncate(self.entries_start);
        for Change { path, before, parent, .. } in self.changes.into_iter().rev() {
            if let Some((_, counters)) = parent
                && let Some(parent) = path::parent(&path).and_then(|it| self.tree.parent_mut(it))
            {
                parent.children = counters;
            }
            match before {
                Some(node) => drop(self.tree.insert(path, node)),
                None => drop(self.tree.remove(&path)),
            }
        }
    }

    fn find(
        &self,
        path: &str,
        caller: &Identities,
        permission: i32,
    ) -> Result<(&Arc<str>, &Node), ErrorCode> {
        let missing = || match path::is_valid(path) {
            true => ErrorCode::NoNode,
            false => ErrorCode::BadArguments,
        };
        let (path, node) = self.tree.entry(path).ok_or_else(missing)?;
        node.acl.require(caller, permission)?;
        Ok((path, node))
    }

    /// Stores a node. Fails if the tree has grown beyond its limit; shrinking always succeeds.
    fn put(
        &mut self,
        path: Arc<str>,
        node: Node,
        event_type: Option<EventType>,
    ) -> Result<Stat, ErrorCode> {
        Entry::Node(&path, Cow::Borrowed(&node)).write(self.entries);
        let (stat, acl) = (node.stat(), node.acl.clone());
        let allowed_bytes = self.max_tree_bytes.max(self.tree.memory_bytes());
        let before = self.tree.insert(path.clone(), Box::new(node));
        self.changes.push(Change { path, event_type, acl, before, parent: None });
        let is_within_limits = self.tree.memory_bytes() <= allowed_bytes
            && self.entries.len() - self.entries_start <= MAX_ENTRY_BYTES;
        if is_within_limits { Ok(stat) } else { Err(ErrorCode::QuotaExceeded) }
    }

    /// Updates the parent of the node that was just created or deleted.
    fn update_parent(&mut self, update: fn(&mut ChildCounters)) {
        let Some(change) = self.changes.last_mut() else { return };
        let Some(path) = path::parent(&change.path) else { return };
        let Some(parent) = self.tree.parent_mut(path) else { return };
        change.parent = Some((parent.acl.clone(), parent.children));
        update(&mut parent.children);
        parent.children.pzxid = self.zxid;
        Entry::ChildCounters(path, parent.children).write(self.entries);
    }
}

fn requested_lifetime(
    request: &Create<'_>,
    mode: CreateMode,
    session: i64,
) -> Result<Lifetime, ErrorCode> {
    let millis = request.ttl_ms;
    match (mode, request.opcode) {
        (CreateMode::Ttl | CreateMode::TtlSequential, Opcode::CreateTtl)
            if (1..=MAX_TTL_MS).contains(&millis) =>
        {
            Ok(Lifetime::Ttl { millis })
        }
        (CreateMode::Ttl | CreateMode::TtlSequential, _) | (_, Opcode::CreateTtl) => {
            Err(ErrorCode::BadArguments)
        }
        // As in ZooKeeper, the opcode makes a container, and the flag alone does not.
        (_, Opcode::CreateContainer) => Ok(Lifetime::Container),
        (CreateMode::Ephemeral | CreateMode::EphemeralSequential, _) => {
            Ok(Lifetime::Ephemeral { session })
        }
        (CreateMode::Persistent | CreateMode::PersistentSequential | CreateMode::Container, _) => {
            Ok(Lifetime::Persistent)
        }
    }
}

fn parent_of(path: &str) -> Result<&str, ErrorCode> {
    path::parent(path).filter(|_| !path.contains('\0')).ok_or(ErrorCode::BadArguments)
}

fn check_version(expected: i32, actual: i32) -> Result<(), ErrorCode> {
    if expected == ANY_VERSION || expected == actual { Ok(()) } else { Err(ErrorCode::BadVersion) }
}

/// Skips the version that a client could not name in a condition, because it matches all.
fn next_version(version: i32) -> i32 {
    match version.wrapping_add(1) {
        ANY_VERSION => 0,
        next => next,
    }
}
