//! The follower's side of an incremental fetch session (KIP-227): a request names only the
//! partitions that changed.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::api::fetch::{
    FetchForgottenTopic, FetchPartition, FetchRequest, FetchResponse, FetchTopic,
};
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::super::role::ReplicaFetch;

/// A fetch session with a leader, and the partitions requested in it.
#[derive(Debug, Default)]
pub(super) struct FetchSessionHandler {
    id: i32,
    /// The epoch of the next request; 0 starts a session.
    epoch: i32,
    said: BTreeMap<TopicIdPartition, ReplicaFetch>,
}

impl FetchSessionHandler {
    /// Fills in the session's next request for these partitions. Only those in `changed` may differ
    /// from the previous request.
    pub(super) fn ask(
        &mut self,
        asks: &BTreeMap<TopicIdPartition, ReplicaFetch>,
        changed: &BTreeSet<TopicIdPartition>,
        max_bytes: i32,
        request: &mut FetchRequest,
    ) {
        request.session_id = self.id;
        request.session_epoch = self.epoch;
        if self.is_new() {
            self.said.clone_from(asks);
            asks.iter().for_each(|(key, fetch)| say(&mut request.topics, *key, fetch, max_bytes));
            return;
        }
        for key in changed {
            if let Some(fetch) = asks.get(key) {
                if self.said.insert(*key, *fetch) != Some(*fetch) {
                    say(&mut request.topics, *key, fetch, max_bytes);
                }
            } else if self.said.remove(key).is_some() {
                forget(&mut request.forgotten_topics_data, key.topic_id, key.partition);
            }
        }
    }

    /// Whether the next request starts a session.
    pub(super) fn is_new(&self) -> bool {
        self.epoch == 0
    }

    /// Returns what was last requested for a partition in this session.
    pub(super) fn requested(&self, key: &TopicIdPartition) -> Option<&ReplicaFetch> {
        self.said.get(key)
    }

    /// Handles the leader's response. Returns whether the session continues.
    pub(super) fn on_response(&mut self, response: &FetchResponse) -> bool {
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

    /// Resets the session, since the leader may have evicted it.
    pub(super) fn end(&mut self) {
        *self = Self::default();
    }
}

fn say(
    topics: &mut Vec<FetchTopic>,
    TopicIdPartition { topic_id, partition: index }: TopicIdPartition,
    ask: &ReplicaFetch,
    max_bytes: i32,
) {
    let partition = FetchPartition {
        partition: index,
        current_leader_epoch: ask.leadership.epoch,
        fetch_offset: ask.fetch_offset,
        last_fetched_epoch: ask.last_epoch,
        log_start_offset: ask.log_start_offset,
        partition_max_bytes: max_bytes,
        high_watermark: ask.high_watermark,
        ..Default::default()
    };
    match topics.last_mut() {
        Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
        _ => {
            topics.push(FetchTopic { topic_id, partitions: vec![partition], ..Default::default() })
        }
    }
}

fn forget(topics: &mut Vec<FetchForgottenTopic>, topic_id: Uuid, index: PartitionIndex) {
    match topics.last_mut() {
        Some(last) if last.topic_id == topic_id => last.partitions.push(index),
        _ => topics.push(FetchForgottenTopic {
            topic_id,
            partitions: vec![index],
            ..Default::default()
        }),
    }
}

#[cfg(test)]
mod tests {
    use milena_cluster::replica::follower::LeaderAndEpoch;
    use milena_protocol::error_code::ErrorCode;
    use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

    use super::*;

    fn asks(offsets: &[(i32, i64)]) -> BTreeMap<TopicIdPartition, ReplicaFetch> {
        let ask = |offset| ReplicaFetch {
            leadership: LeaderAndEpoch { leader: NodeId(1), epoch: LeaderEpoch(0) },
            fetch_offset: Offset(offset),
            last_epoch: LeaderEpoch(0),
            log_start_offset: Offset(0),
            high_watermark: Offset(0),
        };
        let key = |index| TopicIdPartition::new(Uuid::from_u128(7), PartitionIndex(index));
        offsets.iter().map(|(index, offset)| (key(*index), ask(*offset))).collect()
    }

    fn next(
        session: &mut FetchSessionHandler,
        offsets: &[(i32, i64)],
    ) -> (i32, Vec<i32>, Vec<i32>) {
        let mut request = FetchRequest::default();
        let changed = asks(&[(0, 0), (1, 0)]).into_keys().collect();
        session.ask(&asks(offsets), &changed, 100, &mut request);
        let said = request.topics.iter().flat_map(|topic| &topic.partitions);
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions);
        (
            request.session_epoch,
            said.map(|partition| partition.partition.0).collect(),
            forgotten.map(|index| index.0).collect(),
        )
    }

    /// A request lists exactly the partitions that have changed.
    #[test]
    fn a_request_says_what_is_new() {
        let mut session = FetchSessionHandler::default();
        assert_eq!(next(&mut session, &[(0, 5), (1, 5)]), (0, vec![0, 1], vec![]));
        let response = FetchResponse { session_id: 9, ..Default::default() };
        assert!(session.on_response(&response));
        assert_eq!(next(&mut session, &[(0, 5), (1, 8)]), (1, vec![1], vec![]));
        assert!(session.on_response(&response));
        assert_eq!(next(&mut session, &[(1, 8)]), (2, vec![], vec![0]));
        let unknown = ErrorCode::FETCH_SESSION_ID_NOT_FOUND;
        assert!(!session.on_response(&FetchResponse { error_code: unknown, ..Default::default() }));
        assert_eq!(next(&mut session, &[(1, 8)]), (0, vec![1], vec![]));
    }

    /// If the leader does not open a session, every request is a full one.
    #[test]
    fn without_a_session_everything_is_said() {
        let mut session = FetchSessionHandler::default();
        for _ in 0..2 {
            assert_eq!(next(&mut session, &[(0, 5)]), (0, vec![0], vec![]));
            assert!(session.on_response(&FetchResponse::default()));
        }
    }
}
