//! Reads as a member of a group, for `milena topic consume --group`.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::{Duration, Instant};

use milena_client::ClientError;
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, ConsumerOptions, Isolation, Reset};
use milena_client::group::{
    CommittedOffset, GroupConsumer, GroupEvent, GroupOptions, Offsets, Subscription,
};
use milena_runtime::system::stop_signal::stop_signal;

use super::pipe::OutputReader;
use super::record_style::RecordStyle;
use super::transaction_marks::{TransactionMarks, Uncommitted, warn_of_open_transaction};
use crate::output::{CliError, CliResult, print_failure};

/// How long one poll waits for records.
const POLL: Duration = Duration::from_millis(500);
/// The interval between commits.
const COMMIT: Duration = Duration::from_secs(1);
/// A pipe gets the first records one at a time, and then one part in so many of all before them.
/// That is the most that is repeated if its reader stops, and it keeps a long output fast.
const PORTION_DIVISOR: u64 = 32;

/// What to consume, and when to stop.
#[derive(Clone, Debug)]
pub struct GroupReadOptions {
    pub group: String,
    pub topics: Vec<String>,
    pub isolation: Isolation,
    pub reset: Reset,
    /// Whether to stop at the end of the assigned partitions.
    pub exits: bool,
    /// Whether `--timeout` limits the wait for a partition that cannot be read, with `exits`.
    pub has_timeout: bool,
    /// Whether to report the open transactions before which it stops.
    pub warns: bool,
    /// The number of records after which to stop.
    pub count: u64,
}

/// Consumes and prints records, and commits up to the first one that the reader of the output has
/// not taken. Leaves the group on SIGINT and SIGTERM, so that other members need not wait for its
/// session to expire.
pub async fn read(
    client: &Client,
    membership: GroupReadOptions,
    manner: &mut RecordStyle,
    out: &mut impl Write,
) -> CliResult {
    for topic in &membership.topics {
        // Fail on a misspelled topic instead of waiting for it silently.
        client.topic(topic, false).await?;
    }
    let options = GroupOptions { auto_commit: None, ..GroupOptions::new(&membership.group) };
    let reading = ConsumerOptions {
        isolation: membership.isolation,
        reset: membership.reset,
        max_wait: POLL,
        ..Default::default()
    };
    let topics = Subscription::topics(membership.topics.iter().map(String::as_str));
    let mut consumer = GroupConsumer::join(client, topics, options, reading);
    let transactions = TransactionMarks::new(client, membership.isolation);
    let mut done = Offsets::new();
    let mut ended =
        read_on(&mut consumer, &membership, &transactions, &mut done, manner, out).await;
    if ended.as_ref().err().is_none_or(CliError::is_closed_pipe) {
        ended = commit(&mut consumer, &mut done).await.and(ended);
    }
    // Leave even after an error, or the other members would wait for this one.
    let left = consumer.close().await;
    ended?;
    Ok(left?)
}

