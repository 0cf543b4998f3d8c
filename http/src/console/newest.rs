//! Finds the newest records of a topic across all its partitions.

use std::time::Instant;

use milena_protocol::ids::Timestamp;

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::records::record_view::ShownRecord;
use crate::records::search::{RecordFilter, SearchGoal, SearchRange, SearchResult};

/// The number of records read in the first pass of a filtered search, across all partitions.
const FILTERED: usize = 20_000;

/// Searches backwards until no partition can have newer records than those found. Returns whether
/// the search finished in time.
///
/// # Errors
/// If there is no such topic.
pub async fn search(
    at: &HttpRequestContext,
    topic: &str,
    whole: &[SearchRange],
    filter: &RecordFilter,
    (count, deadline): (usize, Instant),
    result: &mut SearchResult,
) -> Result<bool, Failure> {
    let wanted = if filter.is_empty() { 4 * count } else { FILTERED };
    let mut window = (wanted / whole.len().max(1)).max(1) as i64;
    let mut left = whole.to_vec();
    loop {
        let ranges = left.iter().map(|range| SearchRange {
            from: range.from.max(range.until.saturating_sub(window)),
            ..*range
        });
        let ranges: Vec<SearchRange> = ranges.collect();
        result.began_at.clear();
        at.search(topic, &ranges, filter, (SearchGoal::Newest(count), deadline), result).await?;
        result.keep_newest(count);
        let oldest = result.records.get(count - 1).map(ShownRecord::time);
        if result.next.is_some() {
            return Ok(false);
        }
        for (range, searched) in left.iter_mut().zip(&ranges) {
            range.until = searched.from;
        }
        // Assume that records before the first one read from a partition are older than it.
        left.retain(|range| {
            let first = result.began_at.get(&range.partition).copied().unwrap_or(Timestamp::NONE);
            range.from < range.until && oldest.is_none_or(|oldest| first > oldest)
        });
        if left.is_empty() {
            return Ok(true);
        }
        window = window.saturating_mul(4);
    }
}
