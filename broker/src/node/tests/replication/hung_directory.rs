//! Metadata changes on a broker whose first data directory hangs. A change that waited for it would
//! never return, so each is applied with a time limit.

use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use futures_util::FutureExt;
use milena_cluster::configs::StaticValues;
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::alter_partition::{AlterPartitionRequest, AlterPartitionResponse};
use milena_protocol::ids::BrokerEpoch;
use milena_protocol::metadata_record::{
    ConfigRecord, MetadataRecord, PartitionRecord, TopicRecord,
};
use milena_replication::replicas::ReplicaManager;
use milena_replication::replicas::isr_changes::{self, ControllerChannel};
use milena_replication::replicas::partition::{AppendReceipt, Partition};
use milena_runtime::jobs::JobBoard;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::telemetry::metrics::Metrics;
use milena_storage::disk::{DiskCalls, DiskStall, FaultDisk};
use milena_storage::{DirectoryOptions, LogDirectory, RecordValidation};

use super::*;

const NODE: NodeId = NodeId(1);
const NEXT_TOPIC_ID: Uuid = Uuid::from_u128(77 << 64);
/// The partitions in the first and in the second directory.
const HUNG: i32 = 0;
const HEALTHY: i32 = 1;
const NOT_LEADER: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;

type Appended = Result<AppendReceipt, ProduceError>;

struct TwoDisks {
    manager: Arc<ReplicaManager>,
    disk: Arc<FaultDisk>,
    root: tempfile::TempDir,
}

impl TwoDisks {
    /// Leads one partition in each directory. Their follower never fetches.
    async fn new() -> Self {
        let (root, disk) = (tempfile::tempdir().unwrap(), Arc::new(FaultDisk::new()));
        let open = |name: &str| {
            let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NODE) };
            Arc::new(LogDirectory::open(&root.path().join(name), options, disk.clone()).unwrap())
        };
        let values = StaticValues::from([("replica.lag.time.max.ms".into(), "100".into())]);
        let directories = vec![open("a"), open("b")];
        let [a, b] = [0, 1].map(|index| directories[index].id());
        let manager = ReplicaManager::new(NODE, values, RecordValidation::Records, directories);
        let node = Self { manager: Arc::new(manager), disk, root };
        node.apply(&[topic(TOPIC_ID), created(TOPIC_ID, HUNG, a), created(TOPIC_ID, HEALTHY, b)]);
        eventually("both logs are open", || node.manager.count() == 2).await;
        node
    }

    fn apply(&self, records: &[MetadataRecord]) {
        let before = self.manager.image();
        let mut image = (*before).clone();
        for record in records {
            image.replay(image.offset().plus(1), LeaderEpoch(1), record).unwrap();
        }
        let (changes, manager) = (MetadataChanges::between(&before, &image), self.manager.clone());
        let (done, is_done) = mpsc::channel();
        std::thread::spawn(move || {
            manager.apply(&Arc::new(image), &changes);
            done.send(())
        });
        is_done.recv_timeout(TIMEOUT).expect("the image has waited for the hung directory");
    }

    fn partition(&self, index: i32) -> Arc<Partition> {
        self.manager.hosting(&TOPIC_ID, PartitionIndex(index)).unwrap()
    }

    fn hang(&self) -> DiskStall {
        self.disk.hang(&self.root.path().join("a"), DiskCalls::All)
    }

    /// Hangs the directory while an append holds the lock of its partition.
    fn hang_in_append(&self) -> (DiskStall, JoinHandle<Appended>) {
        let (hang, partition) = (self.hang(), self.partition(HUNG));
        let stuck = std::thread::spawn(move || append(&partition));
        hang.wait_for(1);
        (hang, stuck)
    }
}

fn append(partition: &Partition) -> Appended {
    partition.append_as_leader(parsed(&batch("value")), 1, Timestamp(1), None)
}

