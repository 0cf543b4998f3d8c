//! Rebuilds the tree and the sessions from the log. A log that lacks records is an error, never a
//! smaller tree.
//!
//! A follower keeps a replay up to date, so ending one must not take time for each node.

use std::collections::BTreeMap;

use super::backup::TreeBackup;
use super::entry::{Entry, FORMAT_VERSION};
use super::journal::RECORD_OVERHEAD_BYTES;
use super::recent_changes::RecentChanges;
use crate::path;
use crate::sessions::SessionTerms;
use crate::tree::{ChildCounters, Tree};
use crate::wire::{DecodeError, Reader};
use crate::zxids::{MAX_FIRST_EPOCH, Zxids};

/// Why the log does not yield a tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A record is malformed, or has a format of a later release.
    #[error("the record at offset {offset} cannot be read: {cause}")]
    Unreadable { offset: i64, cause: DecodeError },
    /// Records are missing, and no complete snapshot follows them.
    #[error("records before offset {0} are missing, and no complete snapshot follows them")]
    MissingRecords(i64),
    /// A node lacks its parent or its session.
    #[error("the parent or the session of the node {0:?} is missing")]
    Orphan(String),
}

/// The state that a log yields, from which a [`Server`](crate::Server) starts.
#[derive(PartialEq, Eq)]
pub struct Recovered {
    pub(crate) tree: Tree,
    pub(crate) sessions: BTreeMap<i64, SessionTerms>,
    pub(crate) zxids: Zxids,
    pub(crate) log_bytes: usize,
}

impl Default for Recovered {
    fn default() -> Self {
        Self { tree: Tree::new(), sessions: BTreeMap::new(), zxids: Zxids::default(), log_bytes: 0 }
    }
}

impl Recovered {
    /// Makes the zxids of an empty log start above this epoch, which is their upper half. An
    /// earlier log may have had such epochs, and its fencing tokens must not come again.
    pub fn start_above_epoch(&mut self, epoch: i64) {
        if self.zxids.latest == 0 {
            self.zxids.latest = epoch.clamp(0, MAX_FIRST_EPOCH) << 32;
        }
    }
}

#[derive(Default)]
pub struct Replay {
    state: Recovered,
    next_offset: i64,
    /// The end of the latest missing records, until a complete snapshot has followed them.
    missing_before: Option<i64>,
    /// The size of the log before the latest snapshot, until that snapshot ends.
    bytes_before_snapshot: Option<usize>,
    /// The first node that lacked its parent, or was deleted before its children.
    orphan: Option<String>,
    changes: RecentChanges,
}

impl Replay {
    /// Applies the value of the record at `offset`. Offsets must increase.
    ///
    /// # Errors
    /// [`ReplayError::Unreadable`]. The replay must be discarded then.
    pub fn apply(&mut self, offset: i64, value: &[u8]) -> Result<(), ReplayError> {
        self.advance_past(offset);
        self.apply_entries(value).map_err(|cause| ReplayError::Unreadable { offset, cause })?;
        self.changes.end_record(self.state.zxids.latest);
        self.state.log_bytes += value.len() + RECORD_OVERHEAD_BYTES;
        Ok(())
    }

    /// Counts the record at `offset` as present. That is all that a record without entries, such as
    /// a transaction marker, needs.
    pub fn advance_past(&mut self, offset: i64) {
        if offset != self.next_offset {
            *self = Self { missing_before: Some(offset), ..Self::default() };
        }
        self.next_offset = offset + 1;
    }

