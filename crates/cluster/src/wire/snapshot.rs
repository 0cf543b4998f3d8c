//! FetchSnapshot (59).

use milena_protocol::api::fetch_snapshot::{
    FetchSnapshotCurrentLeader, FetchSnapshotNodeEndpoint, FetchSnapshotPartition,
    FetchSnapshotPartitionResponse, FetchSnapshotRequest as Carrier,
    FetchSnapshotRequestSnapshotId, FetchSnapshotResponse, FetchSnapshotResponseSnapshotId,
    FetchSnapshotTopic, FetchSnapshotTopicResponse,
};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;

use super::{
    BadQuorumResponse, PARTITION, TOPIC, WireContext, WireMessage, check_cluster, endpoint,
    is_metadata_log, leader_endpoint, only, other_topic, rejected,
};
use crate::quorum::{
    FetchSnapshotRequest, QuorumFetchResult, QuorumResponse, ReplicaKey, ResponseBody,
    SnapshotChunk, SnapshotId,
};

impl WireMessage for FetchSnapshotRequest {
    type Carrier = Carrier;

    fn to_api_request(&self, link: &WireContext) -> Carrier {
        let SnapshotId { end_offset, epoch } = self.snapshot;
        let partition = FetchSnapshotPartition {
            partition: PARTITION,
            current_leader_epoch: self.epoch,
            snapshot_id: FetchSnapshotRequestSnapshotId { end_offset, epoch },
            position: i64::try_from(self.position).unwrap_or(i64::MAX),
            replica_directory_id: self.replica.directory_id,
        };
        Carrier {
            cluster_id: Some(link.cluster_id.clone()),
            replica_id: self.replica.id,
            max_bytes: i32::try_from(self.max_bytes).unwrap_or(i32::MAX),
            topics: vec![FetchSnapshotTopic { name: TOPIC.into(), partitions: vec![partition] }],
        }
    }

    fn from_api_request(carrier: Carrier, link: &WireContext) -> Result<Self, ErrorCode> {
        check_cluster(carrier.cluster_id.as_ref(), link)?;
        let topic = only(carrier.topics).ok_or(ErrorCode::INVALID_REQUEST)?;
        let partition = only(topic.partitions)
            .filter(|partition| is_metadata_log(&topic.name, partition.partition))
            .ok_or(ErrorCode::INVALID_REQUEST)?;
        let FetchSnapshotRequestSnapshotId { end_offset, epoch } = partition.snapshot_id;
        Ok(Self {
            replica: ReplicaKey {
                id: carrier.replica_id,
                directory_id: partition.replica_directory_id,
            },
            epoch: partition.current_leader_epoch,
            snapshot: SnapshotId { end_offset, epoch },
            position: u64::try_from(partition.position)
                .map_err(|_| ErrorCode::POSITION_OUT_OF_RANGE)?,
            max_bytes: carrier.max_bytes.max(0) as usize,
        })
    }

    fn to_api_response(response: &QuorumResponse, link: &WireContext) -> FetchSnapshotResponse {
        let mut partition = FetchSnapshotPartitionResponse {
            index: PARTITION,
            error_code: response.error,
            current_leader: FetchSnapshotCurrentLeader {
                leader_id: response.leader,
                leader_epoch: response.epoch,
            },
            ..Default::default()
        };
        if let ResponseBody::FetchSnapshot(piece) = &response.body {
            let SnapshotId { end_offset, epoch } = piece.snapshot;
            partition.snapshot_id = FetchSnapshotResponseSnapshotId { end_offset, epoch };
            partition.size = i64::try_from(piece.size).unwrap_or(i64::MAX);
            partition.position = i64::try_from(piece.position).unwrap_or(i64::MAX);
            partition.unaligned_records = Records(piece.bytes.clone());
        }
        let node = leader_endpoint(response, link).map(|at| FetchSnapshotNodeEndpoint {
            node_id: response.leader,
            host: at.host.as_str().into(),
            port: at.port,
        });
        FetchSnapshotResponse {
            topics: vec![FetchSnapshotTopicResponse {
                name: TOPIC.into(),
                partitions: vec![partition],
            }],
            node_endpoints: node.into_iter().collect(),
            ..Default::default()
        }
    }

    fn error_response(error_code: ErrorCode) -> FetchSnapshotResponse {
        FetchSnapshotResponse { error_code, ..Default::default() }
    }

    fn from_api_response(
        response: FetchSnapshotResponse,
        link: &WireContext,
    ) -> Result<QuorumResponse, BadQuorumResponse> {
        if !response.error_code.is_none() {
            // Errors from both kinds of fetch are handled alike.
            return Ok(rejected(
                response.error_code,
                ResponseBody::Fetch(QuorumFetchResult::Nothing),
            ));
        }
        let topic = only(response.topics).ok_or_else(other_topic)?;
        let partition = only(topic.partitions)
            .filter(|partition| is_metadata_log(&topic.name, partition.index))
            .ok_or_else(other_topic)?;
        let number = |what: &str, number: i64| {
            u64::try_from(number)
                .map_err(|_| BadQuorumResponse(format!("{what} {number} of a snapshot")))
        };
        let FetchSnapshotResponseSnapshotId { end_offset, epoch } = partition.snapshot_id;
        let leader = &partition.current_leader;
        let nodes = response.node_endpoints.iter();
        Ok(QuorumResponse {
            error: partition.error_code,
            epoch: leader.leader_epoch,
            leader: leader.leader_id,
            leader_endpoints: nodes
                .filter(|node| node.node_id == leader.leader_id)
                .map(|node| endpoint(link, &node.host, node.port))
                .collect(),
            body: ResponseBody::FetchSnapshot(SnapshotChunk {
                snapshot: SnapshotId { end_offset, epoch },
                size: number("size", partition.size)?,
                position: number("position", partition.position)?,
                bytes: partition.unaligned_records.0,
            }),
        })
    }
}
