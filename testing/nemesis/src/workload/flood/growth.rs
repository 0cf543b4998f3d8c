//! The requests with which a client adds to each kind of [`ClientState`].

use std::collections::BTreeMap;

use milena_client::admin::{Admin, NewTopic};
use milena_cluster::client_state::ClientState;
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::api::produce::ProducePartitionData;
use milena_protocol::api::sync_group::SyncGroupRequest;
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Sequence};
use milena_protocol::record::BatchOptions;

use super::clients::{TIMEOUT_MS, build_batch, count};
use crate::error::RunResult;
use crate::history::flood::Tally;
use crate::operator::produce_request;

pub(super) const TOPIC: &str = "nemesis-flood";
pub(super) const PARTITIONS: u32 = 50;
/// The default of `group.max.session.timeout.ms`. A member outlasts the run without heartbeats.
const SESSION_TIMEOUT_MS: i32 = 1_800_000;

/// How much one step adds.
#[derive(Clone, Copy)]
pub(super) struct StepSize {
    /// Of a producer or a group.
    partitions: u32,
    commit_bytes: usize,
    member_bytes: usize,
    transactional_id_bytes: usize,
    new_partitions: i32,
}

impl StepSize {
    /// Large enough for a short run, and within the stated limits on requests.
    pub const FLOOD: Self = Self {
        partitions: PARTITIONS,
        commit_bytes: 4_000,
        member_bytes: 100_000,
        transactional_id_bytes: 2_000,
        new_partitions: 10,
    };
    pub const ORDINARY: Self = Self {
        partitions: 6,
        commit_bytes: 0,
        member_bytes: 100,
        transactional_id_bytes: 0,
        new_partitions: 3,
    };
}

/// A client that leaves new state behind with each step.
pub(super) struct Grower {
    admin: Admin,
    size: StepSize,
    steps: u64,
    pub tally: Tally,
}

impl Grower {
    pub fn new(admin: Admin, size: StepSize) -> Self {
        Self { admin, size, steps: 0, tally: Tally::default() }
    }

    /// Counts what is admitted and rejected. Fails if a request gets no response.
    pub async fn step(&mut self, state: ClientState) -> RunResult {
        self.steps += 1;
        let client_id = &self.admin.client().options().connection.client_id;
        let name = format!("{client_id}-{}", self.steps);
        let codes = match state {
            ClientState::Producers => self.add_producer().await?,
            ClientState::Offsets => self.commit_offsets(&name).await?,
            ClientState::Members => vec![self.add_member(&name).await?],
            ClientState::Transactions => vec![self.add_transactional_id(name).await?],
            ClientState::SharePartitions => self.add_share_group(&name).await?,
            ClientState::Metadata => vec![self.add_topic(name).await?],
        };
        for same in codes.chunk_by(PartialEq::eq) {
            count(&mut self.tally, same[0], same.len().try_into()?);
        }
        Ok(())
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionIndex> {
        (0..self.size.partitions.cast_signed()).map(PartitionIndex)
    }

    /// A new idempotent producer writes once to each partition.
    async fn add_producer(&self) -> RunResult<Vec<ErrorCode>> {
        let client = self.admin.client();
        let producer = client.ask_any(&InitProducerIdRequest::default()).await?;
        if !producer.error_code.is_none() {
            return Ok(self.partitions().map(|_| producer.error_code).collect());
        }
        let options = BatchOptions {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            base_sequence: Sequence(0),
            ..BatchOptions::default()
        };
        let (batch, topic) = (build_batch(options, b"once")?, client.topic(TOPIC, false).await?);
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for index in self.partitions() {
            let data = ProducePartitionData { index, records: Some(Records(batch.clone())) };
            by_leader.entry(client.leader(TOPIC, index).await?.node_id).or_default().push(data);
        }
        let mut request =
            produce_request((TOPIC, topic.id), PartitionIndex(0), batch, None, TIMEOUT_MS);
        let mut codes = Vec::new();
        for (leader, partitions) in by_leader {
            request.topic_data[0].partition_data = partitions;
            let response = client.broker(leader).await?.ask(&request).await?;
            let results = response.responses.iter().flat_map(|it| &it.partition_responses);
            codes.extend(results.map(|it| it.error_code));
        }
        Ok(codes)
    }

    async fn commit_offsets(&self, group: &str) -> RunResult<Vec<ErrorCode>> {
        let client = self.admin.client();
        let commit = OffsetCommitRequestPartition {
            committed_metadata: Some("m".repeat(self.size.commit_bytes).into()),
            ..Default::default()
        };
        let at =
            |partition_index| OffsetCommitRequestPartition { partition_index, ..commit.clone() };
        let topics = vec![OffsetCommitRequestTopic {
            name: TOPIC.into(),
            topic_id: client.topic(TOPIC, false).await?.id,
            partitions: self.partitions().map(at).collect(),
        }];
        let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
        let response = client.coordinator(group).await?.1.ask(&request).await?;
        Ok(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect())
    }

    /// A member forms a classic group of its own. The sync stores it.
    async fn add_member(&self, group: &str) -> RunResult<ErrorCode> {
        let (_, connection) = self.admin.client().coordinator(group).await?;
        let metadata = vec![7; self.size.member_bytes].into();
        let mut join = JoinGroupRequest {
            group_id: group.into(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocol_type: "nemesis".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "any".into(), metadata }],
            ..Default::default()
        };
        let mut joined = connection.ask(&join).await?;
        if joined.error_code == ErrorCode::MEMBER_ID_REQUIRED {
            join.member_id = joined.member_id;
            joined = connection.ask(&join).await?;
        }
        if !joined.error_code.is_none() {
            return Ok(joined.error_code);
        }
        let sync = SyncGroupRequest {
            group_id: group.into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol_name,
            ..Default::default()
        };
        Ok(connection.ask(&sync).await?.error_code)
    }

    async fn add_transactional_id(&self, name: String) -> RunResult<ErrorCode> {
        let id = name + &"t".repeat(self.size.transactional_id_bytes);
        let (_, connection) = self.admin.client().transaction_coordinator(&id).await?;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        Ok(connection.ask(&request).await?.error_code)
    }

    async fn add_share_group(&self, group: &str) -> RunResult<Vec<ErrorCode>> {
        let start = |partition_index| AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset: Offset::ZERO,
            ..Default::default()
        };
        let partitions = self.partitions().map(start).collect();
        let topics =
            vec![AlterShareGroupOffsetsRequestTopic { topic_name: TOPIC.into(), partitions }];
        let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics };
        let response = self.admin.client().coordinator(group).await?.1.ask(&request).await?;
        if !response.error_code.is_none() {
            return Ok(self.partitions().map(|_| response.error_code).collect());
        }
        let results = response.responses.iter().flat_map(|it| &it.partitions);
        Ok(results.map(|it| it.error_code).collect())
    }

    async fn add_topic(&self, name: String) -> RunResult<ErrorCode> {
        let topic = NewTopic::new(name).partitions(self.size.new_partitions);
        let created = self.admin.create_topics(&[topic], false).await?.pop();
        let (_, result) = created.ok_or("a CreateTopics response is empty")?;
        Ok(result.map_or_else(|rejection| rejection.code, |_| ErrorCode::NONE))
    }
}