fn topic(topic_id: Uuid) -> MetadataRecord {
    TopicRecord { name: TOPIC.into(), topic_id }.into()
}

fn created(topic_id: Uuid, index: i32, directory: Uuid) -> MetadataRecord {
    let (replicas, directories) = (vec![NODE, NodeId(2)], vec![directory; 2]);
    let other = partition_record(PartitionIndex(index));
    PartitionRecord { topic_id, isr: replicas.clone(), replicas, directories, ..other }.into()
}

fn configured((name, value): (&'static str, &'static str)) -> MetadataRecord {
    let (resource_type, resource_name) = (ConfigResource::TOPIC, TOPIC.into());
    ConfigRecord { resource_type, resource_name, name: name.into(), value: Some(value.into()) }
        .into()
}

fn elected(index: i32, leader: i32) -> MetadataRecord {
    let (partition_id, leader) = (PartitionIndex(index), NodeId(leader));
    PartitionChangeRecord { topic_id: TOPIC_ID, partition_id, leader, ..Default::default() }.into()
}

#[tokio::test]
async fn roles_change_at_once_in_the_healthy_directory_and_after_the_thaw_in_the_other() {
    let node = TwoDisks::new().await;
    let (hang, _stuck) = node.hang_in_append();
    let (hung, healthy) = (node.partition(HUNG), node.partition(HEALTHY));
    for leader in [2, 1, 2, 1] {
        node.apply(&[elected(HUNG, leader), elected(HEALTHY, leader)]);
        eventually("the role changes", || healthy.leader() == NodeId(leader)).await;
        assert!(!hung.is_leading(), "it leads in an epoch that has ended");
    }
    drop(hang);
    eventually("it leads again", || hung.is_leading()).await;
    assert_eq!(hung.leader_epoch(), healthy.leader_epoch());
    append(&hung).unwrap();
}

#[tokio::test]
async fn a_deposed_leader_acknowledges_nothing() {
    let node = TwoDisks::new().await;
    let hung = node.partition(HUNG);
    let mut waiting = pin!(hung.acknowledged(append(&hung).unwrap().acknowledgement));
    assert!(waiting.as_mut().now_or_never().is_none());
    let (hang, stuck) = node.hang_in_append();
    node.apply(&[elected(HUNG, 2)]);
    let verdict = waiting.now_or_never();
    assert!(matches!(verdict, Some(Err(NotAcknowledged::Rejected(NOT_LEADER)))), "{verdict:?}");
    assert_eq!(node.manager.leading(&TOPIC_ID, hung.index()).err(), Some(NOT_LEADER));
    drop(hang);
    let late = stuck.join().unwrap();
    assert!(matches!(late, Err(ProduceError::Rejected(NOT_LEADER))), "{late:?}");
}

#[tokio::test]
async fn no_record_is_accepted_under_an_outdated_configuration() {
    let node = TwoDisks::new().await;
    let (hung, hang) = (node.partition(HUNG), node.hang());
    // The directory's thread hangs in this change, and the partition's lock stays free.
    node.apply(&[created(TOPIC_ID, 2, hung.directory_id())]);
    hang.wait_for(1);
    node.apply(&[configured(DURABLE)]);
    let early = std::thread::spawn({
        let hung = hung.clone();
        move || append(&hung)
    });
    eventually("the append is rejected", || early.is_finished()).await;
    assert!(matches!(early.join().unwrap(), Err(ProduceError::Rejected(NOT_LEADER))));
    drop(hang);
    eventually("records are accepted again", || append(&hung).is_ok()).await;
    assert!(hung.is_durable() && node.partition(2).is_durable());
}

