//! Reads, and the requests that set and remove watches.

use super::state::{Caller, Server, is_planted};
use crate::acl::{Identities, user_of};
use crate::path;
use crate::tree::{Node, Tree};
use crate::watches::{self, CHILDREN, DATA, PERSISTENT, RECURSIVE, WatchSet};
use crate::wire::{
    Acl, ErrorCode, EventType, MultiResult, Request, Response, SetWatches, WatchEvent, WatchKind,
};

/// The limit on the names and data in one response.
const MAX_RESPONSE_BYTES: usize = 32 << 20;
/// A connection yields after a request that has visited this many nodes.
const COSTLY_NODES: usize = 1000;
/// Stands for the zxid of a read that may reflect any change.
const ALL_CHANGES: i64 = i64::MAX;

impl Server {
    /// Returns the round that a read must wait for, and the zxid of its response. `changed_zxid` is
    /// the latest change that the read reflects: if that is committed, it need not wait for other
    /// clients' writes.
    pub(super) fn read_barrier(&mut self, connection: u64, changed_zxid: i64) -> (u64, i64) {
        let committed_zxid = self.journal.committed_zxid;
        let is_committed = changed_zxid.max(self.untracked_zxid) <= committed_zxid
            || is_planted!(self, ReadsUncommitted);
        let has_lease = self.journal.lease_left_ms(self.now.monotonic_ms) > 0
            || is_planted!(self, ReadsWithoutLease);
        if !has_lease {
            (self.journal.demand_round(), self.zxids.latest)
        } else if is_committed && !self.outboxes.is_holding(connection) {
            (0, committed_zxid)
        } else {
            (self.journal.latest_round(), self.zxids.latest)
        }
    }

    pub(super) fn respond_to_read(
        &mut self,
        caller: &Caller,
        changed_zxid: i64,
        result: Result<Response<'_>, ErrorCode>,
    ) {
        let barrier = self.read_barrier(caller.connection, changed_zxid);
        caller.respond(&mut self.outboxes, barrier, result);
    }

    /// Serves exists, getData and getChildren.
    pub(super) fn read_node(&mut self, caller: &Caller, path: &str, request: &Request<'_>) {
        if matches!(request, Request::Exists { .. }) && path.contains('\0') {
            return self.respond_to_read(caller, 0, Err(ErrorCode::BadArguments));
        }
        let node = self.tree.node(path).cloned();
        let changed_zxid = match &node {
            Some(node) => node.mzxid.max(node.children.pzxid),
            None => {
                let parent = path::parent(path).and_then(|parent| self.tree.node(parent));
                parent.map_or(ALL_CHANGES, |parent| parent.children.pzxid)
            }
        };
        let barrier = self.read_barrier(caller.connection, changed_zxid);
        let mut budget_bytes = MAX_RESPONSE_BYTES;
        let mut result = node.as_ref().ok_or(ErrorCode::NoNode).and_then(|node| {
            node.acl.require(&caller.identities, Acl::READ)?;
            node_response(&self.tree, node, request, &mut budget_bytes)
        });
        let watch = match (request, &result) {
            (Request::Exists { watch: true, .. }, Ok(_) | Err(ErrorCode::NoNode))
            | (Request::GetData { watch: true, .. }, Ok(_)) => Some(DATA),
            (
                Request::GetChildren { watch: true, .. }
                | Request::GetChildren2 { watch: true, .. },
                Ok(_),
            ) => Some(CHILDREN),
            _ => None,
        };
        if let Some(kinds) = watch {
            result = self.watches.add(caller.connection, path, kinds).and(result);
        }
        caller.respond(&mut self.outboxes, barrier, result);
    }

    pub(super) fn read_multi(&mut self, caller: &Caller, operations: &[Request<'_>]) {
        let barrier = self.read_barrier(caller.connection, ALL_CHANGES);
        let mut budget_bytes = MAX_RESPONSE_BYTES;
        let results = operations.iter().map(|operation| {
            let result = match operation {
                Request::GetData { path, .. } | Request::GetChildren { path, .. } => {
                    find(&self.tree, path, &caller.identities, Acl::READ).and_then(|node| {
                        node_response(&self.tree, node, operation, &mut budget_bytes)
                    })
                }
                _ => Err(ErrorCode::BadArguments),
            };
            result.map_or_else(MultiResult::Failed, |it| MultiResult::Done(operation.opcode(), it))
        });
        caller.respond(&mut self.outboxes, barrier, Ok(Response::Multi(results.collect())));
    }

    pub(super) fn read_acl(&mut self, caller: &Caller, path: &str) {
        let barrier = self.read_barrier(caller.connection, ALL_CHANGES);
        let node = match find(&self.tree, path, &caller.identities, Acl::READ | Acl::ADMIN) {
            Ok(node) => node,
            Err(error) => return caller.respond(&mut self.outboxes, barrier, Err(error)),
        };
        // Only an administrator of the node sees password hashes.
        let hides_hashes = !node.acl.permits(&caller.identities, Acl::ADMIN);
        let visible_id = |entry: Acl<'_>| match entry.scheme {
            "digest" if hides_hashes => format!("{}:x", user_of(entry.id)),
            _ => entry.id.to_owned(),
        };
        let ids: Vec<String> = node.acl.entries().map(visible_id).collect();
        let acl = node.acl.entries().zip(&ids).map(|(entry, id)| Acl { id, ..entry }).collect();
        caller.respond(&mut self.outboxes, barrier, Ok(Response::Acl(acl, node.stat())));
    }

