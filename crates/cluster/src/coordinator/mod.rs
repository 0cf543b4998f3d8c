//! The interface between a coordinator's state machine and its driver, the same for groups and
//! transactions.
//!
//! A coordinator owns one partition of its topic. Records in that partition hold the state that
//! must survive a restart; pending requests and session deadlines are only in memory. On start the
//! coordinator replays the whole partition. Later the driver appends the records that the machine
//! returns and replays them too, so state changes in one place only.
//!
//! The driver executes [`CoordinatorOutput`]s in order and sends a response once every earlier
//! append is committed. If an append with [`OnFailure::Rebuild`] fails, the machine is dropped and
//! rebuilt from the log, and pending requests get a retriable error.

mod growth;
pub mod placement;
pub mod record;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp};

pub use self::growth::{Growth, GrowthGate, Unlimited};
pub use self::placement::partition_for;
use crate::client_state::ClientState;
use crate::metadata::image::MetadataImage;
use crate::time::{ClockReading, MonotonicTime};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestTicket(pub u64);

/// A record of a coordinator's topic, encoded: type and key, version and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorRecord {
    pub key: Bytes,
    /// The value; none is a tombstone, which deletes the key.
    pub value: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AtomicAppend {
    pub records: Vec<CoordinatorRecord>,
    /// The producer in whose transaction they are written, if any.
    pub transaction: Option<ProducerIdentity>,
    pub on_failure: OnFailure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerIdentity {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// What happens to a machine whose records could not be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    /// The machine has not changed: requests that wait for the append get the error.
    Reject,
    /// The machine has changed already, so it is dropped and rebuilt from the log.
    Rebuild,
}

/// An action for the driver. Actions are executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoordinatorOutput<A, E> {
    /// Append the records, then replay them.
    Append(AtomicAppend),
    /// Send the response once every earlier append is committed.
    Reply(RequestTicket, A),
    /// Execute an effect of this kind of coordinator once every earlier append is committed, and
    /// not at all if one fails. The result comes back as a request.
    Effect(E),
}

pub type CoordinatorOutputs<M> =
    Vec<CoordinatorOutput<<M as CoordinatorMachine>::Reply, <M as CoordinatorMachine>::Effect>>;

#[derive(Clone, Copy, Debug)]
pub struct ReplayedRecord<'a> {
    pub offset: Offset,
    /// The producer in whose transaction it was written, if any.
    pub transaction: Option<ProducerIdentity>,
    pub key: &'a [u8],
    /// The value; none is a tombstone.
    pub value: Option<&'a [u8]>,
}

/// Returns whether a record with this key belongs to this partition. Keys of an unknown type always
/// do.
pub fn belongs<M: CoordinatorMachine>(key: &[u8], index: PartitionIndex, count: usize) -> bool {
    M::owner(key).is_none_or(|owner| partition_for(&owner, count) == index)
}

pub trait CoordinatorMachine: Sized + Send + 'static {
    type Request: Send + 'static;
    type Reply: Send + 'static;
    /// An action other than an append or a response.
    type Effect: Send + 'static;

    /// The kinds of state that it holds.
    const STATES: &'static [ClientState] = &[];

    /// Returns the heap bytes of one of [`Self::STATES`]. The driver calls it after every step, so
    /// it does not walk the state.
    fn held_bytes(&self, _state: ClientState) -> usize {
        0
    }

    /// Returns the name whose hash selects the partition for a record with this key: by default a
    /// group id or transactional id. Returns `None` for an unknown key type.
    fn owner(key: &[u8]) -> Option<Cow<'_, str>> {
        record::owner(key).map(Cow::Borrowed)
    }

    /// Passes in the current metadata image, before any other call except `replay`.
    fn on_metadata_update(&mut self, _metadata: &Arc<MetadataImage>) {}

    /// Passes in the time that has certainly been reached, or 0, before a tick and before
    /// `on_loaded`. Whatever the wall clock shows, they delete nothing that expires later.
    fn limit_expiry(&mut self, _limit: Timestamp) {}

    /// Whether handling this request, or a tick if there is none, may take many milliseconds. A
    /// driver then moves its other work to another thread.
    fn may_take_long(&self, _now: ClockReading, _request: Option<&Self::Request>) -> bool {
        false
    }

    /// Returns the end offset of the records that an immediate response to this request rests on,
    /// if it is not all of them. Unless the request appends, its response waits only for those.
    fn relied_end(&self, _request: &Self::Request) -> Option<Offset> {
        None
    }

    /// Handles a request. The response may be produced by a later request or tick.
    fn handle(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: Self::Request,
        outputs: &mut CoordinatorOutputs<Self>,
    );

    /// Like `handle`, but rejects the growth that `gate` does not admit.
    fn handle_within(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: Self::Request,
        _gate: &dyn GrowthGate,
        outputs: &mut CoordinatorOutputs<Self>,
    ) {
        self.handle(now, ticket, request, outputs);
    }

    fn tick(&mut self, now: ClockReading, outputs: &mut CoordinatorOutputs<Self>);

    /// When the next tick is due, if any.
    fn deadline(&self) -> Option<MonotonicTime>;

    /// Applies a record. Records that cannot be read, such as those of a later version, are
    /// skipped.
    fn replay(&mut self, record: ReplayedRecord<'_>);

    /// Like `replay`, for a machine that needs to know when the record was appended.
    fn replay_with_timestamp(&mut self, record: ReplayedRecord<'_>, _timestamp: Timestamp) {
        self.replay(record);
    }

    /// Applies the marker that commits or aborts a producer's transaction in this partition.
    fn replay_marker(&mut self, producer: ProducerIdentity, is_commit: bool);

    /// Notes that no replica has the records at `offset`. Called just before [`Self::on_loaded`].
    fn replay_loss(&mut self, _offset: Offset) {}

    /// Called after the whole partition has been replayed.
    fn on_loaded(&mut self, now: ClockReading, outputs: &mut CoordinatorOutputs<Self>);

    fn check_invariants(&self);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Groups must keep their offsets when Milena takes over a Kafka log directory. The expected
    /// partitions are those of Kafka 4.3.1.
    #[test]
    fn keys_are_where_kafka_keeps_them() {
        for (key, partition) in [
            ("", 0),
            ("my-group", 12),
            ("console-consumer-1", 24),
            ("payments", 13),
            ("billing", 9),
            ("ü€😀", 35),
        ] {
            assert_eq!(partition_for(key, 50), PartitionIndex(partition), "{key}");
        }
    }
}
