//! Share groups end to end: the client's share consumer, offsets, deletion, and the feature flag
//! that disables them.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, LevelChange};
use milena_client::client::Client;
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions, SharedRecord};
use milena_protocol::api::Request;
use milena_protocol::api::alter_share_group_offsets::AlterShareGroupOffsetsRequest;
use milena_protocol::api::delete_share_group_offsets::DeleteShareGroupOffsetsRequest;
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use milena_protocol::api::share_acknowledge::ShareAcknowledgeRequest;
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::api::share_group_describe::ShareGroupDescribeRequest;
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};

use super::member::configure;
use super::{QueueNode, TOPIC};

/// Longer than any response takes, so that a hung test ends.
const TIMEOUT: Duration = Duration::from_secs(30);

fn consumer(client: &Client, group: &str) -> ShareConsumer {
    ShareConsumer::join(client, [TOPIC], ShareOptions::new(group))
}

async fn take(consumer: &mut ShareConsumer) -> Vec<SharedRecord> {
    consumer.poll(TIMEOUT).await.unwrap()
}

fn display(records: &[SharedRecord]) -> Vec<(i64, i16)> {
    records.iter().map(|record| (record.offset.0, record.delivery_count)).collect()
}

/// Completed records are not redelivered, and released ones are not lost.
#[tokio::test(flavor = "multi_thread")]
async fn the_share_consumer_says_what_became_of_each_record() {
    let node = QueueNode::start(&[]).await;
    // A member that joins right after the response starts where the setting says.
    configure(&node.servers(), "readers", "share.auto.offset.reset", "earliest").await;
    node.produce(4).await;
    let client = node.client().await;
    let mut one = consumer(&client, "readers");
    let records = take(&mut one).await;
    assert_eq!(display(&records), [(0, 1), (1, 1), (2, 1), (3, 1)]);
    assert_eq!(records[2].value.as_deref(), Some(&b"2"[..]));
    one.acknowledge(&records[0], Acknowledgement::Accept);
    one.acknowledge(&records[1], Acknowledgement::Release);
    one.acknowledge(&records[2], Acknowledgement::Reject);
    one.flush().await.unwrap();
    let again = take(&mut one).await;
    assert_eq!(display(&again), [(1, 2)]);
    // What it has not acknowledged goes to others when it leaves.
    one.close().await.unwrap();
    let mut other = consumer(&client, "readers");
    let rest = take(&mut other).await;
    assert_eq!(display(&rest), [(1, 2), (3, 1)]);
    for record in &rest {
        other.acknowledge(record, Acknowledgement::Accept);
    }
    assert!(other.poll(Duration::from_millis(1)).await.unwrap().is_empty());
    other.close().await.unwrap();
    let admin = Admin::new(client);
    let known = admin.share_group_offsets("readers").await.unwrap();
    let position = known[&(TOPIC.to_owned(), PartitionIndex(0))];
    assert_eq!((position.start, position.lag), (Offset(4), Some(0)));
}

