//! `milena bench plan`: times the balancer's planner on a generated cluster, without a broker.
//!
//! A fifth of the brokers are new and empty. The replicas are scattered over the others without
//! regard to five racks, and have random sizes and write rates, so that every goal has work to do.

use std::io::Write;
use std::time::Instant;

use clap::{Args, value_parser};
use milena_cluster::balance::{
    BrokerModel, BrokerRole, BrokerTotals, ClusterModel, Mobility, PartitionModel, PlanScope, plan,
};
use milena_cluster::eligibility::ConditionSet;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::partition::TopicPartition;
use serde_json::json;

use crate::output::{CliResult, counted, format_bytes, write_json};

const REPLICATION_FACTOR: usize = 3;
const PARTITIONS_PER_TOPIC: u32 = 50;

/// The arguments of `milena bench plan`.
#[derive(Args, Clone, Debug)]
pub struct Plan {
    /// The number of brokers, of which a fifth are empty.
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = value_parser!(u16).range(5..=1000))]
    brokers: u16,
    /// The number of replicas, three for each partition.
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    #[arg(value_parser = value_parser!(u32).range(3..=1_000_000))]
    replicas: u32,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &Plan, out: &mut impl Write) -> CliResult {
    let model = generate_cluster(arguments);
    let began_at = Instant::now();
    let planned = plan(&model, PlanScope::IfUneven);
    let seconds = began_at.elapsed().as_secs_f64();
    let spread = |of: fn(&BrokerTotals) -> u64| {
        let values = || planned.after.iter().map(of);
        values().max().unwrap_or(0) - values().min().unwrap_or(0)
    };
    let (replicas, leaders) = (spread(|it| it.replicas as u64), spread(|it| it.leaders as u64));
    let (moves, bytes) = (planned.moves.len(), spread(|it| it.bytes));
    if arguments.json {
        let report = json!({ "seconds": seconds, "moves": moves, "replica_spread": replicas,
            "leader_spread": leaders, "byte_spread": bytes });
        return Ok(write_json(&report, out)?);
    }
    writeln!(out, "{} planned in {seconds:.3} s", counted(moves, "move"))?;
    let size = format_bytes(i64::try_from(bytes).unwrap_or(i64::MAX));
    Ok(writeln!(out, "largest differences: replicas {replicas}, leaders {leaders}, size {size}")?)
}

fn generate_cluster(arguments: &Plan) -> ClusterModel {
    // A linear congruential generator with a fixed seed, so that runs can be compared.
    let mut state = 1_u64;
    let mut below = |bound: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 32) % bound
    };
    let brokers = (0..i32::from(arguments.brokers)).map(|id| BrokerModel {
        id: NodeId(id),
        rack: Some((id % 5).to_string().into()),
        role: BrokerRole::Open,
        disk: None,
        conditions: ConditionSet::default(),
    });
    let filled = u64::from(arguments.brokers) * 4 / 5;
    let partitions = (0..arguments.replicas.div_ceil(REPLICATION_FACTOR as u32)).map(|index| {
        let mut replicas = Vec::new();
        while replicas.len() < REPLICATION_FACTOR {
            let id = NodeId(below(filled) as i32);
            if !replicas.contains(&id) {
                replicas.push(id);
            }
        }
        PartitionModel {
            id: TopicPartition::new("topic", PartitionIndex(index as i32)),
            topic_id: Uuid::from_u128(u128::from(index / PARTITIONS_PER_TOPIC)),
            replicas,
            bytes: below(1 << 32),
            rate: below(200_000),
            mobility: Mobility::Free,
            short_replicas: Vec::new(),
        }
    });
    let (brokers, partitions) = (brokers.collect(), partitions.collect());
    ClusterModel { brokers, partitions, disk_limit: 0.8, has_rates: true }
}
