//! Runs the nemesis's queue clients while nodes and links fail, and checks their history.

use std::rc::Rc;
use std::time::Duration;

use milena_client::admin::{Admin, ConfigChange, NewTopic};
use milena_client::client::Client;
use milena_nemesis::history::queue::{GroupKind, QueueRules, check};
use milena_nemesis::queue_clients::{
    QueueClient, QueuePlan, QueueRecorder, audit, drain, produce, work,
};
use milena_seeds::Rng;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::queue::CLOCK_SKEW_MS;
use crate::history::RunHistory;
use crate::progress::{REST, RunPhase, RunProgress};

const WORKERS: usize = 4;

/// Begins the period of faults, and returns the queue's topic once it is empty after that.
pub(super) async fn run(
    client: &Client,
    progress: &RunProgress,
    history: &RunHistory,
    mut rng: Rng,
) -> turmoil::Result<String> {
    let plan = draw_plan(&mut rng);
    create(&Admin::new(client.clone()), &plan).await?;
    let recorder = Rc::new(QueueRecorder::new(plan, || turmoil::since_epoch().unwrap_or_default()));
    let mut consumers = JoinSet::new();
    for index in 0..=WORKERS {
        let (client, recorder) = (client.clone(), Rc::clone(&recorder));
        let (history, rng) = (history.clone(), rng.fork());
        consumers.spawn_local(async move {
            let queue = QueueClient {
                client: &client,
                recorder: &recorder,
                is_over: &|| false,
                trace: &|line| history.note(None, format_args!("consumer {index}: {line}")),
            };
            match index {
                WORKERS => audit(&queue).await,
                _ => work(&queue, GroupKind::Ordered, rng).await,
            }
        });
    }
    progress.advance_to(RunPhase::Faulty);
    let queue = QueueClient {
        client,
        recorder: &recorder,
        is_over: &|| progress.phase() != RunPhase::Faulty,
        trace: &|line| history.note(None, line),
    };
    produce(&queue, rng).await;
    drain(&queue, false).await;
    history.note(None, format_args!("{:?}", recorder.counts.lock()));
    let violations = check(&recorder.history.lock(), &recorder.plan.rules).describe();
    if violations.is_empty() {
        Ok(recorder.plan.topic())
    } else {
        Err(violations.join("; ").into())
    }
}

fn draw_plan(rng: &mut Rng) -> QueuePlan {
    QueuePlan {
        name: "queue".to_owned(),
        partitions: 1,
        groups: vec![GroupKind::Ordered],
        rate: 22,
        has_delivery_times: true,
        has_transactions: true,
        backoff_ms: [0, 200][rng.index(2)],
        polls_per_member: 30,
        fetch_wait: REST * 2,
        produce_timeout: Duration::from_secs(5),
        rules: QueueRules {
            has_target: true,
            clock_skew: CLOCK_SKEW_MS * 1000,
            has_deposed_leaders: true,
            forgets_counts: false,
        },
    }
}

async fn create(admin: &Admin, plan: &QueuePlan) -> turmoil::Result {
    for (name, configs) in plan.topics() {
        let topic = NewTopic::new(&name).partitions(plan.partitions);
        let topic = configs.into_iter().fold(topic, |topic, (key, value)| topic.config(key, value));
        admin.create_topics(&[topic], false).await?.remove(0).1.map_err(|error| error.of(name))?;
    }
    let configs = plan.group_configs(GroupKind::Ordered).into_iter();
    let changes: Vec<_> =
        configs.map(|(key, value)| ConfigChange::Set(key.into(), value)).collect();
    admin.alter_group_configs(&plan.group(GroupKind::Ordered), &changes).await?;
    // The other nodes learn of the settings.
    sleep(REST).await;
    Ok(())
}
