//! What a fetch session knows about one partition.

use std::sync::Arc;

use milena_protocol::api::fetch::FetchPartition;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::super::partition::Partition;
use super::super::partition_waiters::PartitionWaiters;
use super::super::slot_signals::SlotSignals;

/// What a slot holds until the next request looks its partition up.
pub(super) const UNRESOLVED: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;

/// The position of a partition in its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotId(pub(super) u32);

/// A topic as a request names it: by name up to version 12, by id from 13 on.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FetchTopicKey {
    Name(Text),
    Id(Uuid),
}

impl FetchTopicKey {
    pub(super) fn new(by_id: bool, name: Text, id: Uuid) -> Self {
        if by_id { Self::Id(id) } else { Self::Name(name) }
    }

    /// Returns a copy that does not keep the request's frame alive.
    pub(super) fn detach(&self) -> Arc<Self> {
        Arc::new(match self {
            Self::Name(name) => Self::Name(name.detach()),
            Self::Id(id) => Self::Id(*id),
        })
    }
}

/// A client's fetch parameters for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetchParams {
    pub fetch_offset: Offset,
    /// The leader epoch that the client knows; −1 if not provided.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the record before the fetch offset; −1 if unknown.
    pub last_fetched_epoch: LeaderEpoch,
    /// The newest epoch whose leader has accepted a follower's log, if the follower reports it.
    pub followed_epoch: Option<LeaderEpoch>,
    /// Whether a follower has no space for records.
    pub is_full: bool,
    /// At most this many bytes.
    pub max_bytes: i32,
    /// The start of a follower's log.
    pub log_start_offset: Offset,
    /// The high watermark that a follower knows; the largest offset if not provided (KIP-1166), or
    /// if it does not need a new one at once.
    pub high_watermark: Offset,
}

impl PartitionFetchParams {
    pub(super) fn new(requested: &FetchPartition, interest: FetchInterest) -> Self {
        Self {
            fetch_offset: requested.fetch_offset,
            current_leader_epoch: requested.current_leader_epoch,
            last_fetched_epoch: requested.last_fetched_epoch,
            followed_epoch: requested.replica_log.reported_epoch(),
            is_full: requested.replica_log.is_full,
            max_bytes: requested.partition_max_bytes,
            log_start_offset: requested.log_start_offset,
            high_watermark: match interest {
                FetchInterest::Both => requested.high_watermark,
                FetchInterest::Committed | FetchInterest::LogEnd => Offset(i64::MAX),
            },
        }
    }
}

/// The offsets that a response reports for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentOffsets {
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

/// The progress that wakes a fetch. A new leader or log start always does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchInterest {
    /// That of the high watermark and the last stable offset.
    Committed,
    /// That of the log end. A new high watermark is deferred.
    LogEnd,
    Both,
}

impl FetchInterest {
    fn lists(self, partition: &Partition) -> impl Iterator<Item = &PartitionWaiters> {
        let progress = (self != Self::LogEnd).then(|| partition.progress());
        progress.into_iter().chain((self != Self::Committed).then(|| partition.log_end_waiters()))
    }
}

/// One partition of a session.
#[derive(Debug)]
pub struct FetchSlot {
    /// Shared by the topic's slots.
    pub topic: Arc<FetchTopicKey>,
    pub index: PartitionIndex,
    pub params: PartitionFetchParams,
    /// The partition, which the fetcher may read, or the error that prevents it.
    pub partition: Result<Arc<Partition>, ErrorCode>,
    /// Whether the follower's last fetch found it in sync, and no signal has arrived since.
    pub is_in_sync: bool,
    /// `None` forces the partition into the next response.
    pub(super) sent: Option<SentOffsets>,
    /// Partitions are read in this order. One whose records were sent goes last, so none starves.
    pub(super) turn: u64,
    /// The partition's lists that signal this slot.
    pub(super) watched: Option<FetchInterest>,
    pub(super) is_idle: bool,
    /// Whether a request has changed its parameters since the last sweep.
    pub(super) was_requested: bool,
    /// Whether records were sent since its deferred changes were last reviewed.
    pub(super) has_sent_records: bool,
    pub(super) deferral: Deferral,
}

/// The state of a partition's deferred offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deferral {
    None,
    /// They have changed, or are going to without a signal.
    Queued,
    /// A change must not be deferred again.
    Due,
}

impl FetchSlot {
    pub(super) fn new(
        topic: Arc<FetchTopicKey>,
        index: PartitionIndex,
        params: PartitionFetchParams,
        turn: u64,
    ) -> Self {
        Self {
            topic,
            index,
            params,
            partition: Err(UNRESOLVED),
            is_in_sync: false,
            sent: None,
            turn,
            watched: None,
            is_idle: false,
            was_requested: false,
            has_sent_records: false,
            deferral: Deferral::None,
        }
    }

    /// Makes fetches visit it.
    pub(super) fn activate(&mut self, id: SlotId, active: &mut Vec<SlotId>) {
        if std::mem::take(&mut self.is_idle) {
            active.push(id);
        }
    }

    /// Makes the partition signal its later progress.
    pub(super) fn watch(&mut self, id: SlotId, interest: FetchInterest, signals: &mut SlotSignals) {
        if let Ok(partition) = &self.partition {
            interest.lists(partition).for_each(|list| list.watch(signals.sender(id.0)));
            self.watched = Some(interest);
        }
    }

    #[inline(never)]
    pub(super) fn unwatch(&mut self, id: SlotId, signals: &SlotSignals) {
        if let (Some(interest), Ok(partition)) = (self.watched.take(), &self.partition) {
            interest.lists(partition).for_each(|list| list.unwatch(signals, id.0));
        }
    }
}
