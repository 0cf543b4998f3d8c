//! Fails the requests with which a client finds leaders, coordinators and its committed offsets.

use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::offset_fetch::OffsetFetchRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset};
use milena_reports::dev::node_channel::{PartitionSelector, RequestSummary};
use milena_runtime::request::RequestContext;

use super::failable::{
    FailableRequest, InjectedError, Remainder, Response, Served, decode_response, encode,
    topic_name,
};
use crate::broker::Broker;

/// The `key_type` with which FindCoordinator names groups.
const GROUP_KEY: i8 = 0;

impl FailableRequest for MetadataRequest {
    fn summarize(&self, broker: &Broker) -> RequestSummary {
        let named = self.topics.iter().flatten().map(|it| {
            let topic = topic_name(broker, (it.name.as_deref().unwrap_or_default(), it.topic_id));
            PartitionSelector { topic: Some(topic), index: None }
        });
        let all = self.topics.is_none().then(PartitionSelector::default);
        RequestSummary { partitions: named.chain(all).collect(), ..Default::default() }
    }

    /// All of it is served, because even a failed response lists the brokers.
    fn split_off(&mut self, context: &RequestContext, _: &InjectedError<'_>) -> Remainder {
        encode(context, &*self).map(Some)
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        let PartitionSelector { topic: name, index } = &error.partitions;
        if name.is_none() && error.code == ErrorCode::REBOOTSTRAP_REQUIRED {
            response.error_code = error.code;
        }
        for topic in &mut response.topics {
            if name.is_some() && name.as_deref() != topic.name.as_deref() {
                continue;
            }
            if index.is_none() {
                (topic.error_code, topic.partitions) = (error.code, Vec::new());
            }
            let mut partitions = topic.partitions.iter_mut();
            if let Some(failed) = partitions.find(|it| Some(it.partition_index.0) == *index) {
                (failed.error_code, failed.leader_id) = (error.code, NodeId::NONE);
            }
        }
        Ok(context.respond::<Self>(&response))
    }
}

impl FailableRequest for FindCoordinatorRequest {
    fn summarize(&self, _: &Broker) -> RequestSummary {
        let key = self.coordinator_keys.first().unwrap_or(&self.key);
        let has_one_group = self.key_type == GROUP_KEY && self.coordinator_keys.len() <= 1;
        RequestSummary { group: has_one_group.then(|| key.to_string()), ..Default::default() }
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        if self.coordinator_keys.is_empty() {
            (response.error_code, response.node_id, response.port) = (error.code, NodeId::NONE, -1);
        }
        for key in &self.coordinator_keys {
            let failed = response.coordinators.push_mut(Default::default());
            (failed.key, failed.error_code) = (key.clone(), error.code);
            (failed.node_id, failed.port) = (NodeId::NONE, -1);
        }
        Ok(context.respond::<Self>(&response))
    }
}

impl FailableRequest for OffsetFetchRequest {
    fn summarize(&self, _: &Broker) -> RequestSummary {
        let id = self.groups.first().map_or(&self.group_id, |group| &group.group_id);
        let group = (self.groups.len() <= 1).then(|| id.to_string());
        RequestSummary { group, ..Default::default() }
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        for group in &self.groups {
            let failed = response.groups.push_mut(Default::default());
            (failed.group_id, failed.error_code) = (group.group_id.clone(), error.code);
        }
        // Version 1 has error codes only for partitions.
        if context.version == 1 {
            for topic in self.topics.iter().flatten() {
                let failed = response.topics.push_mut(Default::default());
                failed.name = topic.name.clone();
                for index in &topic.partition_indexes {
                    let failed = failed.partitions.push_mut(Default::default());
                    (failed.partition_index, failed.error_code) = (*index, error.code);
                    failed.committed_offset = Offset::NONE;
                }
            }
        } else if self.groups.is_empty() {
            response.error_code = error.code;
        }
        Ok(context.respond::<Self>(&response))
    }
}
