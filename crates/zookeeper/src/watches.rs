//! The watches of all connections. They are not stored: a client sets them again after it
//! reconnects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::path::{self, MAX_PATH_BYTES};
use crate::wire::{ErrorCode, EventType, WatchKind};

/// A set of watch kinds, as bits.
pub(crate) type WatchSet = u8;
pub(crate) const DATA: WatchSet = 1;
pub(crate) const CHILDREN: WatchSet = 2;
pub(crate) const PERSISTENT: WatchSet = 4;
pub(crate) const RECURSIVE: WatchSet = 8;

/// The memory of one connection's watches on one path, beyond that path.
const WATCH_BYTES: usize = 150;

pub(crate) fn watch_set(kind: WatchKind) -> WatchSet {
    match kind {
        WatchKind::Children => CHILDREN,
        WatchKind::Data => DATA,
        WatchKind::Any => DATA | CHILDREN | PERSISTENT | RECURSIVE,
        WatchKind::Persistent => PERSISTENT,
        WatchKind::Recursive => RECURSIVE,
    }
}

pub(crate) struct Watches {
    /// The connections that watch a path, sorted.
    by_path: BTreeMap<Arc<str>, Vec<(u64, WatchSet)>>,
    by_connection: BTreeSet<(u64, Arc<str>)>,
    /// Without recursive watches, a change need not look at the node's ancestors.
    recursive_count: usize,
    bytes: usize,
    max_bytes: usize,
}

impl Watches {
    pub fn new(max_bytes: usize) -> Self {
        let (by_path, by_connection) = Default::default();
        Self { by_path, by_connection, recursive_count: 0, bytes: 0, max_bytes }
    }

    /// Returns the number of pairs of a connection and a path that it watches.
    pub fn count(&self) -> usize {
        self.by_connection.len()
    }

    pub fn add(&mut self, connection: u64, path: &str, kinds: WatchSet) -> Result<(), ErrorCode> {
        if path.len() > MAX_PATH_BYTES {
            return Err(ErrorCode::BadArguments);
        }
        let before = self.kinds(connection, path);
        if before == 0 && self.bytes + path.len() + WATCH_BYTES > self.max_bytes {
            return Err(ErrorCode::QuotaExceeded);
        }
        if before | kinds == before {
            return Ok(());
        }
        self.recursive_count += usize::from(kinds & !before & RECURSIVE != 0);
        let known = self.by_path.get_key_value(path).map(|(path, _)| path.clone());
        let path = known.unwrap_or_else(|| path.into());
        let watchers = self.by_path.entry(path.clone()).or_default();
        match watchers.binary_search_by_key(&connection, |(id, _)| *id) {
            Ok(index) => watchers[index].1 |= kinds,
            Err(index) => {
                watchers.insert(index, (connection, kinds));
                self.bytes += path.len() + WATCH_BYTES;
                let is_new = self.by_connection.insert((connection, path));
                assert!(is_new, "a connection has a watch that its path lacks");
            }
        }
        Ok(())
    }

    pub fn kinds(&self, connection: u64, path: &str) -> WatchSet {
        let Some(watchers) = self.by_path.get(path) else { return 0 };
        let found = watchers.binary_search_by_key(&connection, |(id, _)| *id);
        found.map_or(0, |index| watchers[index].1)
    }

    pub fn remove(&mut self, connection: u64, path: &str, kinds: WatchSet) {
        let Some(path) = self.by_path.get_key_value(path).map(|(path, _)| path.clone()) else {
            return;
        };
        let Some(watchers) = self.by_path.get_mut(&path) else { return };
        let Ok(index) = watchers.binary_search_by_key(&connection, |(id, _)| *id) else { return };
        self.recursive_count -= usize::from(watchers[index].1 & kinds & RECURSIVE != 0);
        watchers[index].1 &= !kinds;
        if watchers[index].1 == 0 {
            watchers.remove(index);
            if watchers.is_empty() {
                self.by_path.remove(&path);
            }
            self.bytes -= path.len() + WATCH_BYTES;
            let was_indexed = self.by_connection.remove(&(connection, path));
            assert!(was_indexed, "a path has a watch that its connection lacks");
        }
    }

    pub fn remove_connection(&mut self, connection: u64) {
        let from = self.by_connection.range((connection, Arc::default())..);
        let own = from.take_while(|(id, _)| *id == connection);
        let paths: Vec<_> = own.map(|(_, path)| path.clone()).collect();
        paths.iter().for_each(|path| self.remove(connection, path, WatchSet::MAX));
    }

    /// Returns each connection that an event concerns once, and removes the one-shot watches that
    /// it fires.
    pub fn fire(&mut self, path: &str, event_type: EventType) -> Vec<u64> {
        let fired = match event_type {
            EventType::Created | EventType::DataChanged => DATA | PERSISTENT | RECURSIVE,
            EventType::Deleted => DATA | CHILDREN | PERSISTENT | RECURSIVE,
            EventType::ChildrenChanged => CHILDREN | PERSISTENT,
        };
        let mut connections: Vec<u64> = self.watchers(path, fired).collect();
        // In reverse, so that each removal is at the end of the list.
        for connection in connections.iter().rev() {
            self.remove(*connection, path, fired & (DATA | CHILDREN));
        }
        if self.recursive_count > 0 && fired & RECURSIVE != 0 {
            connections.extend(path::ancestors(path).flat_map(|it| self.watchers(it, RECURSIVE)));
            connections.sort_unstable();
            connections.dedup();
        }
        connections
    }

    fn watchers(&self, path: &str, kinds: WatchSet) -> impl Iterator<Item = u64> + use<'_> {
        let watchers = self.by_path.get(path).into_iter().flatten();
        watchers.filter(move |(_, own)| own & kinds != 0).map(|(connection, _)| *connection)
    }

    /// Panics unless both indexes and the totals agree, and only open connections have watches.
    pub fn check_invariants(&self, is_open: impl Fn(u64) -> bool) {
        let (mut bytes, mut recursive_count) = (0, 0);
        for (connection, path) in &self.by_connection {
            assert!(is_open(*connection), "a closed connection watches {path}");
            let kinds = self.kinds(*connection, path);
            assert_ne!(kinds, 0, "a watch on {path} would not fire");
            bytes += path.len() + WATCH_BYTES;
            recursive_count += usize::from(kinds & RECURSIVE != 0);
        }
        let count: usize = self.by_path.values().map(Vec::len).sum();
        assert_eq!(count, self.count(), "a watch would outlive its connection");
        assert_eq!((bytes, recursive_count), (self.bytes, self.recursive_count));
        assert!(bytes <= self.max_bytes, "the watches exceed their limit");
    }
}
