//! Measures how long a consumer group of the new protocol (KIP-848) takes to get its assignment:
//! first with many librdkafka consumers in one process, then with one more.

use std::time::{Duration, Instant};

use clap::Parser;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};

type GroupBenchError = Box<dyn std::error::Error>;

/// How long the group may take before it counts as failed.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the first member is polled. The others are polled without waiting.
const PAUSE: Duration = Duration::from_millis(1);

/// Starts a group of librdkafka consumers and measures how long its assignment takes.
#[derive(Debug, Parser)]
struct Line {
    /// The address of the bootstrap broker.
    #[arg(short, long, default_value = "127.0.0.1:9092")]
    bootstrap: String,
    /// The topic, which must exist.
    #[arg(short, long, default_value = "group")]
    topic: String,
    /// The number of partitions of the topic.
    #[arg(short, long, default_value_t = 100)]
    partitions: usize,
    /// The initial number of members.
    #[arg(short, long, default_value_t = 50)]
    members: usize,
    /// The group id.
    #[arg(short, long, default_value = "fifty")]
    group: String,
}

fn main() -> Result<(), GroupBenchError> {
    let line = Line::parse();
    let mut members = Vec::new();
    for _ in 0..line.members {
        members.push(member(&line)?);
    }
    // The members connect and fetch metadata first, so that only the group is measured.
    for member in &members {
        member.fetch_metadata(Some(&line.topic), TIMEOUT)?;
    }
    let assigned = time_to_assignment(&members, &line, 0)?;
    members.push(member(&line)?);
    let last = members.len() - 1;
    members[last].fetch_metadata(Some(&line.topic), TIMEOUT)?;
    let one_more = time_to_assignment(&members, &line, last)?;
    println!(
        "{} members and {} partitions assigned in {} ms, one more member in {} ms",
        line.members,
        line.partitions,
        assigned.as_millis(),
        one_more.as_millis()
    );
    // The consumers are not closed: librdkafka might wait for ever for a rebalance that is not
    // polled.
    std::process::exit(0);
}

fn member(line: &Line) -> Result<BaseConsumer, GroupBenchError> {
    Ok(ClientConfig::new()
        .set("bootstrap.servers", &line.bootstrap)
        .set("group.id", &line.group)
        .set("group.protocol", "consumer")
        .set("enable.auto.commit", "false")
        .create()?)
}

/// Subscribes the members from `first` on, and waits until every partition is assigned and the
/// numbers of partitions of any two members differ by at most one.
fn time_to_assignment(
    members: &[BaseConsumer],
    line: &Line,
    first: usize,
) -> Result<Duration, GroupBenchError> {
    let began = Instant::now();
    for member in &members[first..] {
        member.subscribe(&[&line.topic])?;
    }
    loop {
        for (index, member) in members.iter().enumerate() {
            let pause = if index == 0 { PAUSE } else { Duration::ZERO };
            if let Some(Err(error)) = member.poll(pause) {
                return Err(error.into());
            }
        }
        let mut shares = Vec::with_capacity(members.len());
        for member in members {
            shares.push(member.assignment()?.count());
        }
        let least = line.partitions / members.len();
        let is_fair = shares.iter().all(|share| (least..=least + 1).contains(share));
        if is_fair && shares.iter().sum::<usize>() == line.partitions {
            return Ok(began.elapsed());
        }
        if began.elapsed() > TIMEOUT {
            return Err(format!("not assigned after {TIMEOUT:?}: {shares:?}").into());
        }
    }
}
