//! Searches records by content. The broker does the filtering, so that only matches are sent over
//! the network.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use milena_protocol::ids::{NodeId, PartitionIndex, Timestamp};
use serde::Deserialize;
use tokio::time::timeout;

use super::read::{MAX_LIMIT, ReadRequest, RecordPage};
use super::record_view::ShownRecord;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::RECORDS_TIMEOUT;

/// The number of characters kept of a key, a value and the headers.
const PREVIEW_CHARACTERS: usize = 1_000;

/// A filter for records. All conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct RecordFilter {
    /// Text in the key.
    #[serde(default)]
    pub key: String,
    /// Text in the value.
    #[serde(default)]
    pub value: String,
    /// A header, as `NAME` or `NAME=VALUE`.
    #[serde(default)]
    pub header: String,
    /// A field of a JSON value, as `PATH` or `PATH=VALUE`. The names and positions in a path are
    /// separated by dots: `order.items.0.sku=A7`.
    #[serde(default)]
    pub json: String,
}

impl RecordFilter {
    /// Returns the conditions with their query parameter names.
    #[must_use]
    pub fn fields(&self) -> [(&'static str, &str); 4] {
        [("key", &self.key), ("value", &self.value), ("header", &self.header), ("json", &self.json)]
    }

    /// Returns whether the filter has no conditions, so that it matches every record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether a record matches.
    #[must_use]
    pub fn selects(&self, record: &ShownRecord) -> bool {
        let has = |data: Option<&super::record_view::ShownData>, text: &str| {
            text.is_empty() || data.is_some_and(|data| data.text().contains(text))
        };
        has(record.key.as_ref(), &self.key)
            && has(record.value.as_ref(), &self.value)
            && self.selects_headers(record)
            && self.selects_field(record)
    }

    fn selects_headers(&self, record: &ShownRecord) -> bool {
        let (name, value) = name_and_value(&self.header);
        name.is_empty()
            || record.headers.iter().any(|header| {
                header.name == name && value.is_none_or(|value| header.text() == value)
            })
    }

    fn selects_field(&self, record: &ShownRecord) -> bool {
        let (path, value) = name_and_value(&self.json);
        if path.is_empty() {
            return true;
        }
        let found = record.value.as_ref().and_then(|value| value.field(path));
        found.is_some_and(|found| value.is_none_or(|value| found == value))
    }
}

fn name_and_value(condition: &str) -> (&str, Option<&str>) {
    condition.split_once('=').map_or((condition, None), |(name, value)| (name, Some(value)))
}

/// An offset range of a partition to search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SearchRange {
    pub partition: i32,
    /// The first offset.
    pub from: i64,
    /// The end offset, exclusive.
    pub until: i64,
}

/// Which of the matching records a search keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchGoal {
    /// The first matches, up to this number. The search then stops.
    First(usize),
    /// The newest matches among all records read, up to this number.
    Newest(usize),
}

/// The matches of a search, and how much it read.
#[derive(Debug, Default)]
pub struct SearchResult {
    /// The matching records, truncated.
    pub records: Vec<ShownRecord>,
    /// How many records were read.
    pub read: usize,
    /// The partition and offset at which the search can resume; `None` if it is complete.
    pub next: Option<(i32, i64)>,
    /// Partitions that could not be read.
    pub failures: Vec<(i32, Failure)>,
    /// The timestamp of the first record read in each partition.
    pub began_at: BTreeMap<i32, Timestamp>,
    /// Leaders that did not respond in time, and are not queried again.
    silent: BTreeSet<NodeId>,
}

impl SearchResult {
    /// Keeps only the `count` newest records, newest first.
    pub fn keep_newest(&mut self, count: usize) {
        self.records.sort_by_cached_key(|record| Reverse((record.time(), record.offset)));
        self.records.truncate(count);
    }
}

