//! Bugs that a simulation plants in tiering, to show that its checks find them. Without debug
//! assertions none can be planted, and the compiler removes their code.

/// A rule of tiering that a simulation can break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TieringBug {
    /// A leader with an empty log stops waiting for the store, and then cuts the manifest.
    EmptyLeaderCuts,
    /// A manifest keeps its start while tiering is off, and later imposes it on the log.
    StaleStartDeletes,
    /// A leader empties the bucket without asking its followers what their disks lack.
    SwitchOffIgnoresFollowers,
    /// Equal leader epochs are taken for equal records.
    EpochsProveRecords,
    /// Compaction passes transactions whose marker is not uploaded.
    CompactsUndecided,
    /// A node writes to the bucket without its token.
    SnapshotIsTrusted,
    /// Compacted objects are taken for the log's, and are served beyond the local start.
    CompactionHidesCopy,
}

thread_local! {
    static PLANTED: std::cell::Cell<Option<TieringBug>> = const { std::cell::Cell::new(None) };
}

impl TieringBug {
    /// Plants the bug in the simulated nodes of this thread.
    pub fn plant(self) {
        PLANTED.set(Some(self));
    }

    pub(crate) fn is_planted(self) -> bool {
        cfg!(debug_assertions) && PLANTED.get() == Some(self)
    }
}
