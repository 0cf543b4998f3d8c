//! A cluster that is unpacked from a fixture, and requests to its coordinators.

use milena_harness::command::CommandLine;
use milena_harness::files::unpack;
use milena_harness::group_client::commit_request;
use milena_harness::process::broker::until_some;
use milena_harness::process::cluster::{FindBy, NodeLayout};
use milena_harness::process::{Connection, Process};
use milena_harness::settings::STABLE_LEADERS;
use milena_protocol::api::delete_groups::DeleteGroupsRequest;
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};
use milena_protocol::api::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const RETRIABLE: [ErrorCode; 5] = [
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::CONCURRENT_TRANSACTIONS,
    ErrorCode::UNSTABLE_OFFSET_COMMIT,
];
/// The archives keep ageing, and their offsets must not expire.
const SETTINGS: [&str; 4] = [
    "offsets.retention.minutes=2000000000",
    "transaction.state.log.replication.factor=1",
    "log.cleaner.backoff.ms=300",
    STABLE_LEADERS,
];

/// A transactional producer.
#[derive(Clone, Debug)]
pub struct Producer {
    pub name: String,
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// The nodes of a fixture.
pub struct Fixture {
    processes: Vec<Process>,
    /// The data directory below `root` and the settings of each node.
    nodes: Vec<(String, Vec<String>)>,
    root: tempfile::TempDir,
    /// The topic for whose partition 0 the groups commit.
    topic: &'static str,
}

impl Fixture {
    /// Starts the single node that 0.1.0 left.
    pub fn single_node() -> Self {
        Self::open("format-1", "orders", vec![(String::new(), Vec::new())])
    }

    /// Starts the single node that 0.1.0 and then 0.2.0 left.
    pub fn node_with_open_transaction() -> Self {
        let nodes = vec![("1".to_owned(), Vec::new())];
        Self::open("open-transactions-132bc03-then-48073fed", "input", nodes)
    }

    /// Starts five brokers, of which the first three are voters.
    pub fn cluster(archive: &str) -> Self {
        let layouts = NodeLayout::on_loopback(1..=5, 1..=3).unwrap();
        let voters = FindBy::Voters.setting_for(&layouts);
        let nodes = layouts.iter().map(|node| (node.id.to_string(), node.settings(&[&voters])));
        Self::open(archive, "input", nodes.collect())
    }

    fn open(archive: &str, topic: &'static str, nodes: Vec<(String, Vec<String>)>) -> Self {
        let root = unpack(archive);
        let mut fixture = Self { processes: Vec::new(), nodes, root, topic };
        fixture.restart();
        fixture
    }

    /// Kills all nodes and starts them again.
    pub fn restart(&mut self) {
        self.processes.drain(..).for_each(Process::kill);
        let start = |(directory, own): &(String, Vec<String>)| {
            let settings: Vec<&str> = own.iter().map(String::as_str).chain(SETTINGS).collect();
            Process::start(&self.root.path().join(directory), &settings)
        };
        let processes = std::thread::scope(|scope| {
            let starts: Vec<_> =
                self.nodes.iter().map(|it| scope.spawn(move || start(it))).collect();
            starts.into_iter().map(|start| start.join().unwrap()).collect()
        });
        self.processes = processes;
    }

    /// Repeats a command until it succeeds, and returns its output.
    pub fn run(&self, line: &str) -> String {
        self.processes[0].until_outcome(line, |output| output.status.success())
    }

    /// Returns the producers that had a transactional id before the upgrade, oldest first.
    pub fn recorded_producers(&self, name: &str) -> Vec<Producer> {
        let parse = |line: &str| {
            let (id, epoch) = line.strip_prefix(name)?.strip_prefix(' ')?.split_once(' ')?;
            let (id, epoch) = (ProducerId(id.parse().ok()?), ProducerEpoch(epoch.parse().ok()?));
            Some(Producer { name: name.to_owned(), id, epoch })
        };
        let lines = std::fs::read_to_string(self.root.path().join("producers")).unwrap();
        lines.lines().filter_map(parse).collect()
    }

    /// Returns whether a group's last record in a partition of `__consumer_offsets` has a value, or
    /// `None` if there is no record.
    pub fn is_stored(&self, group: &str, partition: i32) -> Option<bool> {
        let line =
            format!("topic consume __consumer_offsets -e -p {partition} --uncommitted -f %S,%k\\n");
        let records = self.run(&line);
        records.lines().rfind(|it| it.contains(group)).map(|it| !it.starts_with("-1,"))
    }

    /// Sends a request to the coordinator of a key until its error is not retriable.
    fn request<T>(
        &self,
        key_type: i8,
        key: &str,
        send: impl Fn(&mut Connection) -> (ErrorCode, T),
    ) -> (ErrorCode, T) {
        until_some(&format!("a response for {key}"), || {
            let find = FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() };
            let port = format!(":{}", self.processes[0].connect().ask(&find, 3).port);
            let coordinator = self.processes.iter().find(|it| it.address.ends_with(&port));
            Some(send(&mut coordinator?.connect())).filter(|(code, _)| !RETRIABLE.contains(code))
        })
    }

    fn expect<T>(
        &self,
        kind: i8,
        key: &str,
        send: impl Fn(&mut Connection) -> (ErrorCode, T),
    ) -> T {
        let (code, value) = self.request(kind, key, send);
        assert_eq!(code, ErrorCode::NONE, "{key}");
        value
    }

    /// Returns a group's committed offset once no transaction is pending, or −1.
    pub fn committed(&self, group: &str) -> i64 {
        let partition_indexes = vec![PartitionIndex(0)];
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: self.topic.into(),
                partition_indexes,
            }]),
            require_stable: true,
            ..Default::default()
        };
        self.expect(GROUP, group, |connection| {
            let response = connection.ask(&request, 7);
            if !response.error_code.is_none() {
                return (response.error_code, -1);
            }
            let partition = &response.topics[0].partitions[0];
            (partition.error_code, partition.committed_offset.0)
        })
    }

    pub fn commit(&self, group: &str, offset: i64) {
        let request = commit_request(group, (self.topic, 0..1, offset), ("", -1));
        self.expect(GROUP, group, |it| {
            (it.ask(&request, 8).topics[0].partitions[0].error_code, ())
        });
    }

    pub fn delete_group(&self, group: &str) {
        let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
        self.expect(GROUP, group, |it| (it.ask(&request, 2).results[0].error_code, ()));
    }

    /// Initializes a producer, which aborts an open transaction of its id.
    pub fn init_producer(&self, name: &str) -> Producer {
        let request = InitProducerIdRequest {
            transactional_id: Some(name.into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let response = self.expect(TRANSACTION, name, |connection| {
            let response = connection.ask(&request, 4);
            (response.error_code, response)
        });
        Producer { name: name.to_owned(), id: response.producer_id, epoch: response.producer_epoch }
    }

    pub fn commit_in_transaction(&self, producer: &Producer, group: &str, offset: i64) {
        let committed_offset = Offset(offset);
        let partition = TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() };
        let (name, partitions) = (self.topic.into(), vec![partition]);
        let request = TxnOffsetCommitRequest {
            transactional_id: producer.name.as_str().into(),
            group_id: group.into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };
        self.expect(GROUP, group, |it| {
            (it.ask(&request, 3).topics[0].partitions[0].error_code, ())
        });
    }

    pub fn end_transaction(&self, producer: &Producer, committed: bool) -> ErrorCode {
        let request = EndTxnRequest {
            transactional_id: producer.name.as_str().into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        self.request(TRANSACTION, &producer.name, |it| (it.ask(&request, 3).error_code, ())).0
    }
}
