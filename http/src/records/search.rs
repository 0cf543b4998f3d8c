//! Searches several partitions, forwards or backwards, and merges the matches by timestamp.
//!
//! Each partition is read in offset order whatever its timestamps are. A search therefore ends at
//! one offset per partition, and a search that resumes there neither repeats nor skips a record.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::time::{Duration, Instant};

use milena_client::admin::OffsetSpec;
use milena_protocol::ids::{NodeId, Timestamp};
use tokio::time::timeout;

use super::decoding::RecordDecoder;
use super::filter::{RecordFilter, UndecodedRecord};
use super::preview::RecordPreview;
use super::read::{MAX_LIMIT, ReadRequest, RecordPage};
use super::record_view::ShownRecord;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::RECORDS_TIMEOUT;

/// How long a search reads before it returns what it has found.
const TIME_LIMIT: Duration = Duration::from_secs(1);
/// A window grows while its records have fewer bytes than this.
const SMALL_WINDOW_BYTES: usize = 400 << 10;

/// With more partitions to read than this, their timestamps are looked up first.
const MANY_PARTITIONS: usize = 100;

/// An offset range of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SearchRange {
    pub partition: i32,
    /// The first offset.
    pub from: i64,
    /// The end offset, exclusive.
    pub until: i64,
}

