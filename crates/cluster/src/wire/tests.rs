//! Encodes and decodes each message in the version that is sent.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::api::Request as Api;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use milena_protocol::message::Message;

use super::{WireContext, WireMessage};
use crate::metadata::batch;
use crate::quorum::{
    AddVoterRequest, BatchContent, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest,
    FetchSnapshotRequest, LeaderBatch, QuorumEndpoint, QuorumFetchResult, QuorumMembership,
    QuorumResponse, RemoveVoterRequest, ReplicaKey, ReplicatedBatch, ResponseBody, SnapshotChunk,
    SnapshotId, UpdateVoterRequest, VoteRequest, Voter,
};

fn link() -> WireContext {
    WireContext { cluster_id: "cluster".into(), listener: "CONTROLLER".into() }
}

fn key(id: i32) -> ReplicaKey {
    ReplicaKey { id: NodeId(id), directory_id: Uuid::from_u128(100 + id as u128) }
}

fn place() -> QuorumEndpoint {
    QuorumEndpoint { name: "CONTROLLER".into(), host: "host".into(), port: 9093 }
}

fn voter(id: i32) -> Voter {
    Voter { key: key(id), endpoints: vec![place()], kraft_versions: (0, 1) }
}

fn respond(body: ResponseBody) -> QuorumResponse {
    QuorumResponse {
        error: ErrorCode::NONE,
        epoch: LeaderEpoch(7),
        leader: NodeId(2),
        leader_endpoints: vec![place()],
        body,
    }
}

fn over_the_wire<M: Message>(message: &M) -> M {
    let version = M::VERSIONS.max;
    M::from_bytes(message.to_bytes(version).unwrap(), version).unwrap()
}

fn travels<M: WireMessage + PartialEq + Debug>(message: &M, responses: &[QuorumResponse])
where
    M::Carrier: Clone,
    <M::Carrier as Api>::Response: Message,
{
    let carrier = over_the_wire(&message.to_api_request(&link()));
    assert_eq!(M::from_api_request(carrier.clone(), &link()).as_ref(), Ok(message));
    let other = WireContext { cluster_id: "another".into(), ..link() };
    let foreign = M::from_api_request(carrier, &other);
    assert_eq!(foreign, Err(ErrorCode::INCONSISTENT_CLUSTER_ID));
    for sent in responses {
        let carrier = over_the_wire(&M::to_api_response(sent, &link()));
        assert_eq!(M::from_api_response(carrier, &link()).as_ref(), Ok(sent));
    }
    let rejected = over_the_wire(&M::error_response(ErrorCode::INCONSISTENT_CLUSTER_ID));
    let rejected = M::from_api_response(rejected, &link()).unwrap();
    assert_eq!(rejected.error, ErrorCode::INCONSISTENT_CLUSTER_ID);
    assert!(rejected.leader_endpoints.is_empty() && rejected.leader == NodeId::NONE);
}

#[test]
fn votes_travel() {
    let request = VoteRequest {
        voter: key(1),
        candidate: key(3),
        epoch: LeaderEpoch(8),
        last_epoch: LeaderEpoch(7),
        end_offset: Offset(1234),
        pre_vote: true,
    };
    let rejected = QuorumResponse {
        error: ErrorCode::FENCED_LEADER_EPOCH,
        ..respond(ResponseBody::Vote { granted: false })
    };
    travels(&request, &[respond(ResponseBody::Vote { granted: true }), rejected]);
}

#[test]
fn the_beginning_and_the_end_of_an_epoch_travel() {
    let begin = BeginQuorumEpochRequest {
        voter: key(1),
        leader: NodeId(2),
        epoch: LeaderEpoch(7),
        endpoints: vec![place()],
    };
    travels(&begin, &[respond(ResponseBody::BeginQuorumEpoch)]);
    let end = EndQuorumEpochRequest {
        leader: NodeId(2),
        epoch: LeaderEpoch(7),
        preferred: vec![key(3), key(1)],
    };
    travels(&end, &[respond(ResponseBody::EndQuorumEpoch)]);
}

fn batch_of(base: i64, content: BatchContent) -> ReplicatedBatch {
    let append = LeaderBatch {
        base_offset: Offset(base),
        epoch: LeaderEpoch(7),
        timestamp: Timestamp(1),
        content,
    };
    ReplicatedBatch {
        base_offset: append.base_offset,
        end_offset: append.end_offset(),
        epoch: append.epoch,
        control: append.control(),
        bytes: batch::encode_batch(&append).unwrap(),
    }
}

fn fetch() -> FetchRequest {
    FetchRequest {
        replica: key(3),
        epoch: LeaderEpoch(7),
        fetch_offset: Offset(40),
        last_epoch: LeaderEpoch(6),
        high_watermark: Some(Offset(39)),
        max_wait: Duration::from_millis(500),
        max_bytes: 1 << 20,
    }
}

/// Otherwise Apache Kafka would reject the votes and fetches of a member with an empty log.
#[test]
fn an_empty_log_is_encoded_as_in_apache_kafka() {
    let empty =
        FetchRequest { fetch_offset: Offset::ZERO, last_epoch: LeaderEpoch::NONE, ..fetch() };
    let carrier = empty.to_api_request(&link());
    assert_eq!(carrier.topics[0].partitions[0].last_fetched_epoch, LeaderEpoch(0));
    travels(&empty, &[]);
    let request = VoteRequest {
        voter: key(1),
        candidate: key(3),
        epoch: LeaderEpoch(1),
        last_epoch: LeaderEpoch::NONE,
        end_offset: Offset::ZERO,
        pre_vote: false,
    };
    let carrier = request.to_api_request(&link());
    assert_eq!(carrier.topics[0].partitions[0].last_offset_epoch, LeaderEpoch(0));
    travels(&request, &[]);
}

