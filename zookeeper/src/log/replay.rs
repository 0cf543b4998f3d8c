//! Rebuilds the tree and the sessions from the log. A log that lacks records is an error, never a
//! smaller tree.

use std::collections::BTreeMap;

use super::entry::{Entry, FORMAT_VERSION};
use super::journal::RECORD_OVERHEAD_BYTES;
use crate::sessions::SessionTerms;
use crate::tree::{ChildCounters, Tree};
use crate::wire::{DecodeError, Reader};
use crate::zxids::Zxids;

/// Why the log does not yield a tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A record is malformed, or has a format of a later release.
    #[error("the record at offset {offset} cannot be read: {cause}")]
    Unreadable {
        /// The record's offset.
        offset: i64,
        /// What is wrong with it.
        cause: DecodeError,
    },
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
    /// Returns the state of an empty log.
    fn default() -> Self {
        Self { tree: Tree::new(), sessions: BTreeMap::new(), zxids: Zxids::default(), log_bytes: 0 }
    }
}

/// A replay in progress.
#[derive(Default)]
pub struct Replay {
    state: Recovered,
    next_offset: i64,
    /// The end of the latest missing records, until a complete snapshot has followed them.
    missing_before: Option<i64>,
    has_snapshot_started: bool,
}

impl Replay {
    /// Applies the value of the record at `offset`. Offsets must increase.
    ///
    /// # Errors
    /// [`ReplayError::Unreadable`]. The replay must be discarded then.
    pub fn apply(&mut self, offset: i64, value: &[u8]) -> Result<(), ReplayError> {
        if offset != self.next_offset {
            *self = Self { missing_before: Some(offset), ..Self::default() };
        }
        self.next_offset = offset + 1;
        self.state.log_bytes += value.len() + RECORD_OVERHEAD_BYTES;
        self.apply_entries(value).map_err(|cause| ReplayError::Unreadable { offset, cause })
    }

    fn apply_entries(&mut self, value: &[u8]) -> Result<(), DecodeError> {
        let mut reader = Reader::new(value);
        if reader.array()? != [FORMAT_VERSION] {
            return Err(DecodeError::Invalid("format version"));
        }
        let Recovered { tree, sessions, zxids, .. } = &mut self.state;
        while !reader.rest().is_empty() {
            match Entry::read(&mut reader)? {
                Entry::Node(path, node) => {
                    tree.insert(path.into(), Box::new(node.into_owned()));
                }
                // A node that is unknown so far follows in the snapshot, with later counters.
                Entry::ChildCounters(path, counters) => {
                    if let Some(node) = tree.parent_mut(path) {
                        node.children = ChildCounters { count: node.children.count, ..counters };
                    }
                }
                Entry::NodeDeleted(path) => {
                    tree.remove(path);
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
                Entry::SnapshotStart => self.has_snapshot_started = true,
                Entry::SnapshotEnd if self.has_snapshot_started => self.missing_before = None,
                Entry::SnapshotEnd => {}
            }
        }
        Ok(())
    }

    /// Ends the replay of a log whose end offset is `end_offset`.
    ///
    /// # Errors
    /// When records are missing, or the tree is inconsistent.
    pub fn finish(mut self, end_offset: i64) -> Result<Recovered, ReplayError> {
        let missing_tail = (self.next_offset != end_offset).then_some(end_offset);
        if let Some(offset) = missing_tail.or(self.missing_before) {
            return Err(ReplayError::MissingRecords(offset));
        }
        let Recovered { tree, sessions, .. } = &mut self.state;
        tree.count_children().map_err(|path| ReplayError::Orphan(path.to_string()))?;
        let ended = tree.owners().find(|owner| !sessions.contains_key(owner));
        if let Some(path) = ended.and_then(|owner| tree.ephemerals(owner).next()) {
            return Err(ReplayError::Orphan(path.to_string()));
        }
        Ok(self.state)
    }
}