/// Administrators can reset a group's offsets, but not while it has members.
#[tokio::test(flavor = "multi_thread")]
async fn offsets_are_moved_and_groups_deleted_while_nobody_reads() {
    let node = QueueNode::start(&[]).await;
    node.produce(5).await;
    let client = node.client().await;
    let admin = Admin::new(client.clone());
    let place = (TOPIC.to_owned(), PartitionIndex(0));
    let to = |offset| BTreeMap::from([(place.clone(), Offset(offset))]);
    // This creates the group.
    let moved = admin.set_share_group_offsets("moved", &to(3)).await.unwrap();
    assert!(moved[0].1.is_ok(), "{moved:?}");
    let known = admin.share_group_offsets("moved").await.unwrap()[&place];
    assert_eq!((known.start, known.lag), (Offset(3), Some(2)));
    let mut one = consumer(&client, "moved");
    assert_eq!(display(&take(&mut one).await), [(3, 1), (4, 1)]);
    let group = admin.describe_group("moved").await.unwrap();
    assert_eq!((group.kind, group.state.as_str(), group.members.len()), ("share", "Stable", 1));
    let code = |rejected: ClientError| rejected.code();
    let rejected = admin.set_share_group_offsets("moved", &to(0)).await.unwrap_err();
    assert_eq!(code(rejected), Some(ErrorCode::NON_EMPTY_GROUP));
    let rejected = admin.delete_group("moved").await.unwrap_err();
    assert_eq!(code(rejected), Some(ErrorCode::NON_EMPTY_GROUP));
    one.close().await.unwrap();
    // Leaders that have the old state must not bring it back.
    admin.set_share_group_offsets("moved", &to(1)).await.unwrap();
    let mut other = consumer(&client, "moved");
    assert_eq!(display(&take(&mut other).await), [(1, 1), (2, 1), (3, 1), (4, 1)]);
    other.close().await.unwrap();
    admin.delete_group("moved").await.unwrap();
    assert!(admin.share_group_offsets("moved").await.unwrap().is_empty());
    let rejected = admin.describe_group("moved").await.unwrap_err();
    assert_eq!(code(rejected), Some(ErrorCode::GROUP_ID_NOT_FOUND));
}

/// Clients must not use share groups while older brokers in the cluster do not support them.
#[tokio::test(flavor = "multi_thread")]
async fn every_share_api_is_rejected_while_the_feature_is_off() {
    let node = QueueNode::start(&[]).await;
    let client = node.client().await;
    let off = [("share.version".to_owned(), 0)];
    let admin = Admin::new(client.clone());
    admin.update_features(&off, LevelChange::Downgrade, false).await.unwrap();
    let connection = client.any().await.unwrap();
    async fn code<R: Request>(
        connection: &milena_client::connection::Connection,
        request: R,
        code: impl Fn(R::Response) -> ErrorCode,
    ) {
        let response = connection.ask(&request).await.unwrap();
        assert_eq!(code(response), ErrorCode::UNSUPPORTED_VERSION, "{:?}", R::KEY);
    }
    let (group, member) = (Some("g".into()), Some("m".into()));
    let heartbeat = ShareGroupHeartbeatRequest { member_id: "m".into(), ..Default::default() };
    code(&connection, heartbeat, |response| response.error_code).await;
    let groups = ShareGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    code(&connection, groups, |response| response.groups[0].error_code).await;
    let fetch = ShareFetchRequest {
        group_id: group.clone(),
        member_id: member.clone(),
        ..Default::default()
    };
    code(&connection, fetch, |response| response.error_code).await;
    let done = ShareAcknowledgeRequest { group_id: group, member_id: member, ..Default::default() };
    code(&connection, done, |response| response.error_code).await;
    let requested = DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics: None };
    let offsets =
        DescribeShareGroupOffsetsRequest { groups: vec![requested], ..Default::default() };
    code(&connection, offsets, |response| response.groups[0].error_code).await;
    code(&connection, AlterShareGroupOffsetsRequest::default(), |response| response.error_code)
        .await;
    code(&connection, DeleteShareGroupOffsetsRequest::default(), |response| response.error_code)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_not_part_of_the_lag() {
    let node = QueueNode::start(&[]).await;
    node.produce(9).await;
    let admin = Admin::new(node.client().await);
    let partition = (TOPIC.to_owned(), PartitionIndex(0));
    let start = BTreeMap::from([(partition.clone(), Offset(0))]);
    admin.set_share_group_offsets("idle", &start).await.unwrap();
    for (deleted_before, lag) in [(0, 9), (4, 5), (9, 0)] {
        admin.delete_records(TOPIC, partition.1, Some(Offset(deleted_before))).await.unwrap();
        assert_eq!(admin.share_group_offsets("idle").await.unwrap()[&partition].lag, Some(lag));
    }
}
