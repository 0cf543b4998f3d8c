//! Fails the requests of share sessions.
//!
//! A client counts a failed request in its session's epoch, so the remainder is served even if it
//! has no partition. The exception is an error that says that there is no such session.

use milena_protocol::api::share_acknowledge::ShareAcknowledgeRequest;
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::codec::{Records, Text};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::partition::TopicIdPartition;
use milena_reports::dev::node_channel::RequestSummary;
use milena_runtime::request::RequestContext;

use super::failable::{
    FailableRequest, InjectedError, ListsPartitions, Remainder, Response, Served, TopicKey,
    decode_response, encode, entry, lists_partitions,
};
use crate::broker::Broker;

/// The errors of a whole request, after which a client opens a new session.
const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::SHARE_SESSION_NOT_FOUND,
    ErrorCode::INVALID_SHARE_SESSION_EPOCH,
    ErrorCode::SHARE_SESSION_LIMIT_REACHED,
];

lists_partitions!(ShareFetchRequest, topics, partitions, partition_index, |it| ("", it.topic_id));
lists_partitions!(ShareAcknowledgeRequest, topics, partitions, partition_index, |it| (
    "",
    it.topic_id
));

impl FailableRequest for ShareAcknowledgeRequest {
    fn summarize(&self, broker: &Broker) -> RequestSummary {
        let group = self.group_id.as_ref().map(Text::to_string);
        RequestSummary { partitions: self.selectors(broker), group, ..Default::default() }
    }

    fn split_off(&mut self, context: &RequestContext, error: &InjectedError<'_>) -> Remainder {
        let (spared, _) = self.split(error);
        (!SESSION_ERRORS.contains(&error.code)).then(|| encode(context, &spared)).transpose()
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        if SESSION_ERRORS.contains(&error.code) {
            response.error_code = error.code;
            return Ok(context.respond::<Self>(&response));
        }
        for topic in &self.topics {
            let failed = entry(&mut response.responses, |it| it.topic_id == topic.topic_id);
            failed.topic_id = topic.topic_id;
            for partition in &topic.partitions {
                let failed = failed.partitions.push_mut(Default::default());
                failed.partition_index = partition.partition_index;
                failed.error_code = error.code;
            }
        }
        Ok(context.respond::<Self>(&response))
    }
}

impl FailableRequest for ShareFetchRequest {
    fn summarize(&self, broker: &Broker) -> RequestSummary {
        let partitions = with_session_partitions(self, broker).selectors(broker);
        let group = self.group_id.as_ref().map(Text::to_string);
        RequestSummary { partitions, group, ..Default::default() }
    }

    /// The failed partitions leave the session for this request, so that they acquire no records.
    fn split_off(&mut self, context: &RequestContext, error: &InjectedError<'_>) -> Remainder {
        *self = with_session_partitions(self, error.broker);
        let (mut spared, _) = self.split(error);
        for topic in &self.topics {
            let forgotten = spared.forgotten_topics_data.push_mut(Default::default());
            forgotten.topic_id = topic.topic_id;
            forgotten.partitions = topic.partitions.iter().map(|it| it.partition_index).collect();
        }
        spared.max_wait_ms = 0;
        (!SESSION_ERRORS.contains(&error.code)).then(|| encode(context, &spared)).transpose()
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        if SESSION_ERRORS.contains(&error.code) {
            response.error_code = error.code;
            return Ok(context.respond::<Self>(&response));
        }
        let mut returning = Vec::new();
        for topic in &self.topics {
            let failed = entry(&mut response.responses, |it| it.topic_id == topic.topic_id);
            failed.topic_id = topic.topic_id;
            for partition in &topic.partitions {
                let failed = failed.partitions.push_mut(Default::default());
                failed.partition_index = partition.partition_index;
                (failed.error_code, failed.records) = (error.code, Some(Records::default()));
                if !partition.acknowledgement_batches.is_empty() {
                    failed.acknowledge_error_code = error.code;
                }
                let key = TopicIdPartition::new(topic.topic_id, partition.partition_index);
                returning.extend((!forgets(self, key)).then_some(key));
            }
        }
        error.broker.share.sessions.extend(self, &returning);
        Ok(context.respond::<Self>(&response))
    }
}

/// Returns the same request, but naming also the partitions that its session implies.
fn with_session_partitions(request: &ShareFetchRequest, broker: &Broker) -> ShareFetchRequest {
    let mut full = request.clone();
    let implied = broker.share.sessions.implied_partitions(request);
    for key in implied.into_iter().filter(|key| !forgets(request, *key)) {
        let topic = entry(&mut full.topics, |it| it.topic_id == key.topic_id);
        topic.topic_id = key.topic_id;
        let partition = entry(&mut topic.partitions, |it| it.partition_index == key.partition);
        partition.partition_index = key.partition;
    }
    full
}

fn forgets(request: &ShareFetchRequest, key: TopicIdPartition) -> bool {
    let mut topics = request.forgotten_topics_data.iter();
    topics.any(|it| it.topic_id == key.topic_id && it.partitions.contains(&key.partition))
}
