//! Jobs whose disk or controller keeps failing, in virtual time.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::metadata_record::{
    ConfigRecord, MetadataRecord, PartitionRecord, TopicRecord,
};
use milena_replication::replicas::maintenance;
use milena_storage::disk::{DirectoryEntry, DiskSpace, OpenMode};
use milena_storage::{DirectoryOptions, Disk, LogDirectory, RealDisk};
use parking_lot::Mutex;

use super::*;
use crate::broker::Broker;
use crate::node::serve::maintenance_context;

const NODE: NodeId = NodeId(1);
const VALUE: [u8; 1_000] = [0; 1_000];

#[tokio::test(start_paused = true)]
async fn failing_retention_is_a_problem_until_it_succeeds() {
    let node = MaintainedNode::start(&[("retention.ms", "604800000")]);
    // The segment that follows the expired one.
    node.fail("/t-0/00000000000000000002.log");
    node.until_problems(&[("retention", Some(0))]).await;
    assert_eq!(node.record_counts(), [2, 0]);
    node.recover().await;
    assert_eq!(node.record_counts(), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn failing_compaction_is_a_problem_and_holds_up_no_other_log() {
    // The logs are equally dirty, so either may go first.
    for (failing, counts) in [(0, [2, 1]), (1, [1, 2])] {
        let node =
            MaintainedNode::start(&[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1")]);
        node.fail(&format!("/t-{failing}/00000000000000000000.log.cleaned"));
        node.until_problems(&[("compaction", Some(failing))]).await;
        assert_eq!(node.record_counts(), counts);
        node.recover().await;
        assert_eq!(node.record_counts(), [1, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_deletion_is_a_problem_and_holds_up_no_other_log() {
    let node = MaintainedNode::start(&[]);
    let exist = || ["t-0", "t-1"].map(|name| node.root.path().join(name).exists());
    node.fail("/t-0.");
    node.apply(&[RemoveTopicRecord { topic_id: TOPIC_ID }.into()]);
    node.until_problems(&[("log deletion", Some(0))]).await;
    assert_eq!(exist(), [true, false]);
    node.recover().await;
    assert_eq!(exist(), [false, false]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_log_is_a_problem_until_it_can_be_unlinked() {
    let node = MaintainedNode::start(&[("file.delete.delay.ms", "0")]);
    std::fs::create_dir(node.root.path().join("t-0/obstacle")).unwrap();
    node.apply(&[RemoveTopicRecord { topic_id: TOPIC_ID }.into()]);
    node.until_problems(&[("retention", None)]).await;
    let mut paths = std::fs::read_dir(node.root.path()).unwrap().map(|it| it.unwrap().path());
    let left = paths.find(|path| path.join("obstacle").exists()).unwrap();
    std::fs::remove_dir(left.join("obstacle")).unwrap();
    node.until_problems(&[]).await;
    assert!(!left.exists());
}

#[tokio::test(start_paused = true)]
async fn isr_changes_are_a_problem_while_they_do_not_reach_the_controller() {
    let cluster = with_record(&[]).await;
    let problems = || cluster.broker(1).metrics.observed.problems.current();
    cluster.cut_off(1);
    cluster.append(1, "second", 1);
    eventually("it is a problem", || problems().iter().any(|it| it.source == "ISR changes")).await;
    cluster.heal(1);
    eventually("it has recovered", || problems().is_empty()).await;
}

/// The only replica of two partitions, each with two ancient records of one key.
struct MaintainedNode {
    broker: Arc<Broker>,
    disk: Arc<ExhaustedDisk>,
    root: tempfile::TempDir,
}

impl MaintainedNode {
    /// The jobs begin at the next await.
    fn start(configs: &[(&'static str, &'static str)]) -> Self {
        let (root, disk) = (tempfile::tempdir().unwrap(), Arc::new(ExhaustedDisk::default()));
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NODE) };
        let directory = Arc::new(LogDirectory::open(root.path(), options, disk.clone()).unwrap());
        let node = Self { broker: broker(NODE, vec![directory], MAX_LAG), disk, root };
        node.apply(&topic_records(configs));
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for _ in 0..2 {
            batch.append(Timestamp(1), Some(&b"key"[..]), Some(&VALUE[..]), &[]);
        }
        let batch = batch.build().unwrap().to_vec();
        for partition in node.broker.replicas.all() {
            partition.append_as_leader(parsed(&batch), 1, Timestamp(1), None).unwrap();
        }
        let (context, diagnostics) = (maintenance_context(&node.broker), &node.broker.diagnostics);
        maintenance::spawn_tasks(&context, &diagnostics.tasks, &diagnostics.jobs);
        node
    }

    fn apply(&self, records: &[MetadataRecord]) {
        let before = self.broker.metadata.image_owned();
        let mut image = (*before).clone();
        for record in records {
            image.replay(image.offset().plus(1), LeaderEpoch(1), record).unwrap();
        }
        publish(&self.broker, &image, &MetadataChanges::between(&before, &image));
    }

    fn record_counts(&self) -> [u64; 2] {
        [0, 1].map(|index| {
            let partition = self.broker.replicas.hosting(&TOPIC_ID, PartitionIndex(index)).unwrap();
            partition.reader().size_bytes() / VALUE.len() as u64
        })
    }

    fn fail(&self, part_of_path: &str) {
        *self.disk.0.lock() = Some(part_of_path.to_owned());
    }

    async fn recover(&self) {
        *self.disk.0.lock() = None;
        self.until_problems(&[]).await;
    }

    /// Maintains the directory until exactly these jobs fail, for these partitions.
    async fn until_problems(&self, expected: &[(&str, Option<i32>)]) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(1_200);
        let mut checks = tokio::time::interval(Duration::from_secs(7));
        loop {
            let is_in_time = checks.tick().await < deadline;
            let maintained = self.broker.replicas.directories()[0].maintain();
            let problems = self.broker.metrics.observed.problems.current();
            let found = problems.iter().map(|problem| {
                (problem.source.as_str(), problem.resource.as_ref().and_then(|it| it.partition))
            });
            if found.eq(expected.iter().copied()) {
                return;
            }
            assert!(is_in_time, "{problems:?} instead of {expected:?}, after {maintained:?}");
        }
    }
}

fn topic_records(configs: &[(&'static str, &'static str)]) -> Vec<MetadataRecord> {
    let mut records =
        vec![MetadataRecord::from(TopicRecord { name: TOPIC.into(), topic_id: TOPIC_ID })];
    for &(name, value) in configs {
        records.push(MetadataRecord::from(ConfigRecord {
            resource_type: ConfigResource::TOPIC,
            resource_name: TOPIC.into(),
            name: name.into(),
            value: Some(value.into()),
        }));
    }
    for index in 0..2 {
        records.push(MetadataRecord::from(PartitionRecord {
            replicas: vec![NODE],
            isr: vec![NODE],
            directories: vec![Uuid::UNASSIGNED_DIRECTORY],
            ..partition_record(PartitionIndex(index))
        }));
    }
    records
}

/// Lacks the memory to create the paths that contain a text. It never syncs, and is never full.
#[derive(Debug, Default)]
struct ExhaustedDisk(Mutex<Option<String>>);

impl ExhaustedDisk {
    fn admit(&self, path: &Path) -> io::Result<()> {
        let fails = self.0.lock().as_deref().is_some_and(|it| path.to_string_lossy().contains(it));
        if fails { Err(io::Error::from_raw_os_error(libc::ENOMEM)) } else { Ok(()) }
    }
}

impl Disk for ExhaustedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        self.admit(path)?;
        RealDisk.open(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.admit(to)?;
        RealDisk.rename(from, to)
    }

    fn space(&self, _: &Path) -> io::Result<Option<DiskSpace>> {
        Ok(None)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        RealDisk.write_at(file, bytes, position)
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        RealDisk.allocate(file, start, end)
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        RealDisk.set_len(file, len)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        RealDisk.list(path)
    }

    fn sync_data(&self, _: &File) -> io::Result<()> {
        Ok(())
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}
