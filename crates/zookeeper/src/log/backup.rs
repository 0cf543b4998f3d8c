//! A tree without its sessions, as the records with which a new log starts.

use std::borrow::Cow;

use bytes::Bytes;

use super::entry::Entry;
use super::journal::Journal;
use crate::tree::Tree;

/// The epochs that each restore skips if the saved zxid is ahead of the clock.
const RESTORE_EPOCHS: i32 = 1 << 16;
/// Leaves enough epochs for the future.
const MAX_COUNTED_RESTORES: u32 = 1 << 12;

/// All nodes that belong to no session, and the latest zxid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeBackup {
    /// The values of the records. Appending them again after a part of them yields the same tree.
    pub records: Vec<Bytes>,
    /// The number of nodes, including the four reserved ones.
    pub node_count: u64,
}

impl TreeBackup {
    pub(super) fn of(tree: &Tree, zxid: i64) -> Self {
        let (mut journal, mut node_count) = (Journal::new(0), 0);
        for (path, node) in tree.nodes_after(None).filter(|(_, node)| node.owner().is_none()) {
            Entry::Node(path, Cow::Borrowed(node)).write(journal.begin_operation(zxid));
            node_count += 1;
        }
        Self { records: journal.take_round(zxid, 0), node_count }
    }

    /// Returns the records that precede those of a backup in the log of its nth restore. They make
    /// the first leader assume that many leaders have assigned zxids since the backup.
    pub fn preamble(restore_count: u32) -> Vec<Bytes> {
        let leader_epoch = -RESTORE_EPOCHS * restore_count.min(MAX_COUNTED_RESTORES) as i32;
        let mut journal = Journal::new(0);
        Entry::Epoch { leader_epoch, gaps: Vec::new() }.write(journal.begin_operation(0));
        journal.take_round(0, 0)
    }
}