impl SearchRange {
    pub fn size(self) -> i64 {
        self.until.saturating_sub(self.from).max(0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

/// The matches of a search, and where it stopped.
#[derive(Debug, Default)]
pub struct SearchResult {
    /// The matches, in the direction of the search.
    pub records: Vec<RecordPreview>,
    pub read: usize,
    /// What is left of each range, in the order of the ranges.
    pub remaining: Vec<SearchRange>,
    pub is_timed_out: bool,
    /// Partitions that could not be read.
    pub failures: Vec<(i32, Failure)>,
    /// The first record that might have matched, but could not be decoded.
    pub undecoded: Option<UndecodedRecord>,
}

struct PartitionScan {
    unread: SearchRange,
    /// Matches that have not been merged yet.
    matches: VecDeque<RecordPreview>,
    /// The timestamp of the last record read or, before that, the best that the range can have.
    reached: Option<Timestamp>,
    /// How many matches the next read may keep. It starts small to bound the memory.
    capacity: usize,
    /// How many offsets the next backward read covers.
    window: i64,
}

impl PartitionScan {
    /// Returns the rank in the merge, highest first. A partition without a timestamp comes first.
    fn rank(&self, direction: Direction) -> (i128, i32) {
        let sign: i32 = if direction == Direction::Backward { 1 } else { -1 };
        let time = self.matches.front().map(|record| record.time).or(self.reached);
        let time = time.map_or(i128::MAX, |time| i128::from(time.0) * i128::from(sign));
        (time, self.unread.partition * sign)
    }

    fn remaining(&self, direction: Direction) -> SearchRange {
        match (self.matches.front(), direction) {
            (None, _) => self.unread,
            (Some(next), Direction::Forward) => SearchRange { from: next.offset, ..self.unread },
            (Some(next), Direction::Backward) => {
                SearchRange { until: next.offset + 1, ..self.unread }
            }
        }
    }
}

struct Search<'a> {
    context: &'a HttpRequestContext,
    topic: &'a str,
    request: ReadRequest,
    decoder: RecordDecoder,
    filter: &'a RecordFilter,
    direction: Direction,
    deadline: Instant,
    /// Leaders that did not respond in time, and are not queried again.
    silent: BTreeSet<NodeId>,
    undecoded: Option<UndecodedRecord>,
    read: usize,
}

impl HttpRequestContext {
    /// Returns the first `limit` matches in ranges of a topic, or those found within a second.
    /// `since` is the time from which the ranges were derived, if any.
    pub async fn search(
        &self,
        topic: &str,
        ranges: &[SearchRange],
        filter: &RecordFilter,
        (direction, limit): (Direction, usize),
        since: Option<Timestamp>,
    ) -> Result<SearchResult, Failure> {
        let mut result = SearchResult::default();
        let Some(first) = ranges.first() else { return Ok(result) };
        let filled = ranges.iter().filter(|range| range.size() > 0).count();
        let capacity = (2 * limit / filled.max(1)).min(limit).max(2);
        let window = (if filter.is_empty() { capacity } else { MAX_LIMIT }) as i64;
        let bounds = self.timestamp_bounds(topic, ranges, direction, since).await;
        let mut scans = Vec::with_capacity(ranges.len());
        let mut queue = BinaryHeap::new();
        for (index, &unread) in ranges.iter().enumerate() {
            let (matches, reached) = (VecDeque::new(), bounds.get(&unread.partition).copied());
            let scan = PartitionScan { unread, matches, reached, capacity, window };
            queue.push((scan.rank(direction), index));
            scans.push(scan);
        }
        let mut search = Search {
            context: self,
            topic,
            request: self.read_request(topic, first.partition).await?,
            decoder: self.decoder(),
            filter,
            direction,
            deadline: Instant::now() + TIME_LIMIT,
            silent: BTreeSet::new(),
            undecoded: None,
            read: 0,
        };
        while result.records.len() < limit
            && let Some((_, index)) = queue.pop()
        {
            let scan = &mut scans[index];
            if let Some(record) = scan.matches.pop_front() {
                result.records.push(record);
            } else if scan.unread.size() == 0 {
                continue;
            } else if Instant::now() >= search.deadline {
                result.is_timed_out = true;
                continue;
            } else if let Err(failure) = search.advance(scan).await {
                result.failures.push((scan.unread.partition, failure));
                continue;
            }
            queue.push((scan.rank(direction), index));
        }
        result.read = search.read;
        result.undecoded = search.undecoded.take();
        result.remaining = scans.iter().map(|scan| scan.remaining(direction)).collect();
        Ok(result)
    }

    /// Returns the newest timestamp of each partition for a backward search, and the first for a
    /// forward one. The merge then skips the partitions that cannot contribute to a page.
    async fn timestamp_bounds(
        &self,
        topic: &str,
        ranges: &[SearchRange],
        direction: Direction,
        since: Option<Timestamp>,
    ) -> BTreeMap<i32, Timestamp> {
        let filled: Vec<i32> =
            ranges.iter().filter(|range| range.size() > 0).map(|range| range.partition).collect();
        let mut bounds = BTreeMap::new();
        if filled.len() <= MANY_PARTITIONS {
            return bounds;
        }
        let spec = match direction {
            Direction::Backward => OffsetSpec::MaxTimestamp,
            Direction::Forward => OffsetSpec::Time(since.unwrap_or(Timestamp(0))),
        };
        let found = self.look_up_all(topic, &filled, spec, RECORDS_TIMEOUT).await;
        for range in ranges {
            let Some(record) = found.get(&range.partition) else { continue };
            let is_bound = direction == Direction::Backward || record.offset.0 <= range.from;
            if record.offset.0 >= 0 && is_bound {
                bounds.insert(range.partition, record.timestamp);
            }
        }
        bounds
    }
}

impl Search<'_> {
    async fn advance(&mut self, scan: &mut PartitionScan) -> Result<(), Failure> {
        let is_forward = self.direction == Direction::Forward;
        let (page, covered) = if is_forward {
            let limit = if self.filter.is_empty() { scan.capacity } else { MAX_LIMIT };
            let page = self.read(scan.unread, limit).await?;
            let until = page.next_offset.min(scan.unread.until);
            (page, SearchRange { until, ..scan.unread })
        } else {
            self.read_last_window(scan).await?
        };
        let RecordPage { mut records, room: _room, .. } = page;
        records.retain(|record| record.offset < covered.until);
        if !is_forward {
            records.reverse();
        }
        let (filter, deadline, read) = (self.filter, self.deadline, &mut self.read);
        let undecoded = &mut self.undecoded;
        let take = |record: ShownRecord| {
            *read += 1;
            scan.reached = Some(record.time());
            if filter.selects(&record) {
                scan.matches.push_back(RecordPreview::of(&record));
            } else if undecoded.is_none() {
                *undecoded = filter.undecoded(&record);
            }
            scan.matches.len() < scan.capacity && Instant::now() < deadline
        };
        let rest = self.decoder.each(self.context, records.into(), take).await;
        let next = rest.front().map(|record| record.offset);
        if is_forward {
            scan.unread.from = next.unwrap_or(covered.until);
        } else {
            scan.unread.until = next.map_or(covered.from, |offset| offset + 1);
        }
        if scan.matches.len() >= scan.capacity {
            scan.capacity = (2 * scan.capacity).min(MAX_LIMIT);
        }
        Ok(())
    }

    /// Reads the end of the unread range. A log can only be read forwards, so the window shrinks
    /// until it fits into one page, and grows across small records and gaps.
    async fn read_last_window(
        &mut self,
        scan: &mut PartitionScan,
    ) -> Result<(RecordPage, SearchRange), Failure> {
        loop {
            let size = scan.window.min(scan.unread.size());
            let window = SearchRange { from: scan.unread.until - size, ..scan.unread };
            let page = self.read(window, MAX_LIMIT).await?;
            if page.next_offset < window.until {
                scan.window = (page.next_offset - window.from).min(size / 2).max(1);
                continue;
            }
            let records = page.records.iter().filter(|record| record.offset < window.until);
            let (count, bytes) = (records.clone().count(), records.map(ShownRecord::bytes));
            if count <= MAX_LIMIT / 2 && bytes.sum::<usize>() < SMALL_WINDOW_BYTES {
                scan.window = size.saturating_mul(2);
            }
            return Ok((page, window));
        }
    }

    /// Reads a page that ends after the start of the range. Gives up on a leader that is silent.
    async fn read(&mut self, range: SearchRange, limit: usize) -> Result<RecordPage, Failure> {
        let mut wanted = self.request.in_partition(range.partition);
        wanted.limit = limit;
        let leader = self.context.leader(self.topic, range.partition).ok();
        let Some(leader) = leader.filter(|leader| *leader != self.context.broker.node_id) else {
            return self.context.read_range(wanted, range).await;
        };
        if !self.silent.contains(&leader)
            && let Ok(page) = timeout(RECORDS_TIMEOUT, self.context.read_range(wanted, range)).await
        {
            return page;
        }
        self.silent.insert(leader);
        Err(Failure::not_ready(format!("its leader, node {leader}, does not respond")))
    }
}

impl HttpRequestContext {
    /// Reads the first page of a range that is not empty. The page always advances, and may extend
    /// past the range.
    ///
    /// # Errors
    /// As [`HttpRequestContext::read`], or if the replica that responds lacks the range.
    pub async fn read_range(
        &self,
        mut wanted: ReadRequest,
        range: SearchRange,
    ) -> Result<RecordPage, Failure> {
        wanted.offset = range.from;
        wanted.limit = wanted.limit.min(usize::try_from(range.size()).unwrap_or(MAX_LIMIT));
        let mut page = self.read(&wanted).await?;
        if page.next_offset <= range.from {
            if page.high_watermark < range.until {
                let message = format!("offset {} is not available yet; retry", range.from);
                return Err(Failure::not_ready(message));
            }
            // Compaction has removed the rest.
            page.next_offset = range.until;
        }
        Ok(page)
    }
}