#[tokio::test]
async fn a_replica_that_leaves_and_returns_during_a_hang_gets_the_new_configuration() {
    let node = TwoDisks::new().await;
    let (hung, (hang, _stuck)) = (node.partition(HUNG), node.hang_in_append());
    let assigned = |replicas: &[NodeId]| {
        MetadataRecord::from(PartitionChangeRecord {
            topic_id: TOPIC_ID,
            partition_id: hung.index(),
            replicas: Some(replicas.to_vec()),
            isr: Some(vec![NodeId(2)]),
            directories: Some(vec![Uuid::UNASSIGNED_DIRECTORY; replicas.len()]),
            ..Default::default()
        })
    };
    node.apply(&[elected(HUNG, 2)]);
    node.apply(&[assigned(&[NodeId(2)]), configured(DURABLE)]);
    node.apply(&[assigned(&[NodeId(2), NODE])]);
    drop(hang);
    eventually("it has the new configuration", || hung.is_durable()).await;
}

#[tokio::test]
async fn new_replicas_avoid_a_directory_that_hangs_while_idle() {
    let node = TwoDisks::new().await;
    let _hang = node.hang();
    node.apply(&[2, 3, 4].map(|index| created(TOPIC_ID, index, Uuid::UNASSIGNED_DIRECTORY)));
    eventually("all logs are open", || node.manager.count() == 5).await;
}

#[tokio::test]
async fn a_topic_that_is_recreated_during_a_hang_gets_new_logs() {
    let node = TwoDisks::new().await;
    let (old, (hang, _stuck)) = (node.partition(HUNG), node.hang_in_append());
    node.apply(&[RemoveTopicRecord { topic_id: TOPIC_ID }.into()]);
    assert!(!old.is_leading());
    let new = |index| created(NEXT_TOPIC_ID, index, Uuid::UNASSIGNED_DIRECTORY);
    node.apply(&[topic(NEXT_TOPIC_ID), new(HUNG), new(HEALTHY)]);
    let leading = |index| node.manager.leading(&NEXT_TOPIC_ID, PartitionIndex(index));
    eventually("the healthy directory has its new log", || leading(HEALTHY).is_ok()).await;
    let reports = node.manager.shared().next_directory_reports(usize::MAX).await;
    let waiting = reports.iter().find(|it| it.partition == old.index()).map(|it| it.directory);
    assert_eq!(waiting, Some(old.directory_id()), "the controller cannot demote the new replica");
    drop(hang);
    eventually("the other has its new log", || leading(HUNG).is_ok()).await;
    while node.manager.delete_next(0) || node.manager.delete_next(1) {}
    assert_eq!(append(&leading(HUNG).unwrap()).unwrap().appended.base_offset, Offset(0));
    let logs = node.manager.directories().iter().flat_map(|it| it.partitions());
    assert_eq!(logs.map(|log| log.topic_id).collect::<Vec<_>>(), [Some(NEXT_TOPIC_ID); 2]);
}

/// Passes on each request, and fails it.
struct FailingController(tokio::sync::mpsc::UnboundedSender<AlterPartitionRequest>);

impl ControllerChannel for FailingController {
    async fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> Result<AlterPartitionResponse, ErrorCode> {
        let _ = self.0.send(request);
        Err(ErrorCode::NETWORK_EXCEPTION)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isr_response_for_the_hung_directory_holds_up_no_other() {
    let node = TwoDisks::new().await;
    for partition in [HUNG, HEALTHY].map(|index| node.partition(index)) {
        append(&partition).unwrap();
    }
    let hung = node.partition(HUNG);
    eventually("it has proposed to shrink its ISR", || hung.tick().is_none()).await;
    let _hang = node.hang_in_append();
    node.manager.shared().register(BrokerEpoch(1));
    let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let metadata = Arc::new(MetadataCache::new(Arc::default()));
    let jobs = Arc::new(JobBoard::new(Arc::default(), metadata, Metrics::new()));
    tokio::spawn(isr_changes::run(node.manager.clone(), Arc::new(FailingController(sender)), jobs));
    for _ in 0..3 {
        let request = tokio::time::timeout(TIMEOUT, requests.recv()).await;
        request.expect("the healthy leader has stopped proposing");
    }
}
