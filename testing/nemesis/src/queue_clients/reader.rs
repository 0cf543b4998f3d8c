//! Reads the topics of a queue as an ordinary consumer, and waits until the queue is empty.

use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation, Reset, Start};
use milena_client::error::ClientError;
use milena_client::group::{GroupConsumer, GroupEvent, GroupOptions, Subscription};
use milena_protocol::ids::PartitionIndex;
use tokio::time::{Instant, sleep, timeout};

use super::plan::QueuePlan;
use super::record::{decode, decode_dead_letter};
use super::recorder::{COPIES, QueueClient};
use crate::history::queue::QueueAnomaly::{
    LostCopy, LostWrite, Misread, Uncounted, Undrained, Unfinished, Vanished,
};
use crate::history::queue::{QueueHistory, check};

const POLL: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The time without progress after which the remaining jobs count as lost.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);

/// Follows all topics in a consumer group, whose offsets must skip nothing in another region.
pub async fn audit(queue: &QueueClient<'_>) {
    while !(queue.is_over)() {
        if let Err(error) = follow(queue).await {
            queue.back_off("auditor", error).await;
        }
    }
}

async fn follow(queue: &QueueClient<'_>) -> Result<(), ClientError> {
    let (recorder, plan) = (queue.recorder, &queue.recorder.plan);
    let topics = Subscription::topics(plan.topics().into_iter().map(|(name, _)| name));
    let group = GroupOptions::new(format!("{}-auditors", plan.name));
    let mut member = GroupConsumer::join(queue.client, topics, group, consumer_options());
    let mut outcome = Ok(());
    while outcome.is_ok() && !(queue.is_over)() {
        match member.poll(POLL).await {
            Ok(GroupEvent::Records(records)) => {
                records.iter().for_each(|it| note(plan, &mut recorder.history.lock(), it));
                let copies = records.iter().filter(|it| *it.topic == plan.target());
                copies.for_each(|_| recorder.count(COPIES, 1));
            }
            Err(error) if !error.is_retriable() => outcome = Err(error),
            _ => {}
        }
    }
    outcome.and(member.close().await)
}

fn consumer_options() -> ConsumerOptions {
    let (isolation, reset) = (Isolation::ReadCommitted, Reset::Beginning);
    ConsumerOptions { isolation, reset, ..ConsumerOptions::default() }
}

fn note(plan: &QueuePlan, history: &mut QueueHistory, record: &ConsumedRecord) {
    let noted = if *record.topic == plan.topic() {
        decode(record).map(|(position, stored)| history.note_record(position, stored))
    } else if *record.topic == plan.target() {
        decode(record).map(|copy| history.copies.extend([copy]))
    } else {
        decode_dead_letter(plan, record).and_then(|(origin, copy)| {
            // The original may be deleted before it is copied.
            let original = history.deleted_at(origin.1).and(history.log.get(&origin.1));
            let job = copy.or(original.map(|it| it.job))?;
            history.dead_letters.extend([(origin, job)]);
            Some(())
        })
    };
    if noted.is_none() {
        history.violations.note(Misread, record);
    }
}

/// Waits until the workers and the auditor have nothing left to do, or make no progress. The
/// producers must have ended. Unless `records_expire`, all that was ever read must still be there.
pub async fn drain(queue: &QueueClient<'_>, records_expire: bool) {
    let (mut least, mut progress_at, mut obstacle) = (usize::MAX, Instant::now(), None);
    while progress_at.elapsed() < STALL_TIMEOUT {
        sleep(CHECK_INTERVAL).await;
        let remaining = count_remaining(queue);
        if remaining < least {
            (least, progress_at) = (remaining, Instant::now());
        }
        if remaining == 0 {
            obstacle = confirm_empty(queue, records_expire).await.err();
            if obstacle.is_none() && count_remaining(queue) == 0 {
                return;
            }
        }
    }
    let errors = queue.recorder.errors.lock().clone();
    queue.recorder.report(Undrained, (obstacle, errors));
}

fn count_remaining(queue: &QueueClient<'_>) -> usize {
    let mut found = check(&queue.recorder.history.lock(), &queue.recorder.plan.rules);
    [LostWrite, Unfinished, Uncounted, LostCopy].into_iter().map(|it| found.take(it)).sum()
}

/// Requires a lag of 0, and reads the topics again.
async fn confirm_empty(
    queue: &QueueClient<'_>,
    records_expire: bool,
) -> Result<(), Box<dyn std::error::Error>> {
    let (recorder, plan) = (queue.recorder, &queue.recorder.plan);
    for group in plan.groups.iter().map(|kind| plan.group(*kind)) {
        let positions = Admin::new(queue.client.clone()).share_group_offsets(&group).await?;
        // A request that timed out may have added a partition.
        let has_all = positions.len() >= recorder.partitions() as usize;
        if !has_all || positions.values().any(|it| it.lag != Some(0)) {
            return Err(format!("all jobs are finished, but {group} has {positions:?}").into());
        }
    }
    let before = (!records_expire).then(|| recorder.history.lock().clone());
    let after = timeout(STALL_TIMEOUT, read_all(queue)).await??;
    for job in before.iter().flat_map(|before| before.vanished_in(&after)) {
        recorder.report(Vanished, job);
    }
    Ok(())
}

/// Adds the records of all topics to the history, and also returns them alone.
pub(super) async fn read_all(queue: &QueueClient<'_>) -> Result<QueueHistory, ClientError> {
    let (plan, mut found) = (&queue.recorder.plan, QueueHistory::default());
    let mut consumer = Consumer::new(queue.client, consumer_options());
    for (topic, _) in plan.topics() {
        let known = Admin::new(queue.client.clone()).describe_topic(&topic).await?;
        for partition in (0..known.partitions.len() as i32).map(PartitionIndex) {
            consumer.assign(topic.as_str(), partition, Start::Beginning);
        }
    }
    while !consumer.confirm_end().await? {
        for record in consumer.poll(POLL).await? {
            note(plan, &mut found, &record);
            note(plan, &mut queue.recorder.history.lock(), &record);
        }
    }
    Ok(found)
}
