//! The topics, the group and the error response of each API that rules can fail.
//! `milena_reports::dev::rules` lists the same APIs.

use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::rejected_batches::NamedPartition;
use milena_protocol::api::add_offsets_to_txn::AddOffsetsToTxnRequest;
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::header::ResponseHeader;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::join_group::JoinGroupRequest;
use milena_protocol::api::list_offsets::ListOffsetsRequest;
use milena_protocol::api::node_fetch::FetchRequest;
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::api::sync_group::SyncGroupRequest;
use milena_protocol::api::txn_offset_commit::TxnOffsetCommitRequest;
use milena_protocol::api::{ApiKey, Request, response_header_version};
use milena_protocol::codec::{Reader, Records, Text};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::message::Message;
use milena_reports::dev::node_channel::RequestSummary;
use milena_runtime::request::{IncomingRequest, RequestContext, RequestRejection, ResponseAction};

use crate::handlers::produce::batches::ProducedBatches;

pub struct InjectedError {
    pub code: ErrorCode,
    /// The only topic that fails, if the rule names one.
    pub topic: Option<String>,
    pub image: Arc<MetadataImage>,
}

impl InjectedError {
    fn spares(&self, name: &Text, id: Uuid) -> bool {
        self.topic.as_ref().is_some_and(|topic| *topic != topic_name(&self.image, name, id))
    }
}

/// The body of a request for the topics that an error spares, if there are any.
type Remainder = Result<Option<Reader>, RequestRejection>;
/// The frame of the response to that request.
type Served = Option<Bytes>;
type Response = Result<ResponseAction, RequestRejection>;

pub trait FailableRequest: Send {
    /// Returns the properties that the body has.
    fn summarize(&self, image: &MetadataImage) -> RequestSummary;

    /// Removes the topics that an error spares.
    fn split_off(&mut self, _: &RequestContext, _: &InjectedError) -> Remainder {
        Ok(None)
    }

    /// Fails all that is left of the request, and adds that to the response for the remainder.
    fn respond(&self, context: &RequestContext, code: ErrorCode, served: Served) -> Response;
}

/// Decodes a request, unless it is malformed or rules cannot fail its API.
pub fn decode(request: &IncomingRequest) -> Option<Box<dyn FailableRequest>> {
    fn boxed<R: Request + FailableRequest + 'static>(
        request: &IncomingRequest,
    ) -> Option<Box<dyn FailableRequest>> {
        Some(Box::new(request.context.decode::<R>(request.body.clone()).ok()?))
    }
    match ApiKey::from_number(request.number)? {
        ApiKey::Produce => boxed::<ProduceRequest>(request),
        ApiKey::Fetch => boxed::<FetchRequest>(request),
        ApiKey::ListOffsets => boxed::<ListOffsetsRequest>(request),
        ApiKey::OffsetCommit => boxed::<OffsetCommitRequest>(request),
        ApiKey::TxnOffsetCommit => boxed::<TxnOffsetCommitRequest>(request),
        ApiKey::JoinGroup => boxed::<JoinGroupRequest>(request),
        ApiKey::SyncGroup => boxed::<SyncGroupRequest>(request),
        ApiKey::Heartbeat => boxed::<HeartbeatRequest>(request),
        ApiKey::ConsumerGroupHeartbeat => boxed::<ConsumerGroupHeartbeatRequest>(request),
        ApiKey::AddOffsetsToTxn => boxed::<AddOffsetsToTxnRequest>(request),
        ApiKey::InitProducerId => boxed::<InitProducerIdRequest>(request),
        ApiKey::EndTxn => boxed::<EndTxnRequest>(request),
        _ => None,
    }
}

/// Encodes the body of a changed request.
pub fn encode<R: Request>(
    context: &RequestContext,
    request: &R,
) -> Result<Reader, RequestRejection> {
    let body = request.to_bytes(context.version);
    body.map(Reader::of_request).map_err(|error| RequestRejection::Unwritable(R::KEY, error))
}

fn decode_response<R: Request>(
    context: &RequestContext,
    served: Served,
) -> Result<R::Response, RequestRejection> {
    let Some(frame) = served else { return Ok(R::Response::default()) };
    let mut reader = Reader::new(frame.slice(size_of::<i32>()..));
    ResponseHeader::read(&mut reader, response_header_version::<R>(context.version))
        .and_then(|_| R::Response::read(&mut reader, context.version))
        .map_err(RequestRejection::Malformed)
}

/// Returns the name of a topic that a request gives by name or by id.
fn topic_name(image: &MetadataImage, name: &Text, id: Uuid) -> String {
    image.topic_by_id(id).map_or(name, |topic| topic.name()).to_string()
}

impl FailableRequest for ProduceRequest {
    fn summarize(&self, image: &MetadataImage) -> RequestSummary {
        let topics =
            self.topic_data.iter().map(|it| topic_name(image, &it.name, it.topic_id)).collect();
        RequestSummary { topics, ..Default::default() }
    }

    fn split_off(&mut self, context: &RequestContext, error: &InjectedError) -> Remainder {
        let topic_data: Vec<_> =
            self.topic_data.extract_if(.., |it| error.spares(&it.name, it.topic_id)).collect();
        (!topic_data.is_empty())
            .then(|| encode(context, &Self { topic_data, ..self.clone() }))
            .transpose()
    }

