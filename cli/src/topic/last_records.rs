//! Finds where the last records of partitions start. Transaction markers, aborted records and
//! compaction leave offsets without a record, so the records have to be counted.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_admin::offsets::offset_ranges;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Key, Reset, Start};
use milena_protocol::ids::Offset;

use crate::output::print_failure;

/// How long one poll waits for records.
const POLL: Duration = Duration::from_millis(100);
/// The factor by which a window grows when it has too few records.
const GROWTH: u64 = 4;

/// A backward search in one partition. It reads windows of offsets, each before the previous one.
struct Search {
    log_start: Offset,
    window_end: Offset,
    window_size: u64,
    /// The number of records that the later windows lacked.
    missing: u64,
    /// The offsets of the records in the window.
    found: Vec<Offset>,
}

impl Search {
    fn window_start(&self) -> Offset {
        Offset(self.window_end.0.saturating_sub_unsigned(self.window_size)).max(self.log_start)
    }

    /// Returns the start if the window that was read settles it, or else moves the window.
    fn conclude_window(&mut self) -> Option<Start> {
        let found = std::mem::take(&mut self.found);
        if let Some(surplus) = (found.len() as u64).checked_sub(self.missing) {
            return found.get(surplus as usize).copied().map(Start::Offset);
        }
        self.missing -= found.len() as u64;
        self.window_end = self.window_start();
        self.window_size = self.window_size.saturating_mul(GROWTH);
        None
    }

    /// Returns whether the offsets that are left cannot hold more records than are missing.
    fn needs_all(&self) -> bool {
        self.window_end.0.abs_diff(self.log_start.0) <= self.missing
    }
}

/// Returns the start of the last `count` records, which is at least 1, of each partition that can
/// be read.
pub async fn find(
    client: &Client,
    keys: &[Key],
    count: u64,
    isolation: Isolation,
) -> Result<BTreeMap<Key, Start>, ClientError> {
    let partitions: Vec<_> =
        keys.iter().map(|(topic, index)| (topic.to_string(), *index)).collect();
    let ranges = offset_ranges(&Admin::new(client.clone()), &partitions, isolation).await?;
    let mut searches: BTreeMap<Key, Search> = BTreeMap::new();
    for ((topic, index), range) in ranges {
        let Ok(range) = range else { continue };
        let search = Search {
            log_start: range.first,
            window_end: range.end,
            window_size: count,
            missing: count,
            found: Vec::new(),
        };
        searches.insert((topic.into(), index), search);
    }
    let mut starts = BTreeMap::new();
    while !searches.is_empty() {
        searches.retain(|key, search| {
            starts.extend(search.needs_all().then(|| (key.clone(), Start::Beginning)));
            !search.needs_all()
        });
        read_windows(client, &mut searches, isolation).await?;
        searches.retain(|key, search| {
            let start = search.conclude_window();
            starts.extend(start.map(|start| (key.clone(), start)));
            start.is_none()
        });
    }
    Ok(starts)
}

/// Reads the window of each search. Drops the searches whose partitions cannot be read.
async fn read_windows(
    client: &Client,
    searches: &mut BTreeMap<Key, Search>,
    isolation: Isolation,
) -> Result<(), ClientError> {
    // A fetch beyond a window must not hold up the next one on its connection.
    let (reset, max_wait) = (Reset::Beginning, Duration::from_millis(10));
    let options = ConsumerOptions { isolation, reset, max_wait, ..Default::default() };
    let mut consumer = Consumer::new(client, options);
    let mut unread = BTreeMap::new();
    for (key, search) in &*searches {
        consumer.assign(key.0.clone(), key.1, Start::Offset(search.window_start()));
        unread.insert(key.clone(), search.window_end);
    }
    while !unread.is_empty() && !consumer.is_at_end() {
        let (records, stall) = match consumer.poll(POLL).await {
            Err(error @ ClientError::GaveUp { .. }) => (Vec::new(), Some(error)),
            polled => (polled?, consumer.take_stall()),
        };
        for record in &records {
            let search = searches.get_mut(&(record.topic.clone(), record.partition));
            if let Some(search) = search.filter(|search| record.offset < search.window_end) {
                search.found.push(record.offset);
            }
        }
        unread.retain(|(topic, index), end| {
            let is_read = consumer.position(topic, *index).is_some_and(|next| next >= *end);
            if is_read {
                consumer.unassign(topic, *index);
            }
            !is_read
        });
        if let Some(error) = stall {
            print_failure(format_args!("{error}; counting offsets instead of records"));
            searches.retain(|key, _| !unread.contains_key(key));
            break;
        }
    }
    Ok(())
}
