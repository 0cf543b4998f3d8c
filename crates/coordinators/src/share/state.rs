//! The stored state of a share partition: what its leader reads from the share coordinator, and
//! what it writes back.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use milena_cluster::configs::RemovalUndo;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::describe_share_group_offsets::WaitingRecords;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::share_state::ShareLoss;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};

/// Identifies a share partition: a topic partition as one share group sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharePartitionKey {
    pub group: Text,
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
}

/// The key by which the share coordinator is found, as Kafka writes it: group, topic id and
/// partition with colons between them.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition.0)
    }
}

impl SharePartitionKey {
    /// Reads what [`fmt::Display`] writes; none if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?.parse().ok().filter(|index| *index >= 0)?;
        let topic_id = Uuid::parse(parts.next()?)?;
        let group = parts.next().filter(|group| !group.is_empty())?;
        Some(Self { group: group.into(), topic_id, partition: PartitionIndex(partition) })
    }
}

/// The stored delivery state of a record, in the order in which one replaces another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeliveryState {
    /// May be delivered (again).
    Available,
    /// May be delivered again without a retry backoff. Only groups with a backoff store it, from
    /// level 6 of `milena.version`. Kafka has no such state.
    Due,
    /// Delivered, and accepted by a consumer.
    Acknowledged,
    /// Will not be delivered again, but has yet to be written to the dead letter topic.
    Archiving,
    /// Will not be delivered again.
    Archived,
}

impl DeliveryState {
    /// The state with this number; none if there is no such state.
    pub fn from_number(number: i8) -> Option<Self> {
        match number {
            0 => Some(Self::Available),
            7 => Some(Self::Due),
            2 => Some(Self::Acknowledged),
            3 => Some(Self::Archiving),
            4 => Some(Self::Archived),
            _ => None,
        }
    }

    /// Whether nothing is left to do for the record.
    pub fn is_over(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }

    /// Whether the record will be delivered (again).
    pub fn is_deliverable(self) -> bool {
        matches!(self, Self::Available | Self::Due)
    }

    /// Its number on the wire and in the log.
    pub fn number(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Due => 7,
            Self::Acknowledged => 2,
            Self::Archiving => 3,
            Self::Archived => 4,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    pub state: DeliveryState,
    pub delivery_count: i16,
    /// A time by which their last delivery had failed, if it is known. It is not stored, and a
    /// write ignores it.
    pub failed_at: Option<Timestamp>,
}

impl StateBatch {
    pub(super) fn available(span: Range<Offset>, delivery_count: i16) -> Self {
        let (first, last) = (span.start, span.end.plus(-1));
        Self { first, last, state: DeliveryState::Available, delivery_count, failed_at: None }
    }

    pub fn span(&self) -> Range<Offset> {
        self.first..self.last.plus(1)
    }

    /// Whether its records were delivered, and will be again after a backoff.
    pub fn has_failed(&self) -> bool {
        self.state == DeliveryState::Available && self.delivery_count > 0
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// The epoch of the group when the state was created or reset. Fences older groups.
    pub state_epoch: i32,
    /// The epoch of the last leader that read or wrote the state. Fences older leaders.
    pub leader_epoch: LeaderEpoch,
    /// The first offset whose delivery is not complete; none if no leader has decided yet where
    /// the group starts.
    pub start: Option<Offset>,
    /// Whether a leader has stored `start`, which proves that the log had reached it in
    /// `leader_epoch`. A reset can name any offset. Of the responses, only a summary has it.
    pub is_start_reached: bool,
    /// The number of records at or after `start` whose delivery is complete; none if unknown.
    pub delivery_complete_count: Option<i32>,
    /// The state of the offsets from `start` on, sorted and non-overlapping. Offsets between the
    /// batches have not been delivered.
    pub batches: Vec<StateBatch>,
    /// The records in their retry backoff. Only a summary has them, in place of the batches.
    pub retries: Option<WaitingRecords>,
    /// Only a reading for a mirror or a backup has them, in place of the batches.
    pub finished: Option<FinishedRanges>,
    /// The packed ranges of the deleted jobs that the start has passed unfinished, while an undo
    /// can bring them back. Only a reading with `finished` has them.
    pub dropped: Bytes,
    /// At most one of each kind. A reset keeps them. Of the responses, only a summary has them.
    pub losses: Vec<ShareLoss>,
}

impl ShareState {
    /// The placeholder for a share partition without a state.
    pub(super) const ABSENT: Self = Self {
        state_epoch: 0,
        leader_epoch: LeaderEpoch(0),
        start: None,
        is_start_reached: false,
        delivery_complete_count: None,
        batches: Vec::new(),
        retries: None,
        finished: None,
        dropped: Bytes::new(),
        losses: Vec::new(),
    };

