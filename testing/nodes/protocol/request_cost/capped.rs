//! A node under a memory cap, and what requests cost it.

use std::process::Command;
use std::sync::LazyLock;

use milena_harness::milena;
use milena_harness::process::Connection;
use milena_harness::process::broker::{batch, create, produce, until};
use milena_harness::process::cluster::metadata_request;
use milena_harness::rest_client::Rest;
use milena_protocol::api::Request;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::header::ResponseHeader;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::response_header_version;
use milena_protocol::codec::{Reader, Text};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::message::Message;

/// The limit on the node's heap and stacks (`RLIMIT_DATA`).
const CAP_KIB: u64 = 1 << 20;
/// How far one request may raise the node's peak of resident memory.
const MAX_GROWTH_KIB: u64 = 100 << 10;
/// The CPU time that one request may take, in ticks of 10 ms. It is a multiple of what a harmless
/// request takes on this machine with this binary, and about five seconds in a debug build.
static MAX_CPU_TICKS: LazyLock<u64> = LazyLock::new(|| {
    let mut node = CappedNode::start(&[]);
    let request = metadata_request(names(50_000).map(|name| name.to_string()), false);
    let before = node.cpu_ticks();
    node.ask(&request, 12);
    40 * (node.cpu_ticks() - before + 1)
});

/// A node with the topic `t` of one partition.
pub struct CappedNode {
    pub rest: Rest,
    pub connection: Connection,
}

impl CappedNode {
    pub fn start(settings: &[&str]) -> Self {
        let mut command = Command::new("sh");
        let script = format!("ulimit -c 0 && ulimit -d {CAP_KIB} && exec \"$0\" \"$@\"");
        command.args(["-c", &script, milena()]);
        let few = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];
        let mut rest = Rest::launch(command, &[&few[..], settings].concat());
        rest.find_cluster();
        let connection = rest.process.connect();
        connection.allow_slow_responses();
        let mut node = Self { rest, connection };
        node.create("t", 1);
        node
    }

    /// Starts a node whose group and transaction coordinators are loaded.
    pub fn with_coordinators() -> Self {
        let mut node = Self::start(&["group.initial.rebalance.delay.ms=0"]);
        until("the coordinators are loaded", || {
            let mut is_found = |key_type| {
                let find =
                    FindCoordinatorRequest { key: "g".into(), key_type, ..Default::default() };
                node.ask(&find, 3).error_code.is_none()
            };
            is_found(0)
                && is_found(1)
                && node.ask(&ListGroupsRequest::default(), 5).error_code.is_none()
                && node.ask(&ListTransactionsRequest::default(), 2).error_code.is_none()
        });
        node
    }

    pub fn create(&mut self, topic: &str, partitions: i32) {
        assert_eq!(create(&mut self.connection, topic, partitions, &[]), ErrorCode::NONE);
    }

    pub fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.connection.send(request, version);
        let mut reader = Reader::of_answer(self.connection.frame().expect("the node responds"));
        ResponseHeader::read(&mut reader, response_header_version::<R>(version)).unwrap();
        R::Response::read(&mut reader, version).unwrap()
    }

    /// Sends a request, and asserts that it costs the node little memory and CPU time.
    pub fn request_cheaply<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.cheaply(|node| node.ask(request, version))
    }

    /// Asserts that the node rejects a request by closing the connection, at little cost.
    pub fn assert_disconnects<R: Request>(&mut self, request: &R, version: i16) {
        self.cheaply(|node| {
            let mut connection = node.rest.process.connect();
            connection.send(request, version);
            assert!(connection.frame().is_none(), "the node responded");
        });
    }

    /// Asserts that an action takes the node little memory and CPU time, and that the node accepts
    /// records afterwards.
    pub fn cheaply<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> T {
        let (peak_kib, ticks) = (self.peak_kib(), self.cpu_ticks());
        let result = action(self);
        assert_eq!(produce(&mut self.connection, "t", batch(&[1]), -1).error_code, ErrorCode::NONE);
        let (grown_kib, ticks) =
            (self.peak_kib().saturating_sub(peak_kib), self.cpu_ticks() - ticks);
        let limit = *MAX_CPU_TICKS;
        println!("peak memory grew by {grown_kib} KiB; {ticks} of {limit} ticks of CPU time");
        assert!(grown_kib <= MAX_GROWTH_KIB, "peak memory grew by {grown_kib} KiB");
        assert!(ticks <= limit, "it took {ticks} ticks of CPU time, more than {limit}");
        result
    }

    /// Returns the peak resident memory so far.
    pub fn peak_kib(&self) -> u64 {
        self.rest.process.memory_kib("VmHWM")
    }

    /// Returns the sum of `utime` and `stime`.
    fn cpu_ticks(&self) -> u64 {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", self.rest.process.id())).unwrap();
        let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
        fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
    }
}

/// Returns a name nearly as long as the protocol allows.
pub fn long_name() -> Text {
    "n".repeat(32_000).into()
}

/// Generates distinct numbered names.
pub fn names(count: usize) -> impl Iterator<Item = Text> {
    (0..count).map(|index| format!("name-{index:07}").into())
}

/// Returns the first `count` partition indexes.
pub fn partitions(count: i32) -> impl Iterator<Item = PartitionIndex> {
    (0..count).map(PartitionIndex)
}
