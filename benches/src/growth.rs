//! Measures a broker's resource use as it grows to ten times the usual size. Each step runs in ten
//! equal parts. If the last takes more CPU time than the first, some cost grows superlinearly.

use std::time::Instant;

use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatTopicPartitions,
};
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::ids::{Offset, PartitionIndex};

use crate::connection::{self, RawConnection};
use crate::process::ProcessUsage;
use crate::transactions::TransactionalProducer;
use crate::{BenchError, Line, retry_until_ready};

/// The number of parts per step.
const PARTS: usize = 10;
/// The number of partitions for which each group commits offsets.
const OFFSETS_OF_A_GROUP: usize = 100;
/// The number of members of one group, of consumers of one partition, and of transactional
/// producers.
const CONSUMERS: usize = 1_000;
/// The topic for the steps that need one.
const TOPIC: &str = "growth";

/// Grows a broker without data, and prints a line for each step.
pub fn run(line: &Line, partitions: usize, groups: usize, idle: usize) -> Result<(), BenchError> {
    let mut asking = RawConnection::open(&line.bootstrap)?;
    println!("{:<42} {:>8} {:>10} {:>10} {:>9}", "", "took", "CPU first", "last", "memory");
    let per_topic = partitions / PARTS;
    step(line, "partitions created", partitions, |part| {
        let name = format!("{TOPIC}-{part}");
        asking.create(&name, (per_topic as i32, 1), &[])?;
        while asking.partition_leaders(&name)?.len() < per_topic {}
        Ok(())
    })?;
    let everything = MetadataRequest { topics: None, ..Default::default() };
    step(line, "requests for their metadata", PARTS, |_| asking.request(&everything, 9).map(drop))?;
    asking.create(TOPIC, (CONSUMERS as i32, 1), &[])?;
    // The first request for a coordinator of groups or transactions creates its topic.
    for key_type in [0, 1] {
        let coordinator =
            FindCoordinatorRequest { key: TOPIC.into(), key_type, ..Default::default() };
        asking.request(&coordinator, 3)?;
    }
    retry_until_ready(|| commit(&mut asking, "first"))?;
    step(line, "groups with 100 offsets each", groups, |part| {
        let names = (0..groups / PARTS).map(|number| format!("group-{part}-{number}"));
        names.into_iter().try_for_each(|name| commit(&mut asking, &name))
    })?;
    step(line, "lists of all groups", PARTS, |_| {
        asking.request(&ListGroupsRequest::default(), 3).map(drop)
    })?;
    let mut members = Vec::new();
    step(line, "members join one group", CONSUMERS, |part| {
        for number in 0..CONSUMERS / PARTS {
            members.push(GroupMember::new(format!("member-{part}-{number}")));
        }
        settle(&mut asking, &mut members)
    })?;
    let mut producers = Vec::new();
    for number in 0..CONSUMERS {
        producers.push(TransactionalProducer::new(&mut asking, format!("producer-{number}"))?);
    }
    step(line, "transactions, 1,000 open at a time", CONSUMERS * PARTS, |_| {
        for (producer, partition) in producers.iter_mut().zip(0..) {
            producer.begin(&mut asking, TOPIC, partition)?;
        }
        producers.iter_mut().try_for_each(|producer| producer.commit(&mut asking))
    })?;
    let mut waiting = Vec::new();
    for _ in 0..CONSUMERS {
        waiting.push(RawConnection::open(&line.bootstrap)?);
    }
    let record = connection::produce_frame(TOPIC, 0, 1, 100, -1);
    step(line, "records read by 1,000 consumers", PARTS, |offset| {
        for consumer in &mut waiting {
            consumer.send_fetch_request(TOPIC, offset as i64)?;
        }
        asking.send(&record)?;
        asking.check_produced()?;
        waiting.iter_mut().try_for_each(|consumer| consumer.receive())
    })?;
    drop(waiting);
    let mut open = Vec::new();
    step(line, "connections that are idle", idle, |_| {
        for _ in 0..idle / PARTS {
            let mut connection = RawConnection::open(&line.bootstrap)?;
            connection.request(&ApiVersionsRequest::default(), 0)?;
            open.push(connection);
        }
        Ok(())
    })?;
    Ok(())
}

/// Runs a step in its parts. Prints their duration, the broker's cost per item of `count` in the
/// first and the last part, and its memory growth per item.
fn step(
    line: &Line,
    name: &str,
    count: usize,
    mut run: impl FnMut(usize) -> Result<(), BenchError>,
) -> Result<(), BenchError> {
    let began = Instant::now();
    let mut usages = vec![ProcessUsage::of(&line.pid)];
    for part in 0..PARTS {
        run(part).map_err(|error| format!("{name}: {error}"))?;
        usages.push(ProcessUsage::of(&line.pid));
    }
    let took = format!("{:.2} s", began.elapsed().as_secs_f64());
    let usages: Option<Vec<ProcessUsage>> = usages.into_iter().collect();
    let figures = match usages.as_deref() {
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
    println!("{:<42} {took:>8} {figures}", format!("{count} {name}"));
    Ok(())
}

/// Commits the offsets of a group without members.
fn commit(connection: &mut RawConnection, group: &str) -> Result<(), BenchError> {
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
    let answer = connection.request(&request, 8)?;
    let results = answer.topics.iter().flat_map(|topic| &topic.partitions);
    match results.map(|result| result.error_code).find(|code| !code.is_none()) {
        Some(code) => Err(format!("cannot commit offsets: {code}").into()),
        None => Ok(()),
    }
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

    fn send_heartbeat(&mut self, connection: &mut RawConnection) -> Result<(), BenchError> {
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
        let answer = connection.request(&request, 1)?;
        if !answer.error_code.is_none() {
            return Err(format!("heartbeat refused: {}", answer.error_code).into());
        }
        self.epoch = answer.member_epoch;
        self.assigned = answer.assignment.map(|assignment| {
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
fn settle(connection: &mut RawConnection, members: &mut [GroupMember]) -> Result<(), BenchError> {
    loop {
        members.iter_mut().try_for_each(|member| member.send_heartbeat(connection))?;
        let newest = members.iter().map(|member| member.epoch).max();
        let is_done = |it: &GroupMember| Some(it.epoch) == newest && it.assigned.is_none();
        if members.iter().all(is_done) {
            return Ok(());
        }
    }
}
