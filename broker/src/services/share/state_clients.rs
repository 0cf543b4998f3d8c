//! Requests about the states of share partitions, to their coordinators (KIP-932).

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use milena_coordinators::share::coordinator::{ShareStateApi, ShareStateOperation};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::api::ApiKey;
use milena_protocol::api::delete_share_group_state::DeleteShareGroupStateRequest;
use milena_protocol::api::initialize_share_group_state::InitializeShareGroupStateRequest;
use milena_protocol::api::read_share_group_state::ReadShareGroupStateRequest;
use milena_protocol::api::read_share_group_state_summary::ReadShareGroupStateSummaryRequest;
use milena_protocol::api::write_share_group_state::WriteShareGroupStateRequest;
use milena_protocol::error_code::ErrorCode;
use milena_replication::peers::BatchedRequest;
use milena_replication::peers::BatchingClient;
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;

/// Share partitions in requests of one API, one request for each group.
#[derive(Debug)]
pub struct ShareStateBatch<A>(PhantomData<fn() -> A>);

impl<A: ShareStateApi> BatchedRequest for ShareStateBatch<A> {
    type Item = (SharePartitionKey, A::Input);
    type Key = SharePartitionKey;
    type Reply = Result<A::Reply, ErrorCode>;
    type Request = A;

    fn key((key, _): &Self::Item) -> SharePartitionKey {
        key.clone()
    }

    fn merge_items(mut items: Vec<Self::Item>) -> Vec<A> {
        // A single state with waiting records can fill most of a response.
        let alone = items.extract_if(.., |(_, input)| match A::KEY {
            ApiKey::ReadShareGroupStateSummary => {
                A::to_operation(input.clone()) == ShareStateOperation::Finished(i32::MAX as usize)
            }
            key => key == ApiKey::ReadShareGroupState,
        });
        let mut requests =
            Vec::from_iter(alone.map(|it| A::of_group(it.0.group.clone(), vec![it])));
        items.sort_by(|(left, _), (right, _)| left.cmp(right));
        while let Some((first, _)) = items.first() {
            let group = first.group.clone();
            let others = items.split_off(items.partition_point(|(key, _)| key.group <= group));
            requests.push(A::of_group(group, std::mem::replace(&mut items, others)));
        }
        requests
    }

    fn split_response(request: &A, response: A::Response) -> BTreeMap<Self::Key, Self::Reply> {
        A::results(request.group(), response).into_iter().collect()
    }
}

#[derive(Debug)]
pub struct ShareStateClients {
    pub initialize: BatchingClient<ShareStateBatch<InitializeShareGroupStateRequest>>,
    pub read: BatchingClient<ShareStateBatch<ReadShareGroupStateRequest>>,
    /// Changes states.
    pub write: BatchingClient<ShareStateBatch<WriteShareGroupStateRequest>>,
    /// Reads states for administrators.
    pub summary: BatchingClient<ShareStateBatch<ReadShareGroupStateSummaryRequest>>,
    pub delete: BatchingClient<ShareStateBatch<DeleteShareGroupStateRequest>>,
}

impl ShareStateClients {
    /// Creates clients that connect on first use.
    pub fn new(config: &Config, metadata: &Arc<MetadataCache>) -> Self {
        let network =
            || BrokerConnector::new(PeerPurpose::ShareStates, config, Arc::clone(metadata));
        Self {
            initialize: BatchingClient::new(network()),
            read: BatchingClient::new(network()),
            write: BatchingClient::new(network()),
            summary: BatchingClient::new(network()),
            delete: BatchingClient::new(network()),
        }
    }
}
