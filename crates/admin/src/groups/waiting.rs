//! The records of a share group that wait for a time, or for an earlier record with their key.

use std::time::Duration;

use milena_client::admin::WaitingRecords;
use milena_protocol::ids::Timestamp;
use milena_reports::format::duration::format_duration;
use milena_reports::lag::PartitionLag;

/// Returns the records in their retry backoff, in all partitions.
pub fn retries(lags: &[PartitionLag]) -> Option<WaitingRecords> {
    lags.iter().filter_map(|lag| lag.retries).reduce(WaitingRecords::plus)
}

/// Returns the records in their delivery delay, in all partitions.
pub fn delayed(lags: &[PartitionLag]) -> Option<WaitingRecords> {
    lags.iter().filter_map(|lag| lag.delayed).reduce(WaitingRecords::plus)
}

/// Counts the records whose delivery time is in the future, and formats when the next is due.
pub fn scheduled(lags: &[PartitionLag], now: Timestamp) -> Option<(i64, String)> {
    let queues = || lags.iter().flat_map(|lag| &lag.queue);
    let next = Timestamp(queues().filter_map(|queue| queue.next_due_ms).min()?);
    let all = WaitingRecords::new(queues().map(|queue| queue.scheduled).sum(), next, next)?;
    Some((all.records, format_due(all, now)))
}

/// Counts the records that wait for an earlier one with the same key, in all partitions.
pub fn blocked(lags: &[PartitionLag]) -> i64 {
    lags.iter().flat_map(|lag| &lag.queue).map(|queue| queue.blocked).sum()
}

/// Describes full look-aheads and dropped records.
pub fn warnings(lags: &[PartitionLag]) -> Vec<String> {
    let mut warnings = Vec::new();
    for PartitionLag { partition: (topic, index), queue, .. } in lags {
        let [_, stopped, removed, discarded] =
            queue.as_ref().map(|it| it.problems()).unwrap_or_default();
        let name = format!("partition {topic}-{index}");
        warnings.extend(stopped.map(|why| format!("{name} holds later records back, as {why}")));
        warnings.extend(removed.map(|what| format!("{name}: {what}")));
        warnings.extend(discarded.map(|what| format!("{name}: {what}")));
    }
    warnings
}

/// Formats when records are due: `in 45 s`, or `in 45 s to 3 min`.
pub fn format_due(waiting: WaitingRecords, now: Timestamp) -> String {
    let [first, last] = [waiting.first_due_at, waiting.last_due_at].map(|due_at| {
        let left = u64::try_from(due_at.0.saturating_sub(now.0)).unwrap_or(0);
        format_duration(Duration::from_millis(left))
    });
    if first == last { format!("in {first}") } else { format!("in {first} to {last}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_times_are_relative_to_now() {
        let due = |first, last| {
            let waiting = WaitingRecords::new(1, Timestamp(first), Timestamp(last)).unwrap();
            format_due(waiting, Timestamp(1_000))
        };
        assert_eq!(due(46_000, 46_020), "in 45 s");
        assert_eq!(due(0, 181_000), "in 0 s to 3 min");
    }
}
