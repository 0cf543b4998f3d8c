//! Partitions come and go without disturbing the others of their lane.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::ids::BrokerEpoch;
use milena_protocol::metadata_record::{MetadataRecord, PartitionRecord, TopicRecord};
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_replication::replicas::fetcher::network::{LeaderChannel, LeaderConnector};
use milena_replication::replicas::partition::{AppendReceipt, Partition, TxnMarker};
use milena_storage::disk::{DiskCalls, FaultDisk};
use tokio::time::{Instant, timeout};

use super::*;

const OTHER: Uuid = Uuid::from_u128(11 << 64);
/// Well below a fetch's wait, on the paused clock.
const PROMPTLY: Duration = Duration::from_millis(50);

/// The records of another topic, led by 1.
fn other_topic(partitions: i32) -> Vec<MetadataRecord> {
    let partition = |index| {
        PartitionRecord { topic_id: OTHER, ..partition_record(PartitionIndex(index)) }.into()
    };
    let topic = TopicRecord { name: "other".into(), topic_id: OTHER };
    std::iter::once(topic.into()).chain((0..partitions).map(partition)).collect()
}

async fn produce_to_other(cluster: &ReplicationCluster) {
    let partition = cluster.broker(1).replicas.leading(&OTHER, PARTITION).unwrap();
    let placed = partition.append_as_leader(parsed(&batch("v")), -1, Timestamp(1), None).unwrap();
    let acknowledged = timeout(PROMPTLY, partition.acknowledged(placed.acknowledgement));
    acknowledged.await.expect("a follower has waited for its earlier fetch").unwrap();
}

/// The connections and the sessions that nodes 2 and 3 have opened.
fn opened(cluster: &ReplicationCluster) -> [(usize, usize); 2] {
    [2, 3].map(|node| (cluster.world.connections(node), cluster.world.sessions(node)))
}

/// A cluster whose followers each have a waiting fetch.
async fn idle_cluster() -> ReplicationCluster {
    let cluster = with_record(&[]).await;
    is_copied(&cluster, &[1, 2, 3]).await;
    assert_eq!(opened(&cluster), [(1, 1); 2]);
    cluster
}

