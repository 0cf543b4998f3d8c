//! The client's side of an incremental fetch session (KIP-227), for followers and mirrors: a
//! request names only the partitions that changed.

use milena_cluster::replica::comparison::EpochStart;
use milena_protocol::api::fetch::{
    FetchEpochStart, FetchForgottenTopic, FetchPartition, FetchReplicaLog, FetchRequest,
    FetchResponse, FetchTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

use super::super::partition::Partition;
use super::super::planted::DurabilityBug;
use super::super::role::ReplicaFetch;
use super::plan::FetchPlan;

/// A fetch session with a leader.
#[derive(Debug, Default)]
pub struct FetchSessionHandler {
    id: i32,
    /// The epoch of the next request; 0 starts a session.
    epoch: i32,
}

impl FetchSessionHandler {
    /// The session id and the epoch of the next request.
    pub fn id_and_epoch(&self) -> (i32, i32) {
        (self.id, self.epoch)
    }

    /// Fills in a follower's request.
    pub(super) fn fill(&self, plan: &mut FetchPlan, max_bytes: i32, request: &mut FetchRequest) {
        (request.session_id, request.session_epoch) = self.id_and_epoch();
        let FetchRequest { topics, forgotten_topics_data: removed, .. } = request;
        // Only the first topic reserves space, or many topics would take quadratic memory.
        let mut capacity = plan.unsent_count();
        plan.send(self.is_new(), |key, fetch| match fetch {
            Some((hosted, fetch)) => {
                let wanted = describe(key.partition, hosted, fetch, max_bytes);
                add_partition(topics, key.topic_id, wanted, &mut capacity);
            }
            None => forget_partition(removed, &Text::default(), key.topic_id, key.partition),
        });
    }

    /// Whether the next request starts a session.
    pub fn is_new(&self) -> bool {
        self.epoch == 0
    }

    /// Handles the leader's response. Returns whether the session continues.
    pub fn on_response(&mut self, response: &FetchResponse) -> bool {
        if !response.error_code.is_none() {
            self.end();
            return false;
        }
        self.id = response.session_id;
        self.epoch = match (self.id, self.epoch) {
            (0, _) => 0,
            (_, i32::MAX) => 1,
            (_, epoch) => epoch + 1,
        };
        true
    }

    /// Forgets the session, since the leader may have evicted it.
    pub(super) fn end(&mut self) {
        *self = Self::default();
    }

    /// Makes the next request close this session and start another.
    pub fn replace(&mut self) {
        self.epoch = 0;
    }
}

/// Makes a request remove a partition from its session. Versions with topic ids ignore the name.
pub fn forget_partition(
    topics: &mut Vec<FetchForgottenTopic>,
    name: &Text,
    topic_id: Uuid,
    index: PartitionIndex,
) {
    match topics.last_mut().filter(|last| last.topic_id == topic_id && last.topic == *name) {
        Some(last) => last.partitions.push(index),
        None => topics.push(FetchForgottenTopic {
            topic: name.clone(),
            topic_id,
            partitions: vec![index],
        }),
    }
}

/// Returns the request that interrupts a fetch. It has no session and wants no records, but reports
/// the offsets that were synced meanwhile, a round trip before the next fetch can.
pub(super) fn interruption(in_flight: &FetchRequest, plan: &FetchPlan) -> FetchRequest {
    let mut topics = Vec::new();
    for (hosted, fetch) in plan.unsent_fetches() {
        let key = hosted.key();
        add_partition(&mut topics, key.topic_id, describe(key.partition, hosted, fetch, 0), &mut 0);
    }
    FetchRequest {
        replica_id: in_flight.replica_id,
        replica_state: in_flight.replica_state.clone(),
        max_bytes: 0,
        session_epoch: -1,
        topics,
        ..Default::default()
    }
}

/// A new topic takes all of `capacity`.
#[inline]
fn add_partition(
    topics: &mut Vec<FetchTopic>,
    topic_id: Uuid,
    partition: FetchPartition,
    capacity: &mut usize,
) {
    if topics.last().is_none_or(|last| last.topic_id != topic_id) {
        let partitions = Vec::with_capacity(std::mem::take(capacity));
        topics.push(FetchTopic { topic_id, partitions, ..Default::default() });
    }
    topics.last_mut().expect("it has been added").partitions.push(partition);
}

#[inline]
fn describe(
    index: PartitionIndex,
    hosted: &Partition,
    ask: &ReplicaFetch,
    max_bytes: i32,
) -> FetchPartition {
    let ReplicaFetch { followed_epoch, reserved_end, .. } = *ask;
    // A full directory still takes markers and internal records, so only a failed attempt counts.
    let is_full = ask.retries > 0
        && hosted.reader().is_directory_full()
        && !DurabilityBug::FullFollowerStaysInIsr.is_planted();
    let mut replica_log =
        FetchReplicaLog { followed_epoch, epochs: Vec::new(), reserved_end, is_full };
    // A leader compares the logs before it accepts any.
    if ask.followed_epoch != ask.leadership.epoch {
        let start =
            |it: EpochStart| FetchEpochStart { epoch: it.epoch, start_offset: it.start_offset };
        replica_log.epochs = hosted.completeness().last_epochs().into_iter().map(start).collect();
    }
    FetchPartition {
        partition: index,
        current_leader_epoch: ask.leadership.epoch,
        fetch_offset: ask.fetch_offset,
        last_fetched_epoch: ask.last_epoch,
        log_start_offset: ask.log_start_offset,
        partition_max_bytes: max_bytes,
        high_watermark: ask.high_watermark,
        replica_log,
        replica_directory_id: Uuid::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::error_code::ErrorCode;

    use super::*;

    #[test]
    fn a_session_continues_until_the_leader_rejects_it() {
        let mut session = FetchSessionHandler::default();
        for expected in [(0, 0), (9, 1), (9, 2)] {
            assert_eq!(session.id_and_epoch(), expected);
            assert!(session.on_response(&FetchResponse { session_id: 9, ..Default::default() }));
        }
        let unknown = ErrorCode::FETCH_SESSION_ID_NOT_FOUND;
        assert!(!session.on_response(&FetchResponse { error_code: unknown, ..Default::default() }));
        assert_eq!(session.id_and_epoch(), (0, 0));
    }

    /// Abandoned sessions would fill the leader's cache.
    #[test]
    fn a_new_session_closes_the_one_that_it_replaces() {
        let mut session = FetchSessionHandler::default();
        session.on_response(&FetchResponse { session_id: 9, ..Default::default() });
        session.replace();
        assert_eq!(session.id_and_epoch(), (9, 0));
    }

    #[test]
    fn without_a_session_every_request_is_a_full_one() {
        let mut session = FetchSessionHandler::default();
        assert!(session.on_response(&FetchResponse::default()));
        assert!(session.is_new());
    }
}
