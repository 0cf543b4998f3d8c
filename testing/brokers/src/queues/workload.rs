//! Runs the nemesis's queue clients while nodes and links fail, and checks their history.

use std::rc::Rc;
use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_nemesis::history::queue::{GroupKind, QueueRules, check};
use milena_nemesis::queue_clients::{
    QueueClient, QueuePlan, QueueRecorder, audit, create, disturb, drain, expire, leave_jobs,
    produce, work,
};
use milena_seeds::Rng;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::queue::CLOCK_SKEW_MS;
use crate::history::RunHistory;
use crate::progress::{REST, RunPhase, RunProgress};

/// The workers of each group.
const WORKERS: usize = 3;

/// Begins the period of faults, and returns once the queue is empty after that.
pub(super) async fn run(
    client: &Client,
    recorder: &Rc<QueueRecorder>,
    progress: &RunProgress,
    history: &RunHistory,
    mut rng: Rng,
) -> turmoil::Result {
    let plan = &recorder.plan;
    create(&Admin::new(client.clone()), plan, &[]).await?;
    let mut consumers = JoinSet::new();
    let workers = plan.groups.iter().flat_map(|group| [Some(*group); WORKERS]);
    for (index, group) in workers.chain([None]).enumerate() {
        let (client, recorder) = (client.clone(), Rc::clone(recorder));
        let (history, rng) = (history.clone(), rng.fork());
        consumers.spawn_local(async move {
            let queue = QueueClient {
                client: &client,
                recorder: &recorder,
                is_over: &|| false,
                trace: &|line| history.note(None, format_args!("consumer {index}: {line}")),
            };
            match group {
                Some(group) => work(&queue, group, rng).await,
                None => audit(&queue).await,
            }
        });
    }
    progress.advance_to(RunPhase::Faulty);
    let queue = QueueClient {
        client,
        recorder,
        is_over: &|| progress.phase() != RunPhase::Faulty,
        trace: &|line| history.note(None, line),
    };
    tokio::join!(produce(&queue, rng.fork()), disturb(&queue, rng.fork()));
    drain(&queue, false).await;
    judge(recorder, history)?;
    if plan.is_trimmed {
        history.note(None, "retention deletes jobs while no worker runs");
        consumers.shutdown().await;
        while leave_jobs(&queue, rng.fork()).await.is_err() {
            sleep(REST).await;
        }
        while expire(&queue).await.is_err() {
            sleep(REST).await;
        }
        drain(&queue, false).await;
        judge(recorder, history)?;
    }
    Ok(())
}

fn judge(recorder: &QueueRecorder, history: &RunHistory) -> Result<(), String> {
    let seen = recorder.history.lock();
    history.note(None, format_args!("{:?} {:?}", recorder.counts.lock(), seen.drops));
    let violations = check(&seen, &recorder.plan.rules).describe();
    if violations.is_empty() { Ok(()) } else { Err(violations.join("; ")) }
}

/// The remainders of the seed select the groups and the upkeep, so that a few cover every kind.
pub(super) fn plan_of(seed: u64) -> QueuePlan {
    QueuePlan {
        name: "queue".to_owned(),
        partitions: 1,
        grows: seed % 5 != 4,
        is_trimmed: seed % 4 >= 2,
        groups: vec![
            GroupKind::Ordered,
            if seed % 3 == 1 { GroupKind::DeadLetters } else { GroupKind::Defaults },
        ],
        rate: 22,
        has_delivery_times: true,
        has_transactions: true,
        backoff_ms: if seed.is_multiple_of(2) { 0 } else { 200 },
        polls_per_member: 30,
        fetch_wait: REST * 2,
        produce_timeout: Duration::from_secs(5),
        rules: QueueRules {
            has_target: true,
            clock_skew: CLOCK_SKEW_MS * 1000,
            has_deposed_leaders: true,
            forgets_counts: false,
            has_drop_counts: true,
        },
    }
}
