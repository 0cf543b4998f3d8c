//! The run that `nemesis kill9` makes: one node under one idempotent producer, killed again as soon
//! as it has served for a moment.
//!
//! Topics come and go, and segments are small, so that some kills hit the creation or deletion of a
//! topic, or the roll of a segment. The producer is patient: every record must be acknowledged with
//! its offset in the end.

use std::path::PathBuf;

use crate::cluster::broker::BrokerProgram;
use crate::fault::kind::Kind;
use crate::fault::wiring::NetworkMode;
use crate::run::{FaultPace, RunPlan};
use crate::workload::clients::ClientCounts;
use crate::workload::foreign::ProducerCommand;

/// Records that the producer sends in a second.
const RATE: u64 = 20_000;
/// Bytes of a record.
const SIZE: usize = 100;
/// Partitions of the topic.
const PARTITIONS: u32 = 4;
/// Small segments: each partition rolls every few seconds.
const SEGMENT: &str = "log.segment.bytes=1048576";

/// Plans so many kills of a node under the producer of a foreign client, or under librdkafka.
#[must_use]
pub fn plan(
    broker: BrokerProgram,
    foreign: Option<ProducerCommand>,
    rounds: usize,
    seed: u64,
    directory: PathBuf,
) -> RunPlan {
    RunPlan {
        broker,
        previous: None,
        nodes: 1,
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
        disk_mib: 0,
        settings: vec![SEGMENT.to_owned()],
        directory,
        history: None,
    }
}