/// Leaves the offsets that are still to be committed in `done`.
async fn read_on(
    consumer: &mut GroupConsumer,
    membership: &GroupReadOptions,
    transactions: &TransactionMarks,
    done: &mut Offsets,
    manner: &mut RecordStyle,
    out: &mut impl Write,
) -> CliResult {
    let stopped = stop_signal();
    tokio::pin!(stopped);
    let reader = OutputReader::of_stdout()?;
    // The same offsets, also once they are committed.
    let mut printed = Offsets::new();
    let mut assigned = BTreeSet::new();
    let mut left = membership.count;
    let mut committed_at = Instant::now();
    while left > 0 {
        let event = tokio::select! {
            event = consumer.poll(POLL) => match event {
                // The coordinator is being looked up again.
                Err(error @ ClientError::GaveUp { .. }) if !membership.exits => {
                    print_failure(format_args!("{error}; still waiting"));
                    continue;
                }
                event => event?,
            },
            _ = &mut stopped => break,
        };
        match event {
            GroupEvent::Records(records) => {
                let count = usize::try_from(left).unwrap_or(usize::MAX).min(records.len());
                let wanted = &records[..count];
                let marks = transactions.of(wanted, |it| consumer.is_transactional(it)).await;
                let marked: Vec<_> = wanted.iter().zip(marks).collect();
                let mut rest = marked.as_slice();
                while !rest.is_empty() {
                    let size = portion_size(reader, membership.count - left);
                    let (portion, later) = rest.split_at(size.min(rest.len()));
                    tokio::select! {
                        biased;
                        taken = hand_over(portion, reader, manner, out) => taken?,
                        _ = &mut stopped => return Ok(()),
                    }
                    for (record, _) in portion {
                        note(done, record);
                    }
                    printed.extend(done.clone());
                    (rest, left) = (later, left - portion.len() as u64);
                    commit_if_due(consumer, done, &mut committed_at).await?;
                }
                if count == records.len() {
                    pass_skipped_offsets(consumer, &mut printed, done);
                }
            }
            GroupEvent::Nothing => pass_skipped_offsets(consumer, &mut printed, done),
            GroupEvent::Revoking(keys) => {
                printed.retain(|key, _| !keys.contains(key));
                commit(consumer, done).await?;
            }
            GroupEvent::Lost(keys) => {
                printed.retain(|key, _| !keys.contains(key));
                done.retain(|key, _| !keys.contains(key));
            }
            GroupEvent::Assigned(keys) => assigned.extend(keys),
        }
        commit_if_due(consumer, done, &mut committed_at).await?;
        if membership.exits && consumer.is_at_end() {
            commit(consumer, done).await?;
            if consumer.confirm_end().await? {
                for (topic, partition) in assigned.iter().filter(|_| membership.warns) {
                    warn_of_open_transaction(topic, *partition, consumer.ends(topic, *partition));
                }
                break;
            }
        }
        match consumer.take_stall() {
            Some(error) if membership.exits && membership.has_timeout => {
                commit(consumer, done).await?;
                return Err(error.into());
            }
            Some(error) => print_failure(format_args!("{error}; still waiting")),
            None => {}
        }
    }
    Ok(())
}

/// Returns how many records to hand over at once, after `taken_count` others.
fn portion_size(reader: OutputReader, taken_count: u64) -> usize {
    let size = if reader.is_pipe() { 1 + taken_count / PORTION_DIVISOR } else { u64::MAX };
    usize::try_from(size).unwrap_or(usize::MAX)
}

/// Prints records, and waits until the reader has taken them: it must come back for the last one.
async fn hand_over(
    records: &[(&ConsumedRecord, Option<Uncommitted>)],
    reader: OutputReader,
    manner: &mut RecordStyle,
    out: &mut impl Write,
) -> CliResult {
    for (index, (record, mark)) in records.iter().enumerate() {
        manner.write(record, *mark, out).await?;
        if index + 2 >= records.len() {
            reader.drain(out).await?;
        }
    }
    Ok(())
}

async fn commit_if_due(
    consumer: &mut GroupConsumer,
    done: &mut Offsets,
    committed_at: &mut Instant,
) -> CliResult {
    if committed_at.elapsed() < COMMIT {
        return Ok(());
    }
    *committed_at = Instant::now();
    commit(consumer, done).await
}

fn note(done: &mut Offsets, record: &ConsumedRecord) {
    let committed = CommittedOffset {
        leader_epoch: record.leader_epoch,
        ..CommittedOffset::at(record.offset.plus(1))
    };
    done.insert((record.topic.clone(), record.partition), committed);
}

/// Advances past the markers and aborted records that follow the printed records, which would
/// otherwise remain as the group's lag. All records that were polled must be printed.
fn pass_skipped_offsets(consumer: &GroupConsumer, printed: &mut Offsets, done: &mut Offsets) {
    for (key, next) in printed {
        if let Some(position) = consumer.position(&key.0, key.1).filter(|it| *it > next.offset) {
            next.offset = position;
            done.insert(key.clone(), next.clone());
        }
    }
}

/// Commits the offsets of the printed records. If the group has rebalanced without this member, the
/// partitions' new owners read the records again.
async fn commit(consumer: &mut GroupConsumer, done: &mut Offsets) -> CliResult {
    match consumer.commit_offsets(done.clone()).await {
        Ok(()) => done.clear(),
        Err(error) if error.is_of_the_past() => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}
