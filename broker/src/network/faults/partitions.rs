//! Fails partitions in the requests that read or write records and offsets.

use milena_cluster::replica::rejected_batches::NamedPartition;
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::list_offsets::ListOffsetsRequest;
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::api::txn_offset_commit::TxnOffsetCommitRequest;
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_reports::dev::node_channel::RequestSummary;
use milena_runtime::request::{RequestContext, RequestRejection};

use super::failable::{
    FailableRequest, InjectedError, ListsPartitions, Remainder, Response, Served, TopicKey,
    decode_response, encode, entry, lists_partitions,
};
use crate::broker::Broker;
use crate::handlers::produce::batches::ProducedBatches;

lists_partitions!(ProduceRequest, topic_data, partition_data, index, |it| (&it.name, it.topic_id));
lists_partitions!(FetchRequest, topics, partitions, partition, |it| (&it.topic, it.topic_id));
lists_partitions!(ListOffsetsRequest, topics, partitions, partition_index, |it| (
    &it.name,
    Uuid::default()
));

impl FailableRequest for ProduceRequest {
    fn summarize(&self, broker: &Broker) -> RequestSummary {
        RequestSummary { partitions: self.selectors(broker), ..Default::default() }
    }

    fn split_off(&mut self, context: &RequestContext, error: &InjectedError<'_>) -> Remainder {
        let (spared, count) = self.split(error);
        (count > 0).then(|| encode(context, &spared)).transpose()
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        if self.acks == 0 {
            return Err(RequestRejection::UnacknowledgedFailure);
        }
        note_rejections(context, self, error.code);
        let mut response = decode_response::<Self>(context, served)?;
        for topic in &self.topic_data {
            let failed = entry(&mut response.responses, |it| {
                it.name == topic.name && it.topic_id == topic.topic_id
            });
            (failed.name, failed.topic_id) = (topic.name.clone(), topic.topic_id);
            for partition in &topic.partition_data {
                let failed = failed.partition_responses.push_mut(Default::default());
                (failed.index, failed.error_code) = (partition.index, error.code);
                failed.base_offset = Offset::NONE;
            }
        }
        Ok(context.respond::<Self>(&response))
    }
}

/// Makes the batches that follow these get the same error, as they do after a real one.
fn note_rejections(context: &RequestContext, request: &ProduceRequest, code: ErrorCode) {
    for topic in &ProducedBatches::parse(request.clone(), context.version).topics {
        for batch in &topic.partitions {
            let Some(sequences) = batch.sequences() else { continue };
            let named =
                NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index: batch.index };
            context.peer.rejected_batches.take_error_before(named, sequences);
            context.peer.rejected_batches.note(named, sequences, code);
        }
    }
}

impl FailableRequest for FetchRequest {
    fn summarize(&self, broker: &Broker) -> RequestSummary {
        let partitions = self.selectors(broker);
        RequestSummary { partitions, is_incremental: self.session_epoch > 0, ..Default::default() }
    }

    fn split_off(&mut self, context: &RequestContext, error: &InjectedError<'_>) -> Remainder {
        let (spared, count) = self.split(error);
        (count > 0).then(|| encode(context, &Self { max_wait_ms: 0, ..spared })).transpose()
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        for topic in &self.topics {
            let failed = entry(&mut response.responses, |it| {
                it.topic == topic.topic && it.topic_id == topic.topic_id
            });
            (failed.topic, failed.topic_id) = (topic.topic.clone(), topic.topic_id);
            for partition in &topic.partitions {
                let failed = failed.partitions.push_mut(Default::default());
                (failed.partition_index, failed.error_code) = (partition.partition, error.code);
                (failed.high_watermark, failed.records) = (Offset::NONE, Some(Records::default()));
            }
        }
        Ok(context.respond::<Self>(&response))
    }
}

impl FailableRequest for ListOffsetsRequest {
    fn summarize(&self, broker: &Broker) -> RequestSummary {
        RequestSummary { partitions: self.selectors(broker), ..Default::default() }
    }

    fn split_off(&mut self, context: &RequestContext, error: &InjectedError<'_>) -> Remainder {
        let (spared, count) = self.split(error);
        (count > 0).then(|| encode(context, &spared)).transpose()
    }

    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        for topic in &self.topics {
            let failed = entry(&mut response.topics, |it| it.name == topic.name);
            failed.name = topic.name.clone();
            for partition in &topic.partitions {
                let failed = failed.partitions.push_mut(Default::default());
                failed.partition_index = partition.partition_index;
                failed.error_code = error.code;
            }
        }
        Ok(context.respond::<Self>(&response))
    }
}

/// Implements [`FailableRequest`] for a request that commits offsets.
macro_rules! fails_commits { ($($request:ty),*) => { $(
    lists_partitions!($request, topics, partitions, partition_index, |it| (&it.name, it.topic_id));

    impl FailableRequest for $request {
        fn summarize(&self, broker: &Broker) -> RequestSummary {
            let group = Some(self.group_id.to_string());
            RequestSummary { partitions: self.selectors(broker), group, ..Default::default() }
        }

        fn split_off(&mut self, context: &RequestContext, error: &InjectedError<'_>) -> Remainder {
            let (spared, count) = self.split(error);
            (count > 0).then(|| encode(context, &spared)).transpose()
        }

        fn respond(
            &self,
            context: &RequestContext,
            error: &InjectedError<'_>,
            served: Served,
        ) -> Response {
            let mut response = decode_response::<Self>(context, served)?;
            for topic in &self.topics {
                let failed = entry(&mut response.topics, |it| {
                    it.name == topic.name && it.topic_id == topic.topic_id
                });
                (failed.name, failed.topic_id) = (topic.name.clone(), topic.topic_id);
                for partition in &topic.partitions {
                    let failed = failed.partitions.push_mut(Default::default());
                    failed.partition_index = partition.partition_index;
                    failed.error_code = error.code;
                }
            }
            Ok(context.respond::<Self>(&response))
        }
    }
)* } }
fails_commits!(OffsetCommitRequest, TxnOffsetCommitRequest);