    fn apply_entries(&mut self, value: &[u8]) -> Result<(), DecodeError> {
        let mut reader = Reader::new(value);
        if reader.array()? != [FORMAT_VERSION] {
            return Err(DecodeError::Invalid("format version"));
        }
        while !reader.rest().is_empty() {
            let Recovered { tree, sessions, zxids, log_bytes } = &mut self.state;
            match Entry::read(&mut reader)? {
                Entry::Node(path, node) => {
                    self.changes.note(path);
                    if tree.restore(path, node.into_owned()) {
                        self.count_child(path, 1);
                    }
                }
                // A node that is unknown so far follows in the snapshot, with later counters.
                Entry::ChildCounters(path, counters) => {
                    self.changes.note(path);
                    if let Some(node) = tree.parent_mut(path) {
                        node.children = ChildCounters { count: node.children.count, ..counters };
                    }
                }
                Entry::NodeDeleted(path) => {
                    self.changes.note(path);
                    if let Some((_, node)) = tree.remove(path) {
                        if node.children.count > 0 && self.missing_before.is_none() {
                            self.orphan.get_or_insert_with(|| format!("{path}/"));
                        }
                        self.count_child(path, -1);
                    }
                }
                Entry::Session(id, terms) => {
                    sessions.insert(id, terms);
                }
                Entry::SessionEnded(id) => {
                    sessions.remove(&id);
                }
                Entry::Epoch { leader_epoch, gaps } => {
                    (zxids.leader_epoch, zxids.gaps) = (leader_epoch, gaps);
                }
                Entry::Zxid(zxid) => zxids.latest = zxid,
                Entry::SnapshotStart => self.bytes_before_snapshot = Some(*log_bytes),
                Entry::SnapshotEnd => self.end_snapshot(),
            }
        }
        Ok(())
    }

    /// Counts a created or deleted node in its parent, unless parents may still be missing.
    fn count_child(&mut self, path: &str, change: i32) {
        if self.missing_before.is_some() {
            return;
        }
        let parent = path::parent(path).inspect(|parent| self.changes.note(parent));
        match parent.and_then(|parent| self.state.tree.parent_mut(parent)) {
            Some(parent) => parent.children.count += change,
            None => _ = self.orphan.get_or_insert_with(|| path.to_owned()),
        }
    }

    fn end_snapshot(&mut self) {
        let Some(obsolete_bytes) = self.bytes_before_snapshot.take() else { return };
        self.state.log_bytes -= obsolete_bytes;
        if self.missing_before.take().is_some() {
            // The missing records may have deleted any node.
            self.changes.note_all();
            self.orphan = self.state.tree.count_children().err().map(|path| path.to_string());
        }
    }

    /// Returns the tree, if it is complete and has the node at `path` and the names of its children
    /// as they were at `zxid`.
    pub(crate) fn tree_if_unchanged(&self, path: &str, zxid: i64) -> Option<&Tree> {
        let is_complete = self.missing_before.is_none() && self.orphan.is_none();
        let is_unchanged =
            zxid <= self.state.zxids.latest && !self.changes.may_have_changed_after(path, zxid);
        (is_complete && is_unchanged).then_some(&self.state.tree)
    }

    /// Ends the replay of a log whose end offset is `end_offset`.
    ///
    /// # Errors
    /// When records are missing, or the tree is inconsistent.
    pub fn finish(self, end_offset: i64) -> Result<Recovered, ReplayError> {
        self.check_complete(end_offset)?;
        Ok(self.state)
    }

    /// Returns a backup of the tree as of `end_offset`. The replay can continue.
    ///
    /// # Errors
    /// As [`Self::finish`].
    pub fn backup(&self, end_offset: i64) -> Result<TreeBackup, ReplayError> {
        self.check_complete(end_offset)?;
        Ok(TreeBackup::of(&self.state.tree, self.state.zxids.latest))
    }

    fn check_complete(&self, end_offset: i64) -> Result<(), ReplayError> {
        let missing_tail = (self.next_offset != end_offset).then_some(end_offset);
        if let Some(offset) = missing_tail.or(self.missing_before) {
            return Err(ReplayError::MissingRecords(offset));
        }
        if let Some(path) = &self.orphan {
            return Err(ReplayError::Orphan(path.clone()));
        }
        let Recovered { tree, sessions, .. } = &self.state;
        let ended = tree.owners().find(|owner| !sessions.contains_key(owner));
        if let Some(path) = ended.and_then(|owner| tree.ephemerals(owner).next()) {
            return Err(ReplayError::Orphan(path.to_string()));
        }
        Ok(())
    }
}
