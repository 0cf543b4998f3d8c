//! An admin client. While faults are injected, it deletes copies that all auditors have read,
//! reassigns partitions, and triggers preferred leader elections.

use std::time::Duration;

use milena_client::admin::{Admin, DirectoryMove, Election, Move};
use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_seeds::Rng;

use tokio::time::sleep;

use super::bootstrap::connect;
use super::imbalance::unbalance;
use crate::history::{PartitionNumber, RunHistory};
use crate::layout::{CLIENT_TOPICS, COPIES, PARTITIONS};
use crate::plan::{NODES, has_services};
use crate::progress::{REST, RunPhase, RunProgress};

/// The maximum interval between two commands, in milliseconds.
const MAX_INTERVAL: u64 = 3_000;
/// Decorrelates this PRNG from the fault plan's, which uses the same seed.
const APART: u64 = 138;

/// Issues admin commands until the faults end, then gives every broker a replica of every
/// partition.
pub async fn administer(seed: u64, progress: RunProgress, history: RunHistory) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let admin = Admin::new(connect().await);
    let commands = issue_commands(seed, &admin, &progress, &history);
    if has_services(seed) {
        tokio::join!(commands, unbalance(seed, &admin, &progress, &history));
    } else {
        commands.await;
    }
    let everywhere: Vec<Move> = CLIENT_TOPICS
        .into_iter()
        .flat_map(|topic| (0..PARTITIONS).map(move |index| moved(topic, index, all_nodes())))
        .collect();
    loop {
        match admin.reassign(&everywhere).await {
            Ok(begun) if begun.iter().all(|(_, _, outcome)| outcome.is_ok()) => return Ok(()),
            _ => sleep(REST).await,
        }
    }
}

async fn issue_commands(seed: u64, admin: &Admin, progress: &RunProgress, history: &RunHistory) {
    let mut rng = Rng::new(seed ^ APART);
    while progress.phase() == RunPhase::Faulty {
        sleep(Duration::from_millis(rng.within(500, MAX_INTERVAL))).await;
        match rng.below(4) {
            0 => {
                // The partition metadata shows the result.
                let _ = admin.elect_leaders(Election::Preferred, None).await;
            }
            1 if !has_services(seed) => {
                let moved = random_move(&mut rng);
                history.note(None, format_args!("{moved:?}"));
                let _ = admin.reassign(&[moved]).await;
            }
            _ => {
                for partition in 0..PARTITIONS {
                    trim(admin, partition, progress, history).await;
                }
            }
        }
    }
}

/// Moves random replicas to their broker's other data directory until the faults end.
pub async fn move_between_directories(
    seed: u64,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let (admin, mut rng) = (Admin::new(connect().await), Rng::new(seed ^ APART).fork());
    while progress.phase() == RunPhase::Faulty {
        sleep(Duration::from_millis(rng.below(MAX_INTERVAL / 2))).await;
        let (node, to) = (all_nodes()[rng.index(NODES)], rng.index(2));
        let Ok(directories) = admin.all_log_dirs(node).await else { continue };
        let Some(replica) = rng.pick(&directories[1 - to].replicas) else { continue };
        let (topic, partition) = (replica.topic.clone(), replica.partition);
        history.note(None, format_args!("{topic}-{partition} of {node} moves to directory {to}"));
        let moved = DirectoryMove { topic, partition, path: directories[to].path.clone() };
        let _ = admin.move_between_log_dirs(node, &[moved]).await;
    }
    Ok(())
}

fn all_nodes() -> Vec<NodeId> {
    (1..=NODES as i32).map(NodeId).collect()
}

/// Returns a reassignment to two or all brokers in random order, with the preferred leader first.
fn random_move(rng: &mut Rng) -> Move {
    let topic = CLIENT_TOPICS[rng.below(CLIENT_TOPICS.len() as u64) as usize];
    let partition = rng.below(PARTITIONS as u64) as PartitionNumber;
    let mut nodes = all_nodes();
    let count = rng.within(2, NODES as u64) as usize;
    let replicas =
        (0..count).map(|_| nodes.swap_remove(rng.below(nodes.len() as u64) as usize)).collect();
    moved(topic, partition, replicas)
}

fn moved(topic: &str, partition: PartitionNumber, replicas: Vec<NodeId>) -> Move {
    Move { topic: topic.to_owned(), partition: PartitionIndex(partition), replicas }
}

async fn trim(
    admin: &Admin,
    partition: PartitionNumber,
    progress: &RunProgress,
    history: &RunHistory,
) {
    let before = progress.audited_up_to(partition);
    if before == 0 {
        return;
    }
    history.trims(partition, before);
    let index = PartitionIndex(partition);
    match admin.delete_records(COPIES, index, Some(Offset(before))).await {
        Ok(start) => history.trimmed(partition, start.0),
        Err(error) => history.note(None, format_args!("{partition} is not trimmed: {error}")),
    }
}
