//! A prototype of push replication, only to measure what it would save.
//!
//! With `PUSH_PORT` in the environment, nodes 1 to 3 on loopback push all topics that are not
//! internal to each other, on the ports after that one. It lacks all that would add cost:
//! authentication, metrics, limits, timeouts, syncs, and switching to and from Fetch.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use milena_cluster::replica::FollowerFetch;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::codec::Records;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::record::batch::patch;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::{deferred_wakes, tasks};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::ReplicaManager;
use super::follower::follower_step::FetchResponseTiming;
use super::partition::Partition;
use super::registry::HostedPartitions;

/// As with Fetch, a high watermark is sent alone if no records have carried it for this long.
const OFFSETS_DELAY: Duration = Duration::from_millis(300);
const RETRY: Duration = Duration::from_millis(20);

static PORT: LazyLock<Option<u16>> =
    LazyLock::new(|| std::env::var("PUSH_PORT").ok()?.parse().ok());
static OPEN: Mutex<Entry> = Mutex::new(Entry { bytes: Vec::new(), parts: Vec::new() });
static OPENED: Notify = Notify::const_new();

#[derive(Default)]
struct Entry {
    bytes: Vec<u8>,
    parts: Vec<Part>,
}

#[derive(Clone, Copy)]
struct Part {
    topic: Uuid,
    index: PartitionIndex,
    epoch: LeaderEpoch,
    end: Offset,
}

impl Entry {
    fn put(&mut self, part: Part, high_watermark: Offset, records: &[u8]) {
        if self.bytes.is_empty() {
            self.bytes.put_u32(0);
        }
        self.bytes.put_slice(&part.topic.0);
        self.bytes.put_i32(part.index.0);
        self.bytes.put_i64(high_watermark.0);
        self.bytes.put_u32(records.len() as u32);
        self.bytes.put_slice(records);
    }
}

pub(super) fn is_pushed(topic: &str) -> bool {
    PORT.is_some() && !topic.starts_with('_') && topic != "first"
}

/// Adds the batch that was just appended at `base`, under the partition's lock.
pub(super) fn add(partition: &Partition, batch: &[u8], base: Offset, epoch: LeaderEpoch) {
    let offsets = partition.reader().offsets();
    let (topic, index) = (partition.topic_id(), partition.index());
    let part = Part { topic, index, epoch, end: offsets.log_end_offset };
    let mut entry = OPEN.lock();
    entry.put(part, offsets.high_watermark, batch);
    let start = entry.bytes.len() - batch.len();
    patch::place(&mut entry.bytes[start..], base, epoch);
    entry.parts.push(part);
    if entry.parts.len() == 1 {
        OPENED.notify_one();
    }
}

struct Finder(Arc<ReplicaManager>, Uuid, Option<Arc<HostedPartitions>>);

impl Finder {
    fn find(&mut self, topic: Uuid, index: PartitionIndex) -> Option<&Arc<Partition>> {
        if self.1 != topic || self.2.as_ref().is_none_or(|it| it.get(index).is_none()) {
            (self.1, self.2) = (topic, self.0.hosted_topic(&topic));
        }
        self.2.as_ref()?.get(index)
    }
}

/// Starts to send and receive entries, if `PUSH_PORT` is set.
pub fn start(replicas: &Arc<ReplicaManager>) {
    let Some(port) = *PORT else { return };
    let (leader, follower) = (Arc::clone(replicas), Arc::clone(replicas));
    tasks::spawn(async move { deferred_wakes::scope(pin!(lead(leader, port))).await });
    tasks::spawn(async move {
        let own = port + follower.shared().node().0 as u16;
        let listener = TcpListener::bind(("127.0.0.1", own)).await?;
        while let Ok((stream, _)) = listener.accept().await {
            tasks::spawn(follow(Arc::clone(&follower), stream));
        }
        io::Result::Ok(())
    });
}

struct Follower {
    id: NodeId,
    epoch: BrokerEpoch,
    stream: TcpStream,
    received: BytesMut,
    /// The number of acknowledged parts.
    sequence: u64,
    in_flight: VecDeque<Part>,
}

impl Follower {
    async fn connect(id: i32, port: u16) -> io::Result<Self> {
        let mut stream = loop {
            match TcpStream::connect(("127.0.0.1", port + id as u16)).await {
                Ok(stream) => break stream,
                Err(_) => tokio::time::sleep(RETRY).await,
            }
        };
        stream.set_nodelay(true)?;
        let epoch = BrokerEpoch(stream.read_i64().await?);
        let (received, in_flight) = (BytesMut::with_capacity(4096), VecDeque::new());
        Ok(Self { id: NodeId(id), epoch, stream, received, sequence: 0, in_flight })
    }

