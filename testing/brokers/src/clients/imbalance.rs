//! Gives the balancer work: assigns the clients' topics to two brokers, again and again.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_admin::balance::{self, BalanceCommand};
use milena_client::ClientError;
use milena_client::admin::{Admin, Move};
use milena_protocol::ids::{NodeId, PartitionIndex};
use tokio::time::{Instant, sleep};

use crate::history::RunHistory;
use crate::layout::{CLIENT_TOPICS, PARTITIONS};
use crate::plan::NODES;
use crate::progress::{REST, RunPhase, RunProgress};

/// How long the balancer has before its moves, finished or not, are undone.
const INTERVAL: Duration = Duration::from_secs(4);

/// Empties one broker repeatedly until the faults end, and notes what the balancer moves to it.
pub(super) async fn unbalance(
    seed: u64,
    admin: &Admin,
    progress: &RunProgress,
    history: &RunHistory,
) {
    let emptied = NodeId((seed % NODES as u64) as i32 + 1);
    let mut moved = BTreeSet::new();
    while progress.phase() == RunPhase::Faulty {
        match empty_broker(admin, emptied).await {
            Ok(()) => moved.clear(),
            Err(error) => history.note(None, format_args!("{emptied} is not emptied: {error}")),
        }
        let began_at = Instant::now();
        while began_at.elapsed() < INTERVAL && progress.phase() == RunPhase::Faulty {
            sleep(REST).await;
            for name in CLIENT_TOPICS {
                let Ok(topic) = admin.describe_topic(name).await else { continue };
                // No client assigns a partition to this broker and only one other.
                let partitions = topic.partitions.iter().filter(|it| it.replicas.len() < NODES);
                for index in partitions.filter(|it| it.isr.contains(&emptied)).map(|it| it.index) {
                    if moved.insert((name, index)) {
                        history.note(None, format_args!("the balancer has moved {name}-{index}"));
                    }
                }
            }
        }
    }
}

async fn empty_broker(admin: &Admin, emptied: NodeId) -> Result<(), ClientError> {
    let others: Vec<_> = (1..=NODES as i32).map(NodeId).filter(|id| *id != emptied).collect();
    for topic in CLIENT_TOPICS {
        let to_others = |index| Move {
            topic: topic.to_owned(),
            partition: PartitionIndex(index),
            replicas: others.clone(),
        };
        admin.reassign(&(0..PARTITIONS).map(to_others).collect::<Vec<_>>()).await?;
        let unpin = BalanceCommand::Pin { topic: topic.to_owned(), is_pinned: false };
        balance::execute(admin, &unpin).await?;
    }
    // An idle balancer would look again only when a broker changes, or after the run.
    balance::execute(admin, &BalanceCommand::Start).await
}
