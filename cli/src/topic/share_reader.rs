//! Consumes from a share group, for `milena topic consume --share`.

use std::io::Write;
use std::time::Duration;

use milena_admin::queues::check_start;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions, SharedRecord};
use milena_runtime::system::stop_signal::stop_signal;
use tokio::time::{Instant, sleep_until};

use super::pipe::OutputReader;
use super::record_style::RecordStyle;
use crate::output::{CliResult, print_failure};

/// How long one poll waits for records.
const POLL: Duration = Duration::from_millis(500);
/// The interval at which locks are renewed while the next program in a pipe is busy.
const RENEWAL: Duration = Duration::from_millis(500);

/// What to consume, and when to stop.
#[derive(Clone, Debug)]
pub struct ShareReadOptions {
    pub group: String,
    pub topics: Vec<String>,
    /// Whether to stop when there is nothing left to deliver.
    pub exits: bool,
    /// The number of records after which to stop.
    pub count: Option<u64>,
}

/// Acquires and prints records, accepting each once the reader of the output has taken it. With a
/// count, it acquires no more than that.
pub async fn read(
    client: &Client,
    reading: ShareReadOptions,
    manner: &mut RecordStyle,
    out: &mut impl Write,
) -> CliResult {
    for topic in &reading.topics {
        // Fail on a misspelled topic instead of waiting for it silently.
        client.topic(topic, false).await?;
        check_start(&Admin::new(client.clone()), &reading.group, topic).await?;
    }
    let topics = reading.topics.iter().map(String::as_str);
    let mut consumer = ShareConsumer::join(client, topics, ShareOptions::new(&reading.group));
    if let Some(count) = reading.count {
        consumer = consumer.limit_records(usize::try_from(count).unwrap_or(usize::MAX));
    }
    let ended = read_on(&mut consumer, &reading, manner, out).await;
    // Close even after an error, so that other members get the remaining records.
    let left = consumer.close().await;
    ended?;
    Ok(left?)
}

async fn read_on(
    consumer: &mut ShareConsumer,
    reading: &ShareReadOptions,
    manner: &mut RecordStyle,
    out: &mut impl Write,
) -> CliResult {
    let stopped = stop_signal();
    tokio::pin!(stopped);
    let reader = OutputReader::of_stdout()?;
    let mut left = reading.count.unwrap_or(u64::MAX);
    while left > 0 {
        let records = tokio::select! {
            polled = consumer.poll(POLL) => match polled {
                // The coordinator is being looked up again.
                Err(error @ ClientError::GaveUp { .. }) if !reading.exits => {
                    print_failure(format_args!("{error}; still waiting"));
                    continue;
                }
                polled => polled?,
            },
            _ = &mut stopped => break,
        };
        if records.is_empty() && reading.exits && consumer.is_drained() {
            break;
        }
        let taken = usize::try_from(left).unwrap_or(usize::MAX).min(records.len());
        // An old broker may exceed the limit. Closing returns the rest without using an attempt.
        let wanted = &records[..taken];
        left -= taken as u64;
        if reader.is_pipe() {
            tokio::select! {
                biased;
                piped = pipe(consumer, wanted, reader, manner, out) => piped?,
                _ = &mut stopped => break,
            }
            continue;
        }
        for record in wanted {
            manner.write(record, None, out).await?;
        }
        out.flush()?;
        for record in wanted {
            consumer.acknowledge(record, Acknowledgement::Accept);
        }
    }
    Ok(())
}

/// Hands records to the next program one at a time, and keeps the waiting ones locked.
async fn pipe(
    consumer: &mut ShareConsumer,
    records: &[SharedRecord],
    reader: OutputReader,
    manner: &mut RecordStyle,
    out: &mut impl Write,
) -> CliResult {
    let (mut renew_at, mut has_warned) = (Instant::now() + RENEWAL, false);
    for (index, record) in records.iter().enumerate() {
        manner.write(record, None, out).await?;
        loop {
            tokio::select! {
                biased;
                drained = reader.drain(out) => break drained?,
                () = sleep_until(renew_at) => {}
            }
            if let Err(error) = consumer.renew(&records[index..]).await
                && !std::mem::replace(&mut has_warned, true)
            {
                print_failure(format_args!("{error}; records may be delivered again"));
            }
            renew_at = Instant::now() + RENEWAL;
        }
        consumer.acknowledge(record, Acknowledgement::Accept);
    }
    Ok(())
}