    fn acknowledge(&mut self, finder: &mut Finder, replicas: &ReplicaManager) {
        let before = self.sequence;
        while self.received.len() >= 8 {
            self.sequence = self.received.get_u64();
        }
        self.received.reserve(1024);
        let now = replicas.shared().clock().now();
        replicas.shared().gates()[0].run(|| {
            for part in self.in_flight.drain(..(self.sequence - before) as usize) {
                let Some(partition) = finder.find(part.topic, part.index) else { continue };
                let fetch = FollowerFetch {
                    follower: self.id,
                    broker_epoch: Some(self.epoch),
                    leader_epoch: part.epoch,
                    followed_epoch: Some(part.epoch),
                    fetch_offset: part.end,
                    log_start_offset: Offset::ZERO,
                    leader_end_offset: part.end,
                    is_full: false,
                };
                let _ = partition.fetched_by(fetch, now);
            }
        });
    }
}

async fn lead(replicas: Arc<ReplicaManager>, port: u16) -> io::Result<()> {
    let own = replicas.shared().node().0;
    let mut first = Follower::connect(own % 3 + 1, port).await?;
    let mut second = Follower::connect((own + 1) % 3 + 1, port).await?;
    let mut finder = Finder(Arc::clone(&replicas), Uuid::ZERO, None);
    let (mut entry, mut deferred) = (Entry::default(), VecDeque::<(Instant, Part)>::new());
    loop {
        let read = tokio::select! {
            biased;
            () = OPENED.notified() => None,
            read = first.stream.read_buf(&mut first.received) => Some((read?, &mut first)),
            read = second.stream.read_buf(&mut second.received) => Some((read?, &mut second)),
        };
        match read {
            Some((0, _)) => return Ok(()),
            Some((_, follower)) => {
                follower.acknowledge(&mut finder, &replicas);
                continue;
            }
            None => std::mem::swap(&mut entry, &mut *OPEN.lock()),
        }
        if entry.parts.is_empty() {
            continue;
        }
        let now = Instant::now();
        while let Some(&(_, part)) = deferred.front().filter(|it| it.0 <= now) {
            deferred.pop_front();
            let offsets = finder.find(part.topic, part.index).map(|it| it.reader().offsets());
            if let Some(offsets) = offsets.filter(|it| it.log_end_offset == part.end) {
                entry.put(part, offsets.high_watermark, &[]);
            }
        }
        deferred.extend(entry.parts.iter().map(|part| (now + OFFSETS_DELAY, *part)));
        let size = entry.bytes.len() as u32;
        entry.bytes[..4].copy_from_slice(&size.to_be_bytes());
        for follower in [&mut first, &mut second] {
            follower.in_flight.extend(&entry.parts);
            follower.stream.write_all(&entry.bytes).await?;
        }
        entry.bytes.clear();
        entry.parts.clear();
    }
}

async fn follow(replicas: Arc<ReplicaManager>, mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    stream.write_i64(replicas.shared().broker_epoch().await.0).await?;
    let mut finder = Finder(Arc::clone(&replicas), Uuid::ZERO, None);
    let (mut received, mut sequence) = (BytesMut::with_capacity(1 << 16), 0);
    while stream.read_buf(&mut received).await? > 0 {
        let now = replicas.shared().clock().now();
        let time = FetchResponseTiming { appended_at: WallClock.now(), now, longest_rest: RETRY };
        while let Some(size) = received.first_chunk().map(|it| u32::from_be_bytes(*it) as usize)
            && size <= received.len()
        {
            let mut entry = received.split_to(size).freeze();
            entry.advance(4);
            let gate = &replicas.shared().gates()[0];
            while gate.run(|| apply(&mut entry, &mut finder, &time, &mut sequence)).is_none() {
                tokio::time::sleep(RETRY).await;
            }
        }
        stream.write_u64(sequence).await?;
        received.reserve(1 << 16);
    }
    Ok(())
}

/// Returns `None` at a partition that does not follow yet.
fn apply(
    entry: &mut Bytes,
    finder: &mut Finder,
    time: &FetchResponseTiming,
    sequence: &mut u64,
) -> Option<()> {
    while let Some(mut header) = entry.get(..32) {
        let (topic, index) = (Uuid::from_u128(header.get_u128()), PartitionIndex(header.get_i32()));
        let (high_watermark, size) = (Offset(header.get_i64()), header.get_u32() as usize);
        let part = FetchPartitionResponse {
            high_watermark,
            log_start_offset: Offset::ZERO,
            records: Some(Records(entry.slice(32..32 + size))),
            ..Default::default()
        };
        finder.find(topic, index)?.take_pushed(&part, time)?;
        *sequence += u64::from(size > 0);
        entry.advance(32 + size);
    }
    Some(())
}
