//! A cluster with a bucket, and the topic `t`.

use std::path::PathBuf;
use std::process::{Command, Output};

use bytes::Bytes;
use milena_harness::milena;
use milena_harness::process::Connection;
use milena_harness::process::broker::{
    TOPIC, alter, create_replicated, fetch_request, list, produce, records_of, until,
};
use milena_harness::process::cluster::{Cluster, Node, topic};
use milena_harness::rest_client::call;
use milena_protocol::api::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::run::Batches;

pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;

/// A topic whose records leave the disk as soon as they are uploaded.
pub const OFFLOADED: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("local.retention.bytes", "0"), ("retention.ms", "-1")];

pub struct Tiered {
    pub cluster: Cluster,
    root: tempfile::TempDir,
}

impl Tiered {
    pub fn start(nodes: usize, more: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("bucket")).unwrap();
        let url = format!("milena.tier.url=file://{}/bucket", root.path().display());
        let settings = [
            url.as_str(),
            "milena.tier.upload.interval.ms=200",
            "remote.log.manager.task.interval.ms=100",
            "http.listeners=http://127.0.0.1:0",
        ];
        let cluster = Cluster::start(nodes, &[&settings, more].concat());
        cluster.until_live(&(1..=nodes as i32).collect::<Vec<_>>());
        Self { cluster, root }
    }

    /// Runs a command, against a node if one is up.
    pub fn output(&self, arguments: &[&str]) -> Output {
        let node = self.cluster.up().next();
        let bootstrap = node.map(|node| ("MILENA_BOOTSTRAP", &node.process().address));
        Command::new(milena()).args(arguments).envs(bootstrap).output().unwrap()
    }

    /// Runs a command that must succeed.
    pub fn run(&self, arguments: &[&str]) {
        let output = self.output(arguments);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// The standard error of `milena tier status`, which lists what is failing.
    pub fn problems(&self) -> String {
        String::from_utf8(self.output(&["tier", "status"]).stderr).unwrap()
    }

    /// Deletes the records before an offset, and returns the low watermark.
    pub fn delete_records(&self, offset: i64) -> i64 {
        let partition =
            DeleteRecordsPartition { partition_index: PartitionIndex(0), offset: Offset(offset) };
        let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions: vec![partition] }];
        let response = self.connect().ask(&DeleteRecordsRequest { topics, timeout_ms: 10_000 }, 2);
        response.topics[0].partitions[0].low_watermark.0
    }

    /// Creates `t` on all nodes.
    pub fn create(&self, configs: &[(&str, &str)]) {
        let replicas = self.cluster.nodes.len() as i16;
        let created = create_replicated(&mut self.cluster.connect(), "t", 1, replicas, configs);
        assert_eq!(created, ErrorCode::NONE);
    }

    pub fn alter(&self, configs: &[(&str, &str)]) -> ErrorCode {
        alter(&mut self.cluster.connect(), TOPIC, "t", configs)
    }

    /// The node that leads `t` in the metadata.
    pub fn elected(&self) -> &Node {
        let mut leader = None;
        until("a leader", || {
            let partitions = topic(&mut self.cluster.connect(), "t").partitions;
            let id = partitions.first().map(|partition| partition.leader_id.0);
            leader = self.cluster.up().find(|node| Some(node.id) == id);
            leader.is_some()
        });
        leader.unwrap()
    }

    /// Connects to the leader of `t`, once it serves.
    pub fn connect(&self) -> Connection {
        until("the leader serves", || {
            list(&mut self.elected().connect(), "t", -1, 11).error_code.is_none()
        });
        self.elected().connect()
    }

    /// Writes a batch, and returns its first offset.
    pub fn write(&self, batch: Bytes) -> i64 {
        let response = produce(&mut self.connect(), "t", batch, -1);
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.base_offset.0
    }

    pub fn offset(&self, timestamp: i64) -> i64 {
        let response = list(&mut self.connect(), "t", timestamp, 11);
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.offset.0
    }

    /// Waits until the leader has no record on its disk.
    pub fn until_offloaded(&self) {
        until("an empty disk", || self.offset(EARLIEST_LOCAL) == self.offset(-1));
    }

    pub fn fetch(&self, offset: i64) -> FetchPartitionResponse {
        fetch(&mut self.connect(), offset, 0)
    }

    /// The folder of `t` in the bucket.
    pub fn folder(&self) -> PathBuf {
        let id = topic(&mut self.cluster.connect(), "t").topic_id;
        self.root.path().join(format!("bucket/topics/{id}/0"))
    }

    /// The objects with records, oldest first.
    pub fn objects(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.folder()).into_iter().flatten().flatten();
        let is_object = |entry: &std::fs::DirEntry| entry.file_name().len() == 25;
        let mut objects: Vec<PathBuf> = entries.filter(is_object).map(|it| it.path()).collect();
        objects.sort();
        objects
    }

    /// The directory that is the bucket.
    pub fn bucket(&self) -> PathBuf {
        self.root.path().join("bucket")
    }

    pub fn url(&self) -> String {
        format!("file://{}", self.bucket().display())
    }

    /// Returns what `milena cluster health` prints if it fails.
    pub fn health_failure(&self) -> Option<String> {
        let address = &self.cluster.up().next().unwrap().process().address;
        let mut command = Command::new(milena());
        let output = command.args(["cluster", "health", "-b", address]).output().unwrap();
        (!output.status.success()).then(|| String::from_utf8(output.stdout).unwrap())
    }

    /// Makes every request to the store fail, or succeed again.
    pub fn set_store_away(&self, is_away: bool) {
        let (bucket, away) = (self.root.path().join("bucket"), self.root.path().join("away"));
        let (from, to) = if is_away { (bucket, away) } else { (away, bucket) };
        std::fs::rename(from, to).unwrap();
    }
}

pub fn fetch(connection: &mut Connection, offset: i64, isolation: i8) -> FetchPartitionResponse {
    let mut request = fetch_request("t", offset, 0);
    request.isolation_level = isolation;
    connection.ask(&request, 12).responses.remove(0).partitions.remove(0)
}

/// Reads the batches from an offset to the end, retrying as a consumer does.
pub fn consume(connection: &mut Connection, mut next: i64) -> Vec<Bytes> {
    let mut batches = Vec::new();
    until("the end of the log", || {
        let response = fetch(connection, next, 0);
        assert_ne!(response.error_code, ErrorCode::OFFSET_OUT_OF_RANGE, "reset at {next}");
        let records = records_of(&response);
        for batch in Batches::new(&records) {
            assert_eq!(batch.verify_crc(), Ok(()), "damaged bytes were served");
            next = batch.next_offset().0;
            batches.push(records.slice_ref(batch.bytes()));
        }
        response.error_code.is_none() && next >= response.high_watermark.0
    });
    batches
}

/// The base offsets of batches.
pub fn offsets(batches: &[Bytes]) -> Vec<i64> {
    batches.iter().flat_map(|batch| Batches::new(batch)).map(|it| it.base_offset().0).collect()
}

/// The value of a node's series; 0 if it has none.
pub fn metric(node: &Node, series: &str) -> f64 {
    let page = call(node, "GET", "/metrics", "").body;
    let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.map_or(0.0, |value| value.parse().unwrap())
}

/// A node's segment files of `t`, oldest first.
pub fn segments(node: &Node) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(node.directory().join("t-0")).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|it| it == "log"));
    files.sort();
    files
}

/// The base offset of a node's first segment of `t`.
pub fn first_segment(node: &Node) -> Option<i64> {
    segments(node).first()?.file_stem()?.to_str()?.parse().ok()
}