    fn respond(&self, context: &RequestContext, code: ErrorCode, served: Served) -> Response {
        if self.acks == 0 {
            return Err(RequestRejection::UnacknowledgedFailure);
        }
        note_rejections(context, self, code);
        let mut response = decode_response::<Self>(context, served)?;
        for topic in &self.topic_data {
            let failed = response.responses.push_mut(Default::default());
            (failed.name, failed.topic_id) = (topic.name.clone(), topic.topic_id);
            for partition in &topic.partition_data {
                let failed = failed.partition_responses.push_mut(Default::default());
                (failed.index, failed.error_code) = (partition.index, code);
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
    fn summarize(&self, image: &MetadataImage) -> RequestSummary {
        let topics =
            self.topics.iter().map(|it| topic_name(image, &it.topic, it.topic_id)).collect();
        RequestSummary { topics, is_incremental: self.session_epoch > 0, ..Default::default() }
    }

    fn split_off(&mut self, context: &RequestContext, error: &InjectedError) -> Remainder {
        let topics: Vec<_> =
            self.topics.extract_if(.., |it| error.spares(&it.topic, it.topic_id)).collect();
        (!topics.is_empty())
            .then(|| encode(context, &Self { topics, max_wait_ms: 0, ..self.clone() }))
            .transpose()
    }

    fn respond(&self, context: &RequestContext, code: ErrorCode, served: Served) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        for topic in &self.topics {
            let failed = response.responses.push_mut(Default::default());
            (failed.topic, failed.topic_id) = (topic.topic.clone(), topic.topic_id);
            for partition in &topic.partitions {
                let failed = failed.partitions.push_mut(Default::default());
                (failed.partition_index, failed.error_code) = (partition.partition, code);
                (failed.high_watermark, failed.records) = (Offset::NONE, Some(Records::default()));
            }
        }
        Ok(context.respond::<Self>(&response))
    }
}

impl FailableRequest for ListOffsetsRequest {
    fn summarize(&self, image: &MetadataImage) -> RequestSummary {
        let topics =
            self.topics.iter().map(|it| topic_name(image, &it.name, Uuid::default())).collect();
        RequestSummary { topics, ..Default::default() }
    }

    fn split_off(&mut self, context: &RequestContext, error: &InjectedError) -> Remainder {
        let topics: Vec<_> =
            self.topics.extract_if(.., |it| error.spares(&it.name, Uuid::default())).collect();
        (!topics.is_empty()).then(|| encode(context, &Self { topics, ..self.clone() })).transpose()
    }

    fn respond(&self, context: &RequestContext, code: ErrorCode, served: Served) -> Response {
        let mut response = decode_response::<Self>(context, served)?;
        for topic in &self.topics {
            let failed = response.topics.push_mut(Default::default());
            failed.name = topic.name.clone();
            for partition in &topic.partitions {
                let failed = failed.partitions.push_mut(Default::default());
                (failed.partition_index, failed.error_code) = (partition.partition_index, code);
            }
        }
        Ok(context.respond::<Self>(&response))
    }
}

/// Implements [`FailableRequest`] for a request that commits offsets.
macro_rules! fails_commits { ($($request:ty),*) => { $(
    impl FailableRequest for $request {
        fn summarize(&self, image: &MetadataImage) -> RequestSummary {
            let topics =
                self.topics.iter().map(|it| topic_name(image, &it.name, it.topic_id)).collect();
            RequestSummary { topics, group: Some(self.group_id.to_string()), ..Default::default() }
        }

        fn split_off(&mut self, context: &RequestContext, error: &InjectedError) -> Remainder {
            let topics: Vec<_> =
                self.topics.extract_if(.., |it| error.spares(&it.name, it.topic_id)).collect();
            let spared = Self { topics, ..self.clone() };
            (!spared.topics.is_empty()).then(|| encode(context, &spared)).transpose()
        }

        fn respond(&self, context: &RequestContext, code: ErrorCode, served: Served) -> Response {
            let mut response = decode_response::<Self>(context, served)?;
            for topic in &self.topics {
                let failed = response.topics.push_mut(Default::default());
                (failed.name, failed.topic_id) = (topic.name.clone(), topic.topic_id);
                for partition in &topic.partitions {
                    let failed = failed.partitions.push_mut(Default::default());
                    (failed.partition_index, failed.error_code) = (partition.partition_index, code);
                }
            }
            Ok(context.respond::<Self>(&response))
        }
    }
)* } }
fails_commits!(OffsetCommitRequest, TxnOffsetCommitRequest);

/// Implements [`FailableRequest`] for an API whose response has one error code.
macro_rules! fails_as_a_whole {
    ($request:ty $(, group: $group:ident)? $(, not_null: $field:ident)?) => {
        impl FailableRequest for $request {
            fn summarize(&self, _: &MetadataImage) -> RequestSummary {
                RequestSummary { $(group: Some(self.$group.to_string()),)? ..Default::default() }
            }

            fn respond(&self, context: &RequestContext, code: ErrorCode, _: Served) -> Response {
                let mut response = <Self as Request>::Response::default();
                response.error_code = code;
                $(response.$field = Some(Text::default());)?
                Ok(context.respond::<Self>(&response))
            }
        }
    };
}
fails_as_a_whole!(JoinGroupRequest, group: group_id, not_null: protocol_name);
fails_as_a_whole!(SyncGroupRequest, group: group_id);
fails_as_a_whole!(HeartbeatRequest, group: group_id);
fails_as_a_whole!(ConsumerGroupHeartbeatRequest, group: group_id);
fails_as_a_whole!(AddOffsetsToTxnRequest, group: group_id);
fails_as_a_whole!(InitProducerIdRequest);
fails_as_a_whole!(EndTxnRequest);