    /// Returns a change that adds these batches, and leaves all else as it is.
    pub fn change_of(&self, batches: Vec<StateBatch>) -> ShareStateChange {
        ShareStateChange {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start: None,
            delivery_complete_count: self.delivery_complete_count,
            batches,
            losses: Vec::new(),
            removals: None,
        }
    }

    pub fn summary(&self) -> ShareStateSummary {
        ShareStateSummary {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start: self.start,
            is_start_reached: self.is_start_reached,
            delivery_complete_count: self.delivery_complete_count,
            retries: self.retries,
            last_loss_at: self.losses.iter().map(|it| it.at).max().unwrap_or(Timestamp::NONE),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareStateSummary {
    /// As in [`ShareState`].
    pub state_epoch: i32,
    /// As in [`ShareState`].
    pub leader_epoch: LeaderEpoch,
    /// As in [`ShareState`]; none also if there is no state.
    pub start: Option<Offset>,
    /// As in [`ShareState`].
    pub is_start_reached: bool,
    /// As in [`ShareState`].
    pub delivery_complete_count: Option<i32>,
    /// As in [`ShareState`].
    pub retries: Option<WaitingRecords>,
    pub last_loss_at: Timestamp,
}

impl ShareStateSummary {
    /// Whether the group has a state in the partition, even one without a start offset.
    pub fn is_stored(&self) -> bool {
        self.start.is_some() || self.state_epoch > 0
    }

    /// Whether the leader of this epoch and log should load the state without waiting for a member:
    /// to count deleted records, to look for lost ones, or to record that a seek is within the log.
    pub fn needs_load(
        &self,
        epoch: LeaderEpoch,
        log: Range<Offset>,
        image: &MetadataImage,
    ) -> bool {
        match self.start {
            None => false,
            Some(start) if start < log.start => true,
            Some(_) if self.is_start_reached => self.leader_epoch < epoch,
            Some(start) => is_recordable_start(start, log.end, image),
        }
    }
}

/// Whether a leader whose log has this end can record that it has reached a start offset.
pub fn is_recordable_start(start: Offset, log_end: Offset, image: &MetadataImage) -> bool {
    Offset::ZERO < start && start <= log_end && !image.admits_kafka()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateChange {
    /// As in the state that the leader has read.
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// The first offset whose delivery is not complete; none leaves it as it is.
    pub start: Option<Offset>,
    /// As in [`ShareState`].
    pub delivery_complete_count: Option<i32>,
    /// The changed offsets with their new state: sorted, not overlapping.
    pub batches: Vec<StateBatch>,
    /// Each replaces the stored one of its kind.
    pub losses: Vec<ShareLoss>,
    /// From the leader or the link, if the topic's removals can be undone. It is not stored.
    pub removals: Option<RemovalWindow>,
}

/// What a partition has removed, and for how long that can be undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalWindow {
    pub log_start: Offset,
    pub undo_ms: i64,
}

impl RemovalWindow {
    /// Returns `None` unless the topic's removals can be undone.
    pub fn new(undo: RemovalUndo, log_start: Offset) -> Option<Self> {
        let RemovalUndo::Kept(undo_ms) = undo else { return None };
        Some(Self { log_start, undo_ms })
    }
}
