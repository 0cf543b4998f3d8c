//! The APIs that rules can fail. `milena_reports::dev::rules` lists the same.

use milena_protocol::api::add_offsets_to_txn::AddOffsetsToTxnRequest;
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::join_group::JoinGroupRequest;
use milena_protocol::api::leave_group::LeaveGroupRequest;
use milena_protocol::api::list_offsets::ListOffsetsRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::offset_fetch::OffsetFetchRequest;
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::api::share_acknowledge::ShareAcknowledgeRequest;
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use milena_protocol::api::sync_group::SyncGroupRequest;
use milena_protocol::api::txn_offset_commit::TxnOffsetCommitRequest;
use milena_protocol::api::{ApiKey, Request};
use milena_protocol::codec::Text;
use milena_reports::dev::node_channel::RequestSummary;
use milena_runtime::request::{IncomingRequest, RequestContext};

use super::failable::{FailableRequest, InjectedError, Response, Served};
use crate::broker::Broker;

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
        ApiKey::Metadata => boxed::<MetadataRequest>(request),
        ApiKey::FindCoordinator => boxed::<FindCoordinatorRequest>(request),
        ApiKey::OffsetFetch => boxed::<OffsetFetchRequest>(request),
        ApiKey::LeaveGroup => boxed::<LeaveGroupRequest>(request),
        ApiKey::StreamsGroupHeartbeat => boxed::<StreamsGroupHeartbeatRequest>(request),
        ApiKey::ShareGroupHeartbeat => boxed::<ShareGroupHeartbeatRequest>(request),
        ApiKey::ShareFetch => boxed::<ShareFetchRequest>(request),
        ApiKey::ShareAcknowledge => boxed::<ShareAcknowledgeRequest>(request),
        _ => None,
    }
}

/// Implements [`FailableRequest`] for an API whose response has one error code.
macro_rules! fails_as_a_whole {
    ($request:ty $(, group: $group:ident)? $(, not_null: $field:ident)?) => {
        impl FailableRequest for $request {
            fn summarize(&self, _: &Broker) -> RequestSummary {
                RequestSummary { $(group: Some(self.$group.to_string()),)? ..Default::default() }
            }

            fn respond(
                &self,
                context: &RequestContext,
                error: &InjectedError<'_>,
                _: Served,
            ) -> Response {
                let mut response = <Self as Request>::Response::default();
                response.error_code = error.code;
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
fails_as_a_whole!(LeaveGroupRequest, group: group_id);
fails_as_a_whole!(ShareGroupHeartbeatRequest, group: group_id);
fails_as_a_whole!(StreamsGroupHeartbeatRequest, group: group_id);
fails_as_a_whole!(AddOffsetsToTxnRequest, group: group_id);
fails_as_a_whole!(InitProducerIdRequest);
fails_as_a_whole!(EndTxnRequest);