    pub(super) fn count_descendants(&mut self, caller: &Caller, path: &str) {
        let found = find(&self.tree, path, &caller.identities, Acl::READ);
        let count = found.map(|_| self.tree.descendant_count(path));
        self.respond_to_read(caller, ALL_CHANGES, count.map(|it| Response::Number(it as i32)));
        if count.is_ok_and(|count| count >= COSTLY_NODES) {
            self.yield_turn(caller.connection);
        }
    }

    pub(super) fn list_ephemerals(&mut self, caller: &Caller, prefix: &str) {
        let barrier = self.read_barrier(caller.connection, ALL_CHANGES);
        let prefix = if matches!(prefix.trim_ascii(), "" | "/") { "/" } else { prefix };
        let paths = self.tree.ephemerals_with_prefix(caller.session, prefix);
        caller.respond(&mut self.outboxes, barrier, Ok(Response::Names(paths)));
    }

    pub(super) fn add_watch(&mut self, caller: &Caller, path: &str, is_recursive: bool) {
        let kinds = if is_recursive { RECURSIVE } else { PERSISTENT };
        let added = self.watches.add(caller.connection, path, kinds);
        // The watch misses uncommitted changes, so the client must not get a response before them.
        self.respond_to_read(caller, ALL_CHANGES, added.map(|()| Response::Number(0)));
    }

    pub(super) fn find_watches(
        &mut self,
        caller: &Caller,
        path: &str,
        kind: WatchKind,
        removes: bool,
    ) {
        let kinds = self.watches.kinds(caller.connection, path) & watches::watch_set(kind);
        if removes {
            self.watches.remove(caller.connection, path, kinds);
        }
        let result = if kinds == 0 { Err(ErrorCode::NoWatcher) } else { Ok(Response::Empty) };
        self.respond_to_read(caller, 0, result);
    }

    /// Sets the watches of a client that has reconnected, and fires those whose change it missed.
    ///
    /// As in ZooKeeper, these events ignore ACLs: some clients restore their watches before their
    /// credentials, and would otherwise wait forever.
    pub(super) fn restore_watches(&mut self, caller: &Caller, request: &SetWatches<'_>) {
        type MissedEvent = fn(Option<&Node>, i64) -> Option<EventType>;
        let lists: [(&[&str], WatchSet, MissedEvent); 5] = [
            (&request.data, DATA, |node, seen| match node {
                Some(node) => (node.mzxid > seen).then_some(EventType::DataChanged),
                None => Some(EventType::Deleted),
            }),
            (&request.exist, DATA, |node, _| node.map(|_| EventType::Created)),
            (&request.children, CHILDREN, |node, seen| match node {
                Some(node) => (node.children.pzxid > seen).then_some(EventType::ChildrenChanged),
                None => Some(EventType::Deleted),
            }),
            (&request.persistent, PERSISTENT, |_, _| None),
            (&request.recursive, RECURSIVE, |_, _| None),
        ];
        let (connection, replays) =
            (caller.connection, !is_planted!(self, MissedEventsNotReplayed));
        let barrier = self.read_barrier(connection, ALL_CHANGES);
        for (paths, kinds, missed_event) in lists {
            for path in paths {
                let node = self.tree.node(path);
                let Some(event_type) =
                    missed_event(node, request.relative_zxid).filter(|_| replays)
                else {
                    // Clients ignore an error here, and would wait for events that never come.
                    if self.watches.add(connection, path, kinds).is_err() {
                        return self.hang_up(connection);
                    }
                    continue;
                };
                let event = WatchEvent { event_type, path };
                self.outboxes.push(connection, barrier.0, 0, |out| event.encode(-1, out));
            }
        }
        caller.respond(&mut self.outboxes, barrier, Ok(Response::Empty));
    }
}

fn find<'a>(
    tree: &'a Tree,
    path: &str,
    caller: &Identities,
    permissions: i32,
) -> Result<&'a Node, ErrorCode> {
    let node = tree.node(path).ok_or(ErrorCode::NoNode)?;
    node.acl.require(caller, permissions)?;
    Ok(node)
}

/// Builds the response to a read of one node, and subtracts its size from the budget.
pub(crate) fn node_response<'a>(
    tree: &'a Tree,
    node: &'a Node,
    request: &Request<'_>,
    budget_bytes: &mut usize,
) -> Result<Response<'a>, ErrorCode> {
    let mut spend = |bytes: usize| -> Result<(), ErrorCode> {
        let left = budget_bytes.checked_sub(bytes);
        *budget_bytes = left.unwrap_or(0);
        left.map(drop).ok_or(ErrorCode::QuotaExceeded)
    };
    let mut children = |path: &str| -> Result<Vec<&'a str>, ErrorCode> {
        tree.children(path).map(|name| spend(4 + name.len()).map(|()| name)).collect()
    };
    Ok(match request {
        Request::GetChildren { path, .. } => Response::Names(children(path)?),
        Request::GetChildren2 { path, .. } => Response::Children(children(path)?, node.stat()),
        Request::GetData { .. } => {
            spend(node.data.as_deref().map_or(0, <[u8]>::len))?;
            Response::Data(node.data.as_deref(), node.stat())
        }
        _ => Response::Stat(node.stat()),
    })
}