#[tokio::test(start_paused = true)]
async fn topics_come_and_go_within_the_connection_and_the_session() {
    let cluster = idle_cluster().await;
    cluster.world.write(&other_topic(3));
    produce_to_other(&cluster).await;
    cluster.world.write(&[RemoveTopicRecord { topic_id: OTHER }.into()]);
    cluster.produce(1, "second").await;
    is_copied(&cluster, &[1, 2, 3]).await;
    assert_eq!(opened(&cluster), [(1, 1); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_epoch_keeps_the_connection_and_the_session() {
    let cluster = idle_cluster().await;
    cluster.world.write(&other_topic(1));
    produce_to_other(&cluster).await;
    let epoch = cluster.metadata().leader_epoch;
    cluster.elect(1, &[1, 2, 3]);
    assert!(cluster.metadata().leader_epoch > epoch);
    timeout(PROMPTLY, cluster.produce(1, "second")).await.unwrap();
    assert_eq!(opened(&cluster), [(1, 1); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_reassignment_opens_only_a_lane_for_the_copy() {
    let cluster = idle_cluster().await;
    cluster.world.write(&other_topic(1));
    produce_to_other(&cluster).await;
    have_replicas(&cluster, &[1, 2], Some(&[1, 2]));
    produce_to_other(&cluster).await;
    have_replicas(&cluster, &[1, 2, 3], None);
    let lanes = Arc::clone(cluster.broker(3).replicas.lanes());
    assert!(lanes.lane_of(cluster.partition(3).key()).unwrap().is_copying);
    eventually("the copy has ended", || cluster.isr() == [1, 2, 3] && lanes.count() == 1).await;
    timeout(PROMPTLY, cluster.produce(1, "second")).await.unwrap();
    is_copied(&cluster, &[1, 2, 3]).await;
    assert_eq!(opened(&cluster), [(1, 1), (2, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_the_leader_does_not_know_yet_is_retried_within_the_session() {
    let cluster = idle_cluster().await;
    cluster.cut_off(1);
    cluster.world.write(&other_topic(1));
    cluster.reconnect(1);
    let (before, began_at) = (cluster.world.fetches(2), Instant::now());
    eventually("a retry", || cluster.world.fetches(2) >= before + 3).await;
    assert!(began_at.elapsed() < PROMPTLY, "the retry has waited for a fetch");
    cluster.heal(1);
    produce_to_other(&cluster).await;
    assert_eq!(opened(&cluster), [(1, 1); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_cannot_be_interrupted_is_abandoned_only_if_it_gets_no_records() {
    for (has_traffic, expected) in [(true, (1, 1)), (false, (2, 2))] {
        let cluster = idle_cluster().await;
        cluster.world.has_foreign_leaders.store(true, Ordering::Relaxed);
        cluster.world.write(&other_topic(1));
        tokio::time::advance(PROMPTLY / 10).await;
        if has_traffic {
            cluster.produce(1, "second").await;
        }
        produce_to_other(&cluster).await;
        assert_eq!(opened(&cluster), [expected; 2]);
    }
}

/// Appends a marker that every replica syncs.
fn append_abort_marker(partition: &Partition) -> AppendReceipt {
    let marker = TxnMarker {
        producer: ProducerIdentity { id: ProducerId(7), epoch: ProducerEpoch(0) },
        is_commit: false,
        coordinator_epoch: LeaderEpoch(0),
        is_raised: false,
    };
    partition.append_marker(marker, Timestamp(1)).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_waiting_fetch_does_not_delay_the_acknowledgement_of_a_sync() {
    for is_foreign in [false, true] {
        let cluster = idle_cluster().await;
        cluster.world.write(&other_topic(1));
        produce_to_other(&cluster).await;
        cluster.world.has_foreign_leaders.store(is_foreign, Ordering::Relaxed);
        let leader = cluster.partition(1);
        let requirement = append_abort_marker(&leader).acknowledgement;
        timeout(PROMPTLY, leader.acknowledged(requirement)).await.unwrap().unwrap();
        let flushed = [2, 3].map(|node| cluster.partition(node).reader().offsets().flushed_offset);
        assert_eq!(flushed, [requirement.end; 2]);
        timeout(PROMPTLY, cluster.produce(1, "second")).await.unwrap();
        assert_eq!(opened(&cluster), [(1, 1); 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_of_no_bytes_acknowledges_a_followers_offset_and_reads_nothing() {
    let mut cluster = with_record(&[]).await;
    cluster.kill(2).await;
    cluster.kill(3).await;
    cluster.append(1, "second", -1);
    cluster.append(1, "third", -1);
    for (node, epoch) in [(2, 102), (3, 103)] {
        let mut request = consume("", 2);
        request.replica_state.replica_id = NodeId(node);
        request.replica_state.replica_epoch = BrokerEpoch(epoch);
        (request.max_wait_ms, request.max_bytes, request.session_epoch) = (0, 0, -1);
        let response = fetch(cluster.broker(1), request).await;
        let records = &response.responses[0].partitions[0].records;
        assert!(records.as_ref().is_none_or(|it| it.0.is_empty()));
    }
    assert_eq!(cluster.ends(1), (Offset(3), Offset(2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_acknowledges_only_other_partitions_while_a_sync_hangs() {
    let (mut cluster, disk) = (ReplicationCluster::wired(), Arc::new(FaultDisk::new()));
    cluster.start_with(4, Some(disk.clone()));
    let (leader, follower) = (cluster.broker(1), cluster.broker(4));
    let directories = follower.replicas.directories();
    let [marked, plain] = [1, 2].map(PartitionIndex).map(|index| {
        let nodes = vec![NodeId(1), NodeId(4)];
        let record = PartitionRecord {
            replicas: nodes.clone(),
            isr: nodes,
            directories: vec![Uuid::UNASSIGNED_DIRECTORY, directories[1].id()],
            ..partition_record(index)
        };
        cluster.world.write(&[record.into()]);
        leader.replicas.hosting(&TOPIC_ID, index).unwrap()
    });
    let produce = async |partition: &Arc<Partition>| {
        let placed = partition.append_as_leader(parsed(&batch("v")), -1, Timestamp(1), None);
        let acknowledged = partition.acknowledged(placed.unwrap().acknowledgement);
        timeout(TIMEOUT / 2, acknowledged).await.expect("the follower has stopped").unwrap();
    };
    produce(&marked).await;
    produce(&plain).await;

    let hang = disk.hang(directories[1].path(), DiskCalls::Syncs);
    let requirement = append_abort_marker(&marked).acknowledgement;
    marked.begin_sync(requirement.end);
    eventually("the follower syncs the marker", || hang.waiting() > 0).await;
    for _ in 0..3 {
        produce(&plain).await;
    }
    assert_eq!(marked.lead_view().unwrap().lags, [(NodeId(4), 1)]);
    drop(hang);
    timeout(TIMEOUT / 2, marked.acknowledged(requirement)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_fetch_is_interrupted_over_the_wire() {
    let mut cluster = ReplicationCluster::wired();
    cluster.kill(2).await;
    cluster.kill(3).await;
    let leader = cluster.broker(1);
    let connector =
        BrokerConnector::new(PeerPurpose::Replication, &leader.config, leader.metadata.clone());
    let mut connection = connector.connect(NodeId(1)).await.unwrap();
    let mut request = consume("", 0);
    request.replica_state.replica_id = NodeId(2);
    request.replica_state.replica_epoch = BrokerEpoch(102);
    (request.max_wait_ms, request.min_bytes, request.session_epoch) = (i32::MAX, 1, 0);
    // The interruption arrives together with the fetch, or while that waits.
    for is_waiting in [false, true] {
        let sessions = leader.replicas.fetch_sessions().count();
        connection.send(&request).unwrap();
        if is_waiting {
            let has_session = || leader.replicas.fetch_sessions().count() > sessions;
            tokio::select! {
                early = connection.receive() => panic!("the fetch did not wait: {early:?}"),
                () = eventually("the fetch waits", has_session) => {}
            }
        }
        assert!(connection.interrupt(&FetchRequest { session_epoch: -1, ..Default::default() }));
        let response = connection.receive().await;
        assert_eq!(response.unwrap().responses[0].partitions[0].error_code, ErrorCode::NONE);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_frozen_directory_holds_up_neither_other_directories_nor_changes_of_lanes() {
    let (mut cluster, disk) = (ReplicationCluster::wired(), Arc::new(FaultDisk::new()));
    cluster.start_with(4, Some(disk.clone()));
    let (leader, follower) = (cluster.broker(1), cluster.broker(4));
    let directories = follower.replicas.directories();
    let place = |index: usize| {
        let nodes = vec![NodeId(1), NodeId(4)];
        let directories = vec![Uuid::UNASSIGNED_DIRECTORY, directories[index].id()];
        let index = PartitionIndex(index as i32 + 1);
        let record = PartitionRecord {
            replicas: nodes.clone(),
            isr: nodes,
            directories,
            ..partition_record(index)
        };
        cluster.world.write(&[record.into()]);
        [&leader, &follower].map(|it| it.replicas.hosting(&TOPIC_ID, index).unwrap())
    };
    let ([healthy, healthy_copy], [frozen, frozen_copy]) = (place(0), place(1));

    let hang = disk.hang(directories[1].path(), DiskCalls::All);
    frozen.append_as_leader(parsed(&batch("v")), 1, Timestamp(1), None).unwrap();
    eventually("the follower waits for its disk", || hang.waiting() > 0).await;
    let lanes = follower.replicas.lanes();
    lanes.assign(&frozen_copy, NodeId(1));
    lanes.retry_leader(NodeId(1));
    lanes.announce();
    healthy.append_as_leader(parsed(&batch("v")), 1, Timestamp(1), None).unwrap();
    let ends = || [&healthy_copy, &frozen_copy].map(|it| it.reader().offsets().log_end_offset.0);
    eventually("the healthy directory replicates", || ends() == [1, 0]).await;
    drop(hang);
    eventually("the thawed directory replicates", || ends() == [1, 1]).await;
}
