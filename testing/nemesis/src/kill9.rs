//! The `nemesis kill9` run: a single node with one idempotent producer, killed repeatedly as soon
//! as it has served briefly.
//!
//! Topics are created and deleted and segments are small, so that some kills hit a topic creation,
//! a topic deletion or a segment roll. The producer keeps retrying: every record must eventually be
//! acknowledged with its offset.

use std::path::PathBuf;

use crate::cluster::broker::BrokerProgram;
use crate::fault::kind::Kind;
use crate::fault::wiring::NetworkMode;
use crate::run::{FaultPace, RunPlan};
use crate::workload::clients::ClientCounts;
use crate::workload::foreign::ProducerCommand;

/// The produce rate, in records per second.
const RATE: u64 = 20_000;
/// The record size in bytes.
const SIZE: usize = 100;
/// The number of partitions.
const PARTITIONS: u32 = 4;
/// Small segments: each partition rolls every few seconds.
const SEGMENT: &str = "log.segment.bytes=1048576";

/// Plans `rounds` kills of a node, using the `foreign` producer or else librdkafka.
pub fn plan(
    broker: BrokerProgram,
    foreign: Option<ProducerCommand>,
    rounds: usize,
    seed: u64,
    directory: PathBuf,
    has_new_mounts: bool,
) -> RunPlan {
    RunPlan {
        broker,
        previous: None,
        minio: None,
        nodes: 1,
        has_new_mounts,
        slowdown: 1,
        wiring: NetworkMode::Loopback,
        faults: vec![Kind::Kill, Kind::KillStart],
        damages: Vec::new(),
        pace: FaultPace::Rapid,
        seconds: None,
        rounds,
        seed,
        rate: RATE,
        partitions: PARTITIONS,
        size: SIZE,
        counts: ClientCounts {
            producers: u64::from(foreign.is_none()),
            readers: 0,
            members: 0,
            share_members: 0,
            transactional_clients: 0,
            foreign: foreign.into_iter().collect(),
        },
        has_topic_churn: true,
        has_compacted_topic: false,
        is_secure: false,
        must_confirm_all: true,
        is_durable: false,
        awaited_metric: None,
        disk_mib: 0,
        settings: vec![SEGMENT.to_owned()],
        directory,
        history: None,
    }
}
