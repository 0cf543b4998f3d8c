//! Authorizes a fetch's topics and finds its partitions, which the session then keeps.

use milena_cluster::metadata::image::LETTER_NOTES_TOPIC;
use milena_runtime::system::blocking::run_in_place_if;

use super::*;
use crate::request_steps::letter_notes;
use crate::request_steps::resolve::{self, TopicKey};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// The result of the last lookup of a topic, for a run of its partitions.
type LastTopic = Option<(Arc<FetchTopicKey>, Result<Uuid, ErrorCode>)>;

impl FetchOperation<'_> {
    /// Looks up the active partitions that the session lacks, or that may have been replaced.
    pub(super) fn resolve_active(&self, session: &mut FetchSession) {
        let needs_leader = self.needs_leader();
        // The replica of a deleted topic is fenced if its disk holds up its retirement.
        let is_current = |it: &Partition| {
            it.is_leading() || !(needs_leader || it.is_retired() || it.is_fenced())
        };
        let mut last = None;
        for position in 0..session.active().len() {
            let id = session.active()[position];
            let slot = session.slot(id);
            if !slot.partition.as_deref().is_ok_and(is_current) {
                let partition = self.find_partition(slot, &mut last);
                session.set_partition(id, partition);
            }
        }
    }

    #[inline(never)]
    fn find_partition(
        &self,
        slot: &FetchSlot,
        last: &mut LastTopic,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let topic_id = match last {
            Some((topic, found)) if Arc::ptr_eq(topic, &slot.topic) => *found,
            _ => last.insert((Arc::clone(&slot.topic), self.find_topic(&slot.topic))).1,
        }?;
        match self.needs_leader() {
            true => self.broker.replicas.leading(&topic_id, slot.index),
            false => self.broker.replicas.hosting(&topic_id, slot.index),
        }
    }

    /// The topic's id, if the fetcher may read it. Nodes may read all.
    fn find_topic(&self, key: &FetchTopicKey) -> Result<Uuid, ErrorCode> {
        let topic = match key {
            FetchTopicKey::Name(name) => TopicKey::Name(name),
            FetchTopicKey::Id(id) => TopicKey::Id(*id),
        };
        let found = match self.fetcher {
            _ if self.access.is_impostor => Err(DENIED),
            FetcherKind::Tool if self.is_node() => resolve::existing_topic(self.broker, topic),
            FetcherKind::Consumer | FetcherKind::Tool => {
                resolve::topic(self.broker, self.context, self.needed_operation(topic), topic)
            }
            FetcherKind::Follower(..) => resolve::existing_topic(self.broker, topic),
        };
        found.map(|topic| topic.id)
    }

    /// An owner may fetch its own notes about dead letters without Read on those of all teams.
    fn needed_operation(&self, topic: TopicKey<'_>) -> AclOperation {
        let is_notes = match topic {
            TopicKey::Name(name) => name == LETTER_NOTES_TOPIC,
            TopicKey::Id(id) => {
                let image = self.broker.metadata.image();
                image.topic_by_id(id).is_some_and(|it| it.name() == LETTER_NOTES_TOPIC)
            }
        };
        let (authorizer, requester) =
            (&self.broker.security.authorizer, &self.context.peer.requester);
        match is_notes && !authorizer.ownership(requester).is_empty() {
            true => AclOperation::Describe,
            false => AclOperation::Read,
        }
    }

    /// Removes the notes of other teams for a client without Read on all notes, and returns whether
    /// the records are now a copy. A copy counts in `copied_bytes`, and no longer as a view.
    #[cold]
    pub(super) fn withhold_foreign_notes(
        &self,
        found: &mut PartitionReadResult,
        accounting: &mut ResponseAccounting,
        copied_bytes: &mut usize,
    ) -> bool {
        let (broker, context) = (self.broker, self.context);
        let (authorizer, notes) =
            (&broker.security.authorizer, AclResource::Topic(LETTER_NOTES_TOPIC));
        if found.records.is_empty()
            || authorizer.sees(&context.peer.requester, AclOperation::Read, notes)
            || self.is_node()
        {
            return false;
        }
        let view = found.remote.is_none().then_some(found.records.len());
        accounting.mapped_bytes -=
            ResponseAccounting::of_views(view.into_iter(), false).mapped_bytes;
        let copy = || letter_notes::visible(broker, context, &found.records, *copied_bytes);
        match run_in_place_if(true, copy) {
            Ok(records) => found.records = records,
            Err(code) => *found = PartitionReadResult::fault(self.downgraded(code)),
        }
        *copied_bytes += found.records.len();
        true
    }

    /// Drops the records of topics whose ACLs were revoked while the fetch waited.
    #[cold]
    pub(super) fn withhold_denied(&self, session: &FetchSession, results: &mut ReadResults) {
        let is_impostor = is_impostor(self.broker, self.context, self.fetcher);
        for (id, result) in results {
            let FetchSlot { partition, topic, .. } = session.slot(*id);
            if partition.is_ok() && (is_impostor || self.find_topic(topic) == Err(DENIED)) {
                *result = PartitionReadResult::fault(DENIED);
            }
        }
    }
}