/// A member whose log shares no epoch with the leader's must truncate it instead of fetching
/// forever.
#[test]
fn logs_without_a_common_epoch_diverge() {
    let diverging = |epoch| {
        let end_offset = Offset::ZERO;
        respond(ResponseBody::Fetch(QuorumFetchResult::Diverging { epoch, end_offset }))
    };
    let carried = FetchRequest::to_api_response(&diverging(LeaderEpoch::NONE), &link());
    let arrived = FetchRequest::from_api_response(over_the_wire(&carried), &link());
    assert_eq!(arrived, Ok(diverging(LeaderEpoch(0))));
}

#[test]
fn the_log_travels_byte_for_byte() {
    let voters = [voter(1), voter(2), voter(3)].into_iter().collect();
    let batches = vec![
        batch_of(40, BatchContent::Records(vec![Bytes::from_static(b"\x01\0\0"), Bytes::new()])),
        batch_of(42, BatchContent::Membership(QuorumMembership { kraft_version: 1, voters })),
    ];
    let high_watermark = Some(Offset(40));
    let body = |fetched| respond(ResponseBody::Fetch(fetched));
    let nothing = QuorumResponse {
        error: ErrorCode::FENCED_LEADER_EPOCH,
        ..body(QuorumFetchResult::Nothing)
    };
    let responses = [
        body(QuorumFetchResult::Batches { high_watermark, batches: batches.clone() }),
        body(QuorumFetchResult::Batches { high_watermark: None, batches: Vec::new() }),
        body(QuorumFetchResult::Diverging { epoch: LeaderEpoch(5), end_offset: Offset(30) }),
        body(QuorumFetchResult::Snapshot(SnapshotId {
            end_offset: Offset(9),
            epoch: LeaderEpoch(2),
        })),
        nothing,
    ];
    travels(&fetch(), &responses);
    travels(&FetchRequest { high_watermark: None, ..fetch() }, &[]);

    // A batch truncated at the end arrives with the next fetch; a corrupt one is rejected.
    let mut sent = FetchRequest::to_api_response(&responses[0], &link());
    let records = &mut sent.responses[0].partitions[0].records.as_mut().unwrap().0;
    let whole = records.clone();
    *records = whole.slice(..whole.len() - 1);
    let found = FetchRequest::from_api_response(sent.clone(), &link()).unwrap();
    let one = QuorumFetchResult::Batches { high_watermark, batches: vec![batches[0].clone()] };
    assert_eq!(found.body, ResponseBody::Fetch(one));
    let mut damaged = whole.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    sent.responses[0].partitions[0].records.as_mut().unwrap().0 = damaged.into();
    assert!(FetchRequest::from_api_response(sent, &link()).is_err());
}

#[test]
fn chunks_of_snapshots_travel() {
    let snapshot = SnapshotId { end_offset: Offset(9), epoch: LeaderEpoch(2) };
    let request = FetchSnapshotRequest {
        replica: key(3),
        epoch: LeaderEpoch(7),
        snapshot,
        position: 4096,
        max_bytes: 1 << 20,
    };
    let bytes = Bytes::from_static(b"piece");
    let piece = SnapshotChunk { snapshot, size: 5000, position: 4096, bytes };
    travels(&request, &[respond(ResponseBody::FetchSnapshot(piece))]);
}

#[test]
fn a_voters_endpoint_travels() {
    let request = UpdateVoterRequest { epoch: LeaderEpoch(7), voter: voter(3) };
    travels(&request, &[respond(ResponseBody::UpdateVoter)]);
}

/// Also checks that an administrator gets the reason for a rejected change.
#[test]
fn changes_of_voters_travel() {
    let done = |body| super::rejected(ErrorCode::NONE, body);
    let added = AddVoterRequest { voter: voter(3), ack_when_committed: false };
    travels(&added, &[done(ResponseBody::AddVoter)]);
    let removed = RemoveVoterRequest { voter: key(3) };
    travels(&removed, &[done(ResponseBody::RemoveVoter)]);
    let rejection = RemoveVoterRequest::error_response(ErrorCode::VOTER_NOT_FOUND);
    assert!(rejection.error_message.is_some_and(|text| text.contains("no voter")));

    let mut nowhere = added.to_api_request(&link());
    nowhere.listeners.clear();
    let mut without_id = added.to_api_request(&link());
    without_id.voter_directory_id = Uuid::ZERO;
    for wrong in [nowhere, without_id] {
        assert_eq!(
            AddVoterRequest::from_api_request(wrong, &link()),
            Err(ErrorCode::INVALID_REQUEST)
        );
    }
}

#[test]
fn only_the_metadata_log_is_accepted() {
    let carrier = fetch().to_api_request(&link());
    let mut twice = carrier.clone();
    twice.topics.push(twice.topics[0].clone());
    let mut other = carrier.clone();
    other.topics[0].topic_id = Uuid::from_u128(2);
    let mut partition = carrier;
    partition.topics[0].partitions[0].partition.0 = 1;
    for wrong in [twice, other, partition] {
        assert_eq!(FetchRequest::from_api_request(wrong, &link()), Err(ErrorCode::INVALID_REQUEST));
    }
}
