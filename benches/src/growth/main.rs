//! Measures a broker's resource use as it grows to ten times the usual size. Each step runs in ten
//! equal parts. If the last takes more CPU time than the first, some cost grows superlinearly.

mod requests;
mod transactions;

use std::time::Instant;

use clap::Parser;
use milena::bench_parts::ProcessUsage;
use milena_client::connection::{Connection, ConnectionOptions};
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatTopicPartitions,
};
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::BatchOptions;

use crate::requests::{BenchResult, TOPIC, call, check, create_topic, produce, retry};
use crate::transactions::TransactionalProducer;

/// The number of parts per step.
const PARTS: usize = 10;
/// The number of partitions for which each group commits offsets.
const OFFSETS_OF_A_GROUP: usize = 100;
/// The number of members of one group, of consumers of one partition, and of transactional
/// producers.
const CONSUMERS: usize = 1_000;

/// Grows an empty broker to many partitions, groups and connections, and measures each step.
#[derive(Debug, Parser)]
struct Arguments {
    /// The address of the broker.
    #[arg(short, long, default_value = "127.0.0.1:9092")]
    bootstrap: String,
    /// The process ids of the broker and its controllers, to report CPU time and memory.
    #[arg(long, value_delimiter = ',')]
    pid: Vec<u32>,
    /// The total number of partitions, spread over ten topics.
    #[arg(long, default_value_t = 100_000)]
    partitions: usize,
    /// The number of groups, with 100 offsets each.
    #[arg(long, default_value_t = 10_000)]
    groups: usize,
    /// The number of idle connections.
    #[arg(long, default_value_t = 10_000)]
    connections: usize,
}

impl Arguments {
    async fn connect(&self) -> BenchResult<Connection> {
        Ok(Connection::open(&self.bootstrap, ConnectionOptions::default()).await?)
    }
}

fn main() -> BenchResult {
    let arguments = Arguments::parse();
    println!("{:<42} {:>8} {:>10} {:>10} {:>9}", "", "took", "CPU first", "last", "memory");
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let connection = arguments.connect().await?;
        grow_partitions(&arguments, &connection).await?;
        grow_groups(&arguments, &connection).await?;
        grow_connections(&arguments, &connection).await?;
        grow_transactions(&arguments, &connection).await
    })
}

async fn grow_partitions(arguments: &Arguments, connection: &Connection) -> BenchResult {
    step(arguments, "partitions created", arguments.partitions, async |part| {
        create_topic(connection, &format!("{TOPIC}-{part}"), arguments.partitions / PARTS).await
    })
    .await?;
    let everything = MetadataRequest { topics: None, ..Default::default() };
    step(arguments, "requests for their metadata", PARTS, async |_| {
        call(connection, &everything, 9).await.map(drop)
    })
    .await?;
    create_topic(connection, TOPIC, CONSUMERS).await?;
    // The first request for a coordinator of groups or transactions creates its topic.
    for key_type in [0, 1] {
        let request = FindCoordinatorRequest { key: TOPIC.into(), key_type, ..Default::default() };
        call(connection, &request, 3).await?;
    }
    Ok(())
}

async fn grow_groups(arguments: &Arguments, connection: &Connection) -> BenchResult {
    retry(async || commit(connection, "first").await).await?;
    step(arguments, "groups with 100 offsets each", arguments.groups, async |part| {
        for number in 0..arguments.groups / PARTS {
            commit(connection, &format!("group-{part}-{number}")).await?;
        }
        Ok(())
    })
    .await?;
    step(arguments, "lists of all groups", PARTS, async |_| {
        call(connection, &ListGroupsRequest::default(), 3).await.map(drop)
    })
    .await?;
    let mut members = Vec::new();
    step(arguments, "members join one group", CONSUMERS, async |part| {
        for number in 0..CONSUMERS / PARTS {
            members.push(GroupMember::new(format!("member-{part}-{number}")));
        }
        settle(connection, &mut members).await
    })
    .await
}

