//! Prevents compaction from resurrecting records on another replica.
//!
//! A replica that has a value but never gets its tombstone serves a deleted key. One that has the
//! records of a transaction but never gets its marker serves them as committed, or stalls. Two
//! rules prevent both:
//!
//! | rule | |
//! | --- | --- |
//! | [`replicated_end`] | before each pass, the cleaner of any replica queries all others, and keeps the tombstones and markers that one of them may lack |
//! | [`plan_append`] | a replica that starts empty missed earlier removals, so it copies the compacted part of the log from one leader, or starts again |

use milena_protocol::ids::{NodeId, Offset};

/// The conditions of both rules. The model overrides one at a time to plant a bug.
pub trait TombstoneRules {
    /// The offset below which another replica is known to have the log, if it is in the ISR as far
    /// as this broker knows and has reported `reported`. An ISR alone may be outdated; a report
    /// alone may come from a log that has diverged.
    fn confirmed_end(is_in_sync: bool, reported: Option<Offset>) -> Option<Offset> {
        reported.filter(|_| is_in_sync)
    }

    /// Returns whether a copy must restart before it accepts records with gaps from this leader.
    fn restarts_copy(source: Option<NodeId>, leader: NodeId) -> bool {
        source != Some(leader)
    }

    /// The source of a copy after it has taken records from this leader.
    fn source_after(source: Option<NodeId>, leader: NodeId) -> Option<NodeId> {
        source.filter(|source| *source == leader)
    }
}

#[derive(Clone, Copy, Debug)]
pub enum SafeTombstoneRules {}

impl TombstoneRules for SafeTombstoneRules {}

/// What a cleaner knows of another replica, including one that a reassignment adds or removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    pub node: NodeId,
    /// Whether it is in the ISR, as far as this broker knows.
    pub is_in_sync: bool,
    /// The end of its committed, synced records, as reported after the cleaner's previous pass.
    pub end_offset: Option<Offset>,
}

/// The offset up to which all replicas have the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatedEnd {
    /// Tombstones and markers stay from this offset on.
    pub offset: Offset,
    /// The replicas whose progress is unknown. All tombstones and markers are retained for them.
    pub unconfirmed: Vec<NodeId>,
}

/// Computes the offset up to which the other replicas of a partition have its log.
pub fn replicated_end<R: TombstoneRules>(others: &[ReplicaReport]) -> ReplicatedEnd {
    let mut end = ReplicatedEnd { offset: Offset(i64::MAX), unconfirmed: Vec::new() };
    for replica in others {
        let confirmed = R::confirmed_end(replica.is_in_sync, replica.end_offset);
        end.offset = end.offset.min(confirmed.unwrap_or(Offset::ZERO));
        end.unconfirmed.extend(confirmed.is_none().then_some(replica.node));
    }
    end
}

/// The state of a follower that is copying records whose tombstones other replicas may have
/// removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct InitialCopy {
    /// The leader that all its records came from; `None` if there were several, or it is unknown.
    pub source: Option<NodeId>,
    /// The high watermark when the copy began, which is where it ends; `None` until a leader has
    /// reported one.
    pub end_offset: Option<Offset>,
}

/// Fetched records of a compacted partition that a follower is about to append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingAppend {
    pub leader: NodeId,
    pub high_watermark: Offset,
    pub log_end_offset: Offset,
    pub is_log_empty: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendPlan {
    /// Persist this state of the copy if it differs, then append.
    Append(Option<InitialCopy>),
    /// Empty the log and fetch it again. The replica lacks committed records, so it is neither in
    /// the ISR nor eligible to lead.
    Restart,
}

/// Decides whether a follower can append records. `has_gaps` returns whether compaction has removed
/// any record from the log end offset to the end of the fetched ones.
pub fn plan_append<R: TombstoneRules>(
    copy: Option<InitialCopy>,
    append: PendingAppend,
    has_gaps: impl FnOnce() -> bool,
) -> AppendPlan {
    let begun = InitialCopy { source: Some(append.leader), end_offset: None };
    let Some(copy) = append.is_log_empty.then_some(begun).or(copy) else {
        return AppendPlan::Append(None);
    };
    let end_offset = copy.end_offset.unwrap_or(append.high_watermark);
    if append.log_end_offset >= end_offset {
        return AppendPlan::Append(None);
    }
    if R::restarts_copy(copy.source, append.leader) && has_gaps() {
        return AppendPlan::Restart;
    }
    let source = R::source_after(copy.source, append.leader);
    AppendPlan::Append(Some(InitialCopy { source, end_offset: Some(end_offset) }))
}
