//! A member's share session with one leader: the partitions that it consumes there, and the epoch
//! of the next request.
//!
//! Fetches and acknowledgements share the epoch sequence, so only one request is in flight at a
//! time.

use std::collections::{BTreeMap, BTreeSet};

use milena_base::backoff::Backoff;
use milena_protocol::api::share_acknowledge::ShareAcknowledgeRequest;
use milena_protocol::api::share_fetch::{
    ShareFetchAcknowledgementBatch, ShareFetchForgottenTopic, ShareFetchPartition,
    ShareFetchRequest, ShareFetchTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use tokio::time::Instant;

use super::acknowledgements::Acknowledgements;
use super::options::ShareOptions;

/// The session epoch that closes a session.
const END: i32 = -1;

/// The session with one leader.
#[derive(Debug)]
pub(super) struct LeaderSession {
    /// The epoch of the next request; 0 opens a session.
    epoch: i32,
    /// The partitions in the session.
    known: BTreeSet<TopicIdPartition>,
    /// Acknowledgements that are not sent yet.
    pub noted: Acknowledgements,
    /// Whether a request is in flight.
    pub is_busy: bool,
    /// Whether the request in flight has acknowledgements.
    pub carries: bool,
    /// Whether acknowledgements were lost with a session. Their records are delivered again.
    pub has_lost: bool,
    /// Whether the leader had nothing to deliver in its last response.
    pub is_drained: bool,
    /// The earliest time of the next fetch, after an error.
    pub not_before: Instant,
    pub backoff: Backoff,
    /// The part of the member's record limit that the fetch in flight may use.
    pub reserved: usize,
    /// The member's number for the last fetch that could acquire records.
    pub turn: u64,
}

/// The group id and member id that identify a member in requests.
#[derive(Clone, Debug)]
pub(super) struct ShareMemberId {
    pub group: Text,
    pub member: Text,
}

impl LeaderSession {
    pub(super) fn new() -> Self {
        Self {
            epoch: 0,
            known: BTreeSet::new(),
            noted: Acknowledgements::default(),
            is_busy: false,
            carries: false,
            has_lost: false,
            is_drained: false,
            not_before: Instant::now(),
            backoff: Backoff::default(),
            reserved: 0,
            turn: 0,
        }
    }

    /// Returns whether the leader holds, or may hold, locks for this member.
    pub(super) fn is_open(&self) -> bool {
        self.epoch != 0
    }

    /// Returns whether the leader no longer serves anything that the member consumes.
    pub(super) fn is_obsolete(&self) -> bool {
        !self.is_busy && self.known.is_empty() && self.noted.is_empty()
    }

    /// Returns whether it only remains for records that the member acquired before a rebalance.
    pub(super) fn is_retired(&self) -> bool {
        self.is_open() && self.is_obsolete()
    }

    /// Builds the next fetch for these partitions, with all pending acknowledgements. If it gets no
    /// response, they are lost and the records are delivered again.
    pub(super) fn fetch(
        &mut self,
        who: &ShareMemberId,
        wanted: &BTreeSet<TopicIdPartition>,
        options: &ShareOptions,
    ) -> ShareFetchRequest {
        let noted = std::mem::take(&mut self.noted);
        self.carries = !noted.is_empty();
        self.has_lost |= self.carries && !self.is_open();
        let mut listed: BTreeMap<TopicIdPartition, Vec<ShareFetchAcknowledgementBatch>> =
            wanted.difference(&self.known).map(|partition| (*partition, Vec::new())).collect();
        // What was acquired before the session was opened is not locked any more.
        let acknowledged = noted.ranges().filter(|_| self.is_open());
        for (partition, ranges) in acknowledged {
            listed.insert(partition, ranges.into_iter().map(Into::into).collect());
        }
        // The leader adds every listed partition to the session, so an unwanted one is forgotten.
        self.known.extend(listed.keys());
        let mut topics: Vec<ShareFetchTopic> = Vec::new();
        for (TopicIdPartition { topic_id, partition: partition_index }, acknowledgement_batches) in
            listed
        {
            let partition = ShareFetchPartition {
                partition_index,
                acknowledgement_batches,
                ..Default::default()
            };
            match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(ShareFetchTopic { topic_id, partitions: vec![partition] }),
            }
        }
        let mut forgotten: BTreeMap<Uuid, Vec<PartitionIndex>> = BTreeMap::new();
        for TopicIdPartition { topic_id: topic, partition: index } in self.known.difference(wanted)
        {
            forgotten.entry(*topic).or_default().push(*index);
        }
        let forgotten = forgotten
            .into_iter()
            .map(|(topic_id, partitions)| ShareFetchForgottenTopic { topic_id, partitions });
        let max_records = i32::try_from(options.max_poll_records.max(1)).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            group_id: Some(who.group.clone()),
            member_id: Some(who.member.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: i32::try_from(options.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: options.min_bytes,
            max_bytes: options.max_bytes,
            max_records,
            batch_size: max_records,
            topics,
            forgotten_topics_data: forgotten.collect(),
            ..Default::default()
        };
        self.known.clone_from(wanted);
        self.advance();
        request
    }

    /// Builds a request with only acknowledgements. The last request of a session releases all
    /// unacknowledged records.
    pub(super) fn acknowledge(
        &mut self,
        who: &ShareMemberId,
        is_last: bool,
    ) -> ShareAcknowledgeRequest {
        let noted = std::mem::take(&mut self.noted);
        self.carries = !noted.is_empty();
        let request = ShareAcknowledgeRequest {
            group_id: Some(who.group.clone()),
            member_id: Some(who.member.clone()),
            share_session_epoch: if is_last { END } else { self.epoch },
            is_renew_ack: noted.has_renewal(),
            topics: noted.to_topics(),
        };
        self.advance();
        request
    }

    /// Records that the request in flight got its response.
    pub(super) fn settle(&mut self) {
        self.carries = false;
    }

    /// Forgets the session, which the leader does not know any more. It is opened again with the
    /// next fetch.
    pub(super) fn reset(&mut self) {
        self.has_lost |= self.carries || !self.noted.is_empty();
        self.carries = false;
        self.epoch = 0;
        self.known.clear();
        self.noted = Acknowledgements::default();
    }

    fn advance(&mut self) {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Offset;

    use super::*;

    fn partition(topic: u128, index: i32) -> TopicIdPartition {
        TopicIdPartition::new(Uuid::from_u128(topic), PartitionIndex(index))
    }

    #[test]
    fn requests_are_valid_for_the_session_and_carry_new_acknowledgements() {
        let who = ShareMemberId { group: "g".into(), member: "m".into() };
        let options = ShareOptions::new("g");
        let mut session = LeaderSession::new();
        let both = BTreeSet::from([partition(1, 0), partition(1, 1)]);
        // Acknowledgements cannot open a session.
        session.noted.note(partition(1, 0), Offset(1), 1);
        let first = session.fetch(&who, &both, &options);
        assert_eq!((first.share_session_epoch, first.topics[0].partitions.len()), (0, 2));
        let batches = first.topics[0].partitions.iter().map(|it| it.acknowledgement_batches.len());
        assert_eq!(batches.sum::<usize>(), 0);
        session.noted.note(partition(1, 1), Offset(4), 1);
        let one = BTreeSet::from([partition(1, 0)]);
        let second = session.fetch(&who, &one, &options);
        assert_eq!(second.share_session_epoch, 1);
        assert_eq!(second.topics[0].partitions[0].partition_index, PartitionIndex(1));
        assert_eq!(second.forgotten_topics_data[0].partitions, [PartitionIndex(1)]);
        assert!(session.fetch(&who, &one, &options).topics.is_empty());
        session.noted.note(partition(1, 1), Offset(5), 1);
        let late = session.fetch(&who, &one, &options);
        assert_eq!(late.forgotten_topics_data.len(), 1, "the leader adds what a fetch lists");
        session.noted.note(partition(1, 0), Offset(9), 2);
        assert_eq!(session.acknowledge(&who, false).share_session_epoch, 4);
        assert_eq!(session.acknowledge(&who, true).share_session_epoch, -1);
        session.reset();
        assert_eq!(session.fetch(&who, &one, &options).share_session_epoch, 0);
    }

    /// The application must not assume that a record is done when another member will get it again.
    #[test]
    fn acknowledgements_that_end_with_a_session_are_noticed() {
        let who = ShareMemberId { group: "g".into(), member: "m".into() };
        let options = ShareOptions::new("g");
        let all = BTreeSet::from([partition(1, 0)]);
        let mut session = LeaderSession::new();
        session.fetch(&who, &all, &options);
        session.settle();
        session.reset();
        assert!(!session.has_lost, "nothing was acknowledged");
        // Not sent yet.
        session.fetch(&who, &all, &options);
        session.settle();
        session.noted.note(partition(1, 0), Offset(1), 1);
        session.reset();
        assert!(std::mem::take(&mut session.has_lost));
        // Sent with a fetch that got no response.
        session.fetch(&who, &all, &options);
        session.settle();
        session.noted.note(partition(1, 0), Offset(2), 1);
        session.fetch(&who, &all, &options);
        session.reset();
        assert!(std::mem::take(&mut session.has_lost));
        // Meant for a session that is over.
        session.noted.note(partition(1, 0), Offset(3), 1);
        session.fetch(&who, &all, &options);
        assert!(session.has_lost);
    }
}
