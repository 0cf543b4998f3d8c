//! A member of a share group, which sends the requests itself.

use std::sync::Arc;

use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Connection;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
};
use milena_protocol::api::read_share_group_state_summary::{
    ReadShareGroupStateSummaryPartition, ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryTopic,
};
use milena_protocol::api::share_acknowledge::{
    ShareAcknowledgeBatch, ShareAcknowledgePartition, ShareAcknowledgeRequest,
    ShareAcknowledgeTopic,
};
use milena_protocol::api::share_fetch::{
    ShareFetchAcknowledgementBatch, ShareFetchPartition, ShareFetchPartitionResponse,
    ShareFetchRequest, ShareFetchResponse, ShareFetchTopic,
};
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

pub const GAP: i8 = 0;
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

/// The type of groups among the resources with settings.
const GROUPS: i8 = 32;

/// First offset, last offset and types.
pub type Acknowledged<'a> = (i64, i64, &'a [i8]);

/// First offset, last offset and delivery count.
pub type Acquired = (i64, i64, i16);

/// A member with a connection of its own, which reads the first partition of one topic.
pub struct Member {
    pub connection: Arc<Connection>,
    pub group: &'static str,
    pub id: String,
    pub topic_id: Uuid,
    pub epoch: i32,
    /// Ends the connection when it is dropped.
    _client: Client,
}

/// Builds a request that waits for records and takes them all at once.
pub fn request() -> ShareFetchRequest {
    ShareFetchRequest {
        max_wait_ms: 30_000,
        min_bytes: 1,
        max_records: 500,
        batch_size: 500,
        ..Default::default()
    }
}

impl Member {
    /// Joins a group, and waits until it has its partition.
    pub async fn join(servers: &str, group: &'static str, id: &str, topic: &str) -> Self {
        let client = Client::connect(ClientOptions::new(servers)).await.unwrap();
        let topic_id = client.topic(topic, false).await.unwrap().id;
        let (_, connection) = client.coordinator(group).await.unwrap();
        let mut heartbeat = ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: id.into(),
            subscribed_topic_names: Some(vec![topic.into()]),
            ..Default::default()
        };
        loop {
            let response = connection.ask(&heartbeat).await.unwrap();
            if response.error_code == ErrorCode::COORDINATOR_LOAD_IN_PROGRESS {
                continue;
            }
            assert_eq!(response.error_code, ErrorCode::NONE);
            heartbeat.member_epoch = response.member_epoch;
            let assigned = response.assignment.map(|assignment| assignment.topic_partitions);
            if assigned.is_some_and(|topics| !topics.is_empty()) {
                break;
            }
        }
        Self { connection, group, id: id.to_owned(), topic_id, epoch: 0, _client: client }
    }

    /// Leaves the group, and disconnects without closing the session.
    pub async fn leave(self) {
        let heartbeat = ShareGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id.as_str().into(),
            member_epoch: -1,
            ..Default::default()
        };
        assert_eq!(self.connection.ask(&heartbeat).await.unwrap().error_code, ErrorCode::NONE);
    }

    fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }

    pub async fn send(
        &mut self,
        request: ShareFetchRequest,
        acknowledged: &[Acknowledged<'_>],
    ) -> ShareFetchResponse {
        let batch = |(first, last, types): &Acknowledged<'_>| ShareFetchAcknowledgementBatch {
            first_offset: Offset(*first),
            last_offset: Offset(*last),
            acknowledge_types: types.to_vec(),
        };
        let partition = ShareFetchPartition {
            partition_index: PartitionIndex(0),
            acknowledgement_batches: acknowledged.iter().map(batch).collect(),
            ..Default::default()
        };
        let topic = ShareFetchTopic { topic_id: self.topic_id, partitions: vec![partition] };
        let request = ShareFetchRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.id.as_str().into()),
            share_session_epoch: self.next_epoch(),
            topics: vec![topic],
            ..request
        };
        self.connection.ask(&request).await.unwrap()
    }

    pub async fn fetch_with(
        &mut self,
        request: ShareFetchRequest,
        acknowledged: &[Acknowledged<'_>],
    ) -> ShareFetchPartitionResponse {
        let mut response = self.send(request, acknowledged).await;
        assert_eq!(response.error_code, ErrorCode::NONE);
        let partition = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let partition = partition.unwrap_or_default();
        assert_eq!(partition.error_code, ErrorCode::NONE);
        partition
    }

    /// Fetches the available records without waiting.
    pub async fn look(&mut self) -> Vec<Acquired> {
        let request = ShareFetchRequest { max_wait_ms: 0, ..request() };
        acquired(&self.fetch_with(request, &[]).await)
    }

    pub async fn fetch(&mut self) -> Vec<Acquired> {
        acquired(&self.fetch_with(request(), &[]).await)
    }

    /// The start offset that the share coordinator has stored.
    pub async fn stored_start(&self) -> Offset {
        let partition = ReadShareGroupStateSummaryPartition {
            partition: PartitionIndex(0),
            ..Default::default()
        };
        let topic = ReadShareGroupStateSummaryTopic {
            topic_id: self.topic_id,
            partitions: vec![partition],
        };
        let request =
            ReadShareGroupStateSummaryRequest { group_id: self.group.into(), topics: vec![topic] };
        let response = self.connection.ask(&request).await.unwrap();
        response.results[0].partitions[0].start_offset
    }

    /// Sends acknowledgements alone.
    pub async fn acknowledge(&mut self, acknowledged: &[Acknowledged<'_>]) -> ErrorCode {
        let batch = |(first, last, types): &Acknowledged<'_>| ShareAcknowledgeBatch {
            first_offset: Offset(*first),
            last_offset: Offset(*last),
            acknowledge_types: types.to_vec(),
        };
        let partition = ShareAcknowledgePartition {
            partition_index: PartitionIndex(0),
            acknowledgement_batches: acknowledged.iter().map(batch).collect(),
        };
        let topic = ShareAcknowledgeTopic { topic_id: self.topic_id, partitions: vec![partition] };
        let is_renew_ack = acknowledged.iter().any(|(_, _, types)| types.contains(&RENEW));
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.id.as_str().into()),
            share_session_epoch: self.next_epoch(),
            is_renew_ack,
            topics: vec![topic],
        };
        let response = self.connection.ask(&request).await.unwrap();
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.responses[0].partitions[0].error_code
    }
}

pub fn acquired(response: &ShareFetchPartitionResponse) -> Vec<Acquired> {
    let ranges = response.acquired_records.iter();
    ranges.map(|it| (it.first_offset.0, it.last_offset.0, it.delivery_count)).collect()
}

pub async fn configure(servers: &str, group: &str, name: &str, value: &str) {
    configure_resource(servers, (GROUPS, group), name, value).await;
}

/// Changes a setting of a resource, which has a type and a name.
pub async fn configure_resource(
    servers: &str,
    (resource_type, resource_name): (i8, &str),
    name: &str,
    value: &str,
) {
    let client = Client::connect(ClientOptions::new(servers)).await.unwrap();
    let resource = IncrementalAlterConfigsResource {
        resource_type,
        resource_name: resource_name.into(),
        configs: vec![IncrementalAlterConfigsConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        }],
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = client.ask_any(&request).await.unwrap();
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE, "{response:?}");
}
