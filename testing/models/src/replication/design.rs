//! The variants of the protocol, and the messages that its parties exchange.

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationDesign {
    Correct,
    /// A follower truncates its log to its high watermark instead of where the epochs diverge.
    TruncateToHighWatermark,
    /// A follower joins the ISR before it has all records from before the leader's epoch.
    NoEpochStart,
    /// The controller does not check the broker epoch of a replica that joins the ISR.
    JoinWithoutBrokerEpoch,
    /// The high watermark does not wait for replicas that a proposed change adds or removes.
    SmallerIsrCounts,
    /// Records are acknowledged with fewer replicas than `min.insync.replicas`.
    AcknowledgeBelowMinInsync,
    /// A leader counts the fetch of a follower with an older leader epoch.
    OldEpochCounts,
    /// A leader counts a fetch that a follower sent before a restart.
    OldIncarnationCounts,
    /// A leader drops a rejected proposal although a duplicate of the request was accepted.
    RejectedProposalForgotten,
    /// A broker stays in the ISR although it restarted after a kernel crash.
    LossyRestartKept,
    /// The last replica in sync stays in the ISR, and no other one is eligible.
    NoEligibleLeaders,
    /// A replica whose log has lost records leads when it is elected.
    IncompleteLeads,
    /// The last replica in sync leads with a log that has lost records, without comparing it.
    LogsNotCompared,
    /// The log whose last record has the latest epoch wins a comparison.
    LastEpochWins,
    /// The same, but only among the logs that reach every known high watermark.
    HighWatermarkDecides,
    /// The log that followed the newest epoch wins, even if another one extends it.
    ShortPrefixWins,
    /// The longest log wins.
    LongestWins,
    /// A leader counts a fetch before the follower has recorded the leader's epoch.
    FirstFetchCounts,
    /// A follower records an epoch when it fetches, before the leader has accepted its log.
    EpochRecordedAtFetch,
}

/// A request. It stays in the network for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplicationMessage {
    Fetch {
        from: u8,
        to: u8,
        broker_epoch: u8,
        /// The leader epoch known to the follower.
        epoch: u8,
        /// The last epoch and end offset of the follower's log.
        log_end: (u8, u8),
        /// Whether the follower has recorded that its log is a prefix of this leader's.
        has_followed: bool,
    },
    Alter {
        from: u8,
        leader_epoch: u8,
        /// The partition epoch known to the leader.
        partition_epoch: u8,
        /// The proposed ISR, one bit each.
        isr: u8,
        /// The broker epoch of each replica; 0 if unknown.
        broker_epochs: [u8; 3],
    },
}

#[derive(Clone, Copy, Debug)]
pub struct ReplicationScope {
    pub replicas: u8,
    /// `min.insync.replicas`.
    pub min_insync: u8,
    pub records: u8,
    pub epochs: u8,
    /// The number of partition epochs.
    pub changes: u8,
    pub crashes: u8,
    /// The number of logs that lose records while their broker is down and another replica that
    /// has acknowledged the last record is intact.
    pub damages: u8,
    /// Whether records are synced before they are acknowledged. If so, power may fail at all
    /// replicas at once. Otherwise it fails at fewer than `min.insync.replicas` until they have
    /// caught up again.
    pub is_durable: bool,
    /// Whether every state is checked for the log that would win if logs were damaged right then.
    /// The leadership also moves without a fault, and to make room for that, no fetch is late.
    pub compares_logs: bool,
}

impl ReplicationScope {
    /// Whether logs are ever compared. If not, what only a comparison reads stays constant, which
    /// saves states.
    pub(super) fn has_comparisons(self) -> bool {
        self.damages > 0 || self.compares_logs
    }
}