impl HttpRequestContext {
    /// Searches ranges of a topic in order and adds the matches to `result`. Stops when the goal is
    /// reached or at the deadline.
    ///
    /// # Errors
    /// If there is no such topic.
    pub async fn search(
        &self,
        topic: &str,
        ranges: &[SearchRange],
        filter: &RecordFilter,
        (goal, deadline): (SearchGoal, Instant),
        result: &mut SearchResult,
    ) -> Result<(), Failure> {
        let Some(first) = ranges.first() else { return Ok(()) };
        let request = self.read_request(topic, first.partition).await?;
        let mut decoder = self.decoder().await;
        let limit = match goal {
            SearchGoal::First(count) => count,
            SearchGoal::Newest(_) => usize::MAX,
        };
        for range in ranges {
            let mut wanted = request.in_partition(range.partition);
            wanted.offset = range.from;
            let leader = self.other_leader(topic, PartitionIndex(range.partition));
            while wanted.offset < range.until {
                if result.records.len() >= limit || Instant::now() >= deadline {
                    result.next = Some((range.partition, wanted.offset));
                    return Ok(());
                }
                let left = usize::try_from(range.until - wanted.offset).unwrap_or(MAX_LIMIT);
                wanted.limit = left.min(MAX_LIMIT);
                if filter.is_empty() {
                    wanted.limit = wanted.limit.min(limit - result.records.len());
                }
                let page = match self
                    .read_unless_unresponsive(&wanted, leader, &mut result.silent)
                    .await
                {
                    Ok(page) if page.next_offset > wanted.offset => page,
                    Ok(_) => break,
                    Err(failure) => {
                        result.failures.push((range.partition, failure));
                        break;
                    }
                };
                let mut records = VecDeque::from(page.records);
                records.retain(|one| one.offset < range.until);
                let left = decoder.each(self, records, |record| {
                    result.read += 1;
                    result.began_at.entry(range.partition).or_insert_with(|| record.time());
                    if filter.selects(&record) {
                        result.records.push(record.into_text(PREVIEW_CHARACTERS));
                    }
                    if let SearchGoal::Newest(count) = goal
                        && result.records.len() >= 2 * count
                    {
                        result.keep_newest(count);
                    }
                    result.records.len() < limit && Instant::now() < deadline
                });
                wanted.offset = left.await.front().map_or(page.next_offset, |next| next.offset);
            }
        }
        Ok(())
    }

    /// Returns the leader of a partition, if it is another node.
    fn other_leader(&self, topic: &str, index: PartitionIndex) -> Option<NodeId> {
        let leader = self.broker.metadata.image().topic(topic)?.partition(index)?.leader;
        (![self.broker.node_id, NodeId::NONE].contains(&leader)).then_some(leader)
    }

    /// Reads a page, giving up if the remote leader does not respond.
    async fn read_unless_unresponsive(
        &self,
        wanted: &ReadRequest,
        leader: Option<NodeId>,
        silent: &mut BTreeSet<NodeId>,
    ) -> Result<RecordPage, Failure> {
        let Some(leader) = leader else { return self.read(wanted).await };
        if !silent.contains(&leader)
            && let Ok(read) = timeout(RECORDS_TIMEOUT, self.read(wanted)).await
        {
            return read;
        }
        silent.insert(leader);
        Err(Failure::not_ready(format!("its leader, node {leader}, does not respond")))
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::record::run::Batches;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::super::batch_reader::{BatchRecordReader, SizedRecord};
    use super::*;

    fn record() -> ShownRecord {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let value = br#"{"order":{"items":[{"sku":"A7"}],"paid":true}}"#;
        let headers: [(&str, Option<&[u8]>); 1] = [("app", Some(b"web"))];
        builder.append(Timestamp(1), Some(b"key-7"), Some(value), &headers);
        let bytes = builder.build().unwrap();
        let batch = Batches::new(&bytes).next().unwrap();
        let mut records = BatchRecordReader::of(&batch).unwrap();
        let Ok(Some(SizedRecord::Record(record))) = records.next(0, 1_000) else {
            panic!("the batch has a record")
        };
        ShownRecord::of("topic", 0, &batch, &record, 0)
    }

    #[test]
    fn all_conditions_have_to_hold() {
        let filter = |key: &str, value: &str, header: &str, json: &str| {
            let [key, value, header, json] = [key, value, header, json].map(str::to_owned);
            RecordFilter { key, value, header, json }
        };
        let record = record();
        for (expected, filter) in [
            (true, filter("", "", "", "")),
            (true, filter("key", "A7", "app=web", "order.items.0.sku=A7")),
            (true, filter("", "", "app", "order.paid=true")),
            (false, filter("other", "A7", "", "")),
            (false, filter("", "", "app=cli", "")),
            (false, filter("", "", "", "order.items.1")),
            (false, filter("", "", "", "order.paid=false")),
        ] {
            assert_eq!(filter.selects(&record), expected, "{filter:?}");
        }
    }
}
