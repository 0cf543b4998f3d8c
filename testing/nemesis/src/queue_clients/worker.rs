//! A worker on the Rust client. It often closes or dies while it holds records, and starts again.
//! Some of its lives take a single job, as a script does.

use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_seeds::Rng;
use tokio::time::sleep;

use super::record::decode;
use super::recorder::QueueClient;
use crate::history::queue::{Action, Delivery, GroupKind, QueueAnomaly};

/// The name of this kind of worker.
pub const RUST: &str = "rust";
const MAX_WORK_MS: u64 = 40;

pub async fn work(queue: &QueueClient<'_>, group: GroupKind, mut random: Rng) {
    let plan = &queue.recorder.plan;
    while !(queue.is_over)() {
        if is_absent(queue) {
            sleep(plan.fetch_wait).await;
            continue;
        }
        let takes_one = random.one_in(2);
        let options = ShareOptions {
            max_wait: plan.fetch_wait,
            max_poll_records: if takes_one { 1 } else { [1, 5, 500][random.index(3)] },
            max_bytes: [1, 1_500, 1 << 20][random.index(3)],
            ..ShareOptions::new(plan.group(group))
        };
        let mut member = ShareConsumer::join(queue.client, [plan.topic()], options);
        let mut outcome = run_member(queue, (group, takes_one), &mut member, &mut random).await;
        if takes_one || random.one_in(2) {
            outcome = outcome.and(member.close().await);
        }
        if let Err(error) = outcome {
            queue.back_off(RUST, error).await;
        }
    }
}

fn is_absent(queue: &QueueClient<'_>) -> bool {
    queue.recorder.are_workers_absent.load(Ordering::Relaxed)
}

async fn run_member(
    queue: &QueueClient<'_>,
    (group, takes_one): (GroupKind, bool),
    member: &mut ShareConsumer,
    random: &mut Rng,
) -> Result<(), ClientError> {
    let recorder = queue.recorder;
    // Between flushes, acknowledgements go with the next fetch.
    let polls_per_flush = if takes_one { 1 } else { [1, 1, 10][random.index(3)] };
    // No fetch is in flight after a flush, but the next poll can return what it has buffered.
    let mut flushed_at = recorder.now();
    let mut requested_at = flushed_at;
    let mut unconfirmed = Vec::new();
    loop {
        let records = match member.poll(recorder.plan.fetch_wait).await {
            Err(error) if error.is_retriable() && !(queue.is_over)() => continue,
            polled => polled?,
        };
        let received_at = recorder.now();
        sleep(Duration::from_millis(random.below(MAX_WORK_MS))).await;
        let is_last =
            random.one_in(recorder.plan.polls_per_member) || (queue.is_over)() || is_absent(queue);
        for record in &records {
            let Some((position, stored)) = decode(record) else {
                recorder.report(QueueAnomaly::Misread, record);
                continue;
            };
            let (job, count) = (stored.job, record.delivery_count);
            let is_abandoned = is_last || random.one_in(40);
            let action = if is_abandoned { Action::Abandon } else { job.action(count) };
            (queue.trace)(format_args!("{group:?} {position:?}, attempt {count}: {action:?}"));
            let delivery = Delivery {
                worker: RUST,
                position,
                job,
                digest: Some(stored.digest),
                count,
                action,
                requested_at,
                received_at,
                decided_at: recorder.now(),
                confirmed_at: None,
            };
            let index = recorder.deliver(group, delivery);
            match action {
                Action::Accept => member.acknowledge(record, Acknowledgement::Accept),
                Action::Release => member.acknowledge(record, Acknowledgement::Release),
                Action::Reject => member.acknowledge(record, Acknowledgement::Reject),
                Action::Abandon => continue,
            }
            unconfirmed.push(index);
        }
        if is_last {
            return Ok(());
        }
        requested_at = flushed_at;
        if random.one_in(polls_per_flush) {
            let flushed = member.flush().await;
            flushed_at = recorder.now();
            match flushed {
                Ok(()) => {
                    unconfirmed.iter().for_each(|it| recorder.confirm(group, *it, flushed_at))
                }
                Err(error) => queue.back_off(RUST, error).await,
            }
            unconfirmed.clear();
        }
        if takes_one && !records.is_empty() {
            return Ok(());
        }
    }
}
