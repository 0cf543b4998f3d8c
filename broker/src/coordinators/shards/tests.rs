//! Coordinators of a topic of which one partition is damaged.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use milena_cluster::configs::StaticValues;
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};
use milena_protocol::metadata_record::{MetadataRecord, PartitionRecord, TopicRecord};
use milena_protocol::record::{BatchBuilder, BatchOptions};
use milena_replication::replicas::ReplicaManager;
use milena_runtime::limits::state_budget::StateBudgets;
use milena_runtime::metadata::MetadataCache;
use milena_storage::{DirectoryOptions, LogDirectory, RealDisk, RecordValidation};

use super::super::shard::tests::EchoMachine;
use super::*;
use crate::controller::active_controller::ActiveController;

const TOPIC: &str = "t";
const TOPIC_ID: Uuid = Uuid::from_u128(9 << 64);
/// The position of the attributes in a batch, which name the compression codec.
const CODEC_AT: u64 = 22;

/// A topic of three partitions.
fn resources(root: &Path) -> CoordinatorResources {
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    let directory = LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap();
    let mut image = MetadataImage::default();
    let topic = TopicRecord { name: TOPIC.into(), topic_id: TOPIC_ID };
    let partition = |index| PartitionRecord {
        partition_id: PartitionIndex(index),
        topic_id: TOPIC_ID,
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        leader: NodeId(1),
        leader_epoch: LeaderEpoch(0),
        ..Default::default()
    };
    let records = [
        MetadataRecord::Topic(topic),
        MetadataRecord::Partition(partition(0)),
        MetadataRecord::Partition(partition(1)),
        MetadataRecord::Partition(partition(2)),
    ];
    for (offset, record) in (0..).zip(&records) {
        image.replay(Offset(offset), LeaderEpoch(1), record).unwrap();
    }
    let directories = vec![Arc::new(directory)];
    let validation = RecordValidation::Records;
    let replicas = ReplicaManager::new(NodeId(1), StaticValues::default(), validation, directories);
    let (image, replicas) = (Arc::new(image), Arc::new(replicas));
    replicas.apply(&image, &MetadataChanges::between(&MetadataImage::default(), &image));
    CoordinatorResources {
        metadata: Arc::new(MetadataCache::new(image)),
        replicas,
        controller: Arc::new(ActiveController::disconnected(NodeId(1))),
        setbacks: Arc::new(crate::coordinators::Setbacks::new(&Default::default(), Arc::default())),
        growth: Arc::new(GrowthLimits::new(Arc::new(StateBudgets::new(1 << 20)))),
    }
}

fn topic() -> InternalTopic {
    InternalTopic {
        name: TOPIC,
        partitions: 3,
        replication_factor: 1,
        configs: Vec::new(),
        compression: Default::default(),
        commit_timeout: Duration::ZERO,
    }
}

fn append(resources: &CoordinatorResources, index: i32, key: &[u8]) {
    let partition = resources.replicas.leading(&TOPIC_ID, PartitionIndex(index)).unwrap();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(1), Some(key), None, &[]);
    let (batch, epoch) = (batch.build().unwrap(), LeaderEpoch(0));
    partition.append_as_coordinator(&batch, epoch, Timestamp(1)).unwrap();
}

/// A damaged partition must not hide other partitions' groups, block their offset cleanup, or be
/// reread for every request.
#[tokio::test(start_paused = true)]
async fn a_damaged_partition_does_not_affect_the_others() {
    let root = tempfile::tempdir().unwrap();
    let resources = resources(root.path());
    append(&resources, 0, b"k");
    let path = root.path().join("t-0").join("00000000000000000000.log");
    let log = std::fs::File::options().write(true).open(path).unwrap();
    log.write_all_at(&[7], CODEC_AT).unwrap();

    let tries = Arc::new(AtomicUsize::new(0));
    let tried = Arc::clone(&tries);
    let make = move |partition: &Partition| {
        if partition.index() == PartitionIndex(0) {
            tried.fetch_add(1, Ordering::Relaxed);
        }
        EchoMachine
    };
    let shards = CoordinatorShards::new(topic(), resources, make, |_, _| {});
    for _ in 0..2 {
        let LoadedShards { shards: found, missing } = shards.all().await;
        let found: Vec<_> = found.iter().map(|shard| shard.partition().index()).collect();
        assert_eq!(found, [PartitionIndex(1), PartitionIndex(2)]);
        assert_eq!(missing, Some(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        assert_eq!(tries.load(Ordering::Relaxed), 1);
    }
    log.write_all_at(&[0], CODEC_AT).unwrap();
    tokio::time::advance(LOAD_RETRY_INTERVAL).await;
    let LoadedShards { shards: found, missing } = shards.all().await;
    assert_eq!((found.len(), missing), (3, None));
}