async fn grow_connections(arguments: &Arguments, connection: &Connection) -> BenchResult {
    let mut open = Vec::new();
    for _ in 0..CONSUMERS {
        open.push(arguments.connect().await?);
    }
    step(arguments, "records read by 1,000 consumers", PARTS, async |offset| {
        let partition = FetchPartition {
            fetch_offset: Offset(offset as i64),
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic =
            FetchTopic { topic: TOPIC.into(), partitions: vec![partition], ..Default::default() };
        let topics = vec![topic];
        let fetch =
            FetchRequest { max_wait_ms: 20_000, min_bytes: 1, topics, ..Default::default() };
        let pending: Vec<_> = open.iter().map(|consumer| consumer.submit(&fetch, 12)).collect();
        // Lets the fetches be written before the record.
        tokio::task::yield_now().await;
        produce(connection, 0, None, BatchOptions::default()).await?;
        for response in pending {
            response?.wait().await?;
        }
        Ok(())
    })
    .await?;
    open.clear();
    step(arguments, "connections that are idle", arguments.connections, async |_| {
        for _ in 0..arguments.connections / PARTS {
            open.push(arguments.connect().await?);
        }
        Ok(())
    })
    .await
}

async fn grow_transactions(arguments: &Arguments, connection: &Connection) -> BenchResult {
    let mut producers = Vec::new();
    for number in 0..CONSUMERS {
        producers.push(TransactionalProducer::new(connection, format!("producer-{number}")).await?);
    }
    step(arguments, "transactions, 1,000 open at a time", CONSUMERS * PARTS, async |_| {
        for (producer, partition) in producers.iter().zip(0..) {
            producer.begin(connection, partition).await?;
        }
        for producer in &mut producers {
            producer.commit(connection).await?;
        }
        Ok(())
    })
    .await
}

/// Runs a step in its parts. Prints their duration, the broker's cost per item of `count` in the
/// first and the last part, and its memory growth per item.
async fn step(
    arguments: &Arguments,
    name: &str,
    count: usize,
    mut run: impl AsyncFnMut(usize) -> BenchResult,
) -> BenchResult {
    let began = Instant::now();
    let mut usages = vec![ProcessUsage::total(&arguments.pid)];
    for part in 0..PARTS {
        run(part).await.map_err(|error| format!("{name}: {error}"))?;
        usages.push(ProcessUsage::total(&arguments.pid));
    }
    let took = format!("{:.2} s", began.elapsed().as_secs_f64());
    let usages: Option<Vec<ProcessUsage>> = usages.into_iter().collect();
    let results = match usages.as_deref() {
        Some([before, first, .., almost, last]) => {
            let cpu = |from: &ProcessUsage, to: &ProcessUsage| {
                let seconds = to.cpu_seconds - from.cpu_seconds;
                format!("{:.0} µs", seconds * 1e6 / count as f64 * PARTS as f64)
            };
            let grown = last.rss_bytes.saturating_sub(before.rss_bytes) as f64;
            let memory = format!("{:.1} kB", grown / 1e3 / count as f64);
            format!("{:>10} {:>10} {memory:>9}", cpu(before, first), cpu(almost, last))
        }
        _ => String::new(),
    };
    println!("{:<42} {took:>8} {results}", format!("{count} {name}"));
    Ok(())
}

/// Commits the offsets of a group without members.
async fn commit(connection: &Connection, group: &str) -> BenchResult {
    let partition = |index: usize| OffsetCommitRequestPartition {
        partition_index: PartitionIndex(index as i32),
        committed_offset: Offset(1),
        committed_metadata: Some("".into()),
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.into(),
        topics: vec![OffsetCommitRequestTopic {
            name: TOPIC.into(),
            partitions: (0..OFFSETS_OF_A_GROUP).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = call(connection, &request, 8).await?;
    let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
    results.try_for_each(|result| check("commit offsets", result.error_code))
}

/// A group member's state, as of the broker's last response.
struct GroupMember {
    id: String,
    epoch: i32,
    /// A new assignment that the member has not confirmed yet.
    assigned: Option<Vec<ConsumerGroupHeartbeatTopicPartitions>>,
}

impl GroupMember {
    fn new(id: String) -> Self {
        Self { id, epoch: 0, assigned: Some(Vec::new()) }
    }

    async fn send_heartbeat(&mut self, connection: &Connection) -> BenchResult {
        let is_new = self.epoch == 0;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: TOPIC.into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_new { 60_000 } else { -1 },
            subscribed_topic_names: is_new.then(|| vec![TOPIC.into()]),
            topic_partitions: self.assigned.take(),
            ..Default::default()
        };
        let response = call(connection, &request, 1).await?;
        check("send a heartbeat", response.error_code)?;
        self.epoch = response.member_epoch;
        self.assigned = response.assignment.map(|assignment| {
            let topics = assignment.topic_partitions.into_iter();
            let owned = topics.map(|topic| ConsumerGroupHeartbeatTopicPartitions {
                topic_id: topic.topic_id,
                partitions: topic.partitions,
            });
            owned.collect()
        });
        Ok(())
    }
}

/// Sends heartbeats until all members have the same epoch and have confirmed their partitions.
async fn settle(connection: &Connection, members: &mut [GroupMember]) -> BenchResult {
    loop {
        for member in &mut *members {
            member.send_heartbeat(connection).await?;
        }
        let newest = members.iter().map(|member| member.epoch).max();
        let is_done = |it: &GroupMember| Some(it.epoch) == newest && it.assigned.is_none();
        if members.iter().all(is_done) {
            return Ok(());
        }
    }
}
