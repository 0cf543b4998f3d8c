//! Limits on the work that one request can cause in the controller or a coordinator, which each
//! handle one request at a time. `docs/reference/limits.md` lists them with their errors.

/// The maximum number of topics, partitions, ACLs or config resources that a request may create or
/// change. Apache Kafka's controller writes at most this many records per request.
pub const MAX_CHANGES: usize = 10_000;
/// The maximum number of partitions in a request for elections, reassignments or a group's offsets.
pub const MAX_NAMED_PARTITIONS: usize = 250_000;
/// The maximum total size of group ids and topic names in such a request, counted once per
/// partition.
pub const MAX_PARTITION_KEY_BYTES: usize = 32 << 20;
/// The maximum total size of the finished ranges that a request gives to a share group.
pub const MAX_FINISHED_BYTES: usize = 16 << 20;
pub const MAX_ACL_COMPARISONS: usize = 10_000_000;
/// The maximum number of brokers whose configuration a request may describe or change.
pub const MAX_BROKER_RESOURCES: usize = 500;
/// The maximum number of client metrics subscriptions that a request may change. Each contains
/// regular expressions.
pub const MAX_METRICS_RESOURCES: usize = 32;
/// The maximum number of groups and client metrics subscriptions whose configuration a request may
/// describe. Any name has a configuration, so the cluster's size does not bound the response.
pub const MAX_DESCRIBED_GROUPS: usize = 20_000;
/// The maximum number of states or types in the filter of a ListGroups or ListTransactions request.
pub const MAX_FILTER_NAMES: usize = 100;
/// The maximum number of distinct regular expressions in a consumer group. All of them are
/// re-evaluated when the metadata changes.
pub const MAX_GROUP_EXPRESSIONS: usize = 32;

/// Checks the partitions of a request, given as the length of a topic's name and a count, against
/// [`MAX_NAMED_PARTITIONS`] and [`MAX_PARTITION_KEY_BYTES`]. `group` is empty if there is none.
pub fn check_partitions(
    group: &str,
    topics: impl IntoIterator<Item = (usize, usize)>,
) -> Result<(), String> {
    let (mut partitions, mut key_bytes) = (0_usize, 0_usize);
    for (name_bytes, count) in topics {
        partitions = partitions.saturating_add(count);
        key_bytes = key_bytes.saturating_add(count.saturating_mul(group.len() + name_bytes));
    }
    if partitions > MAX_NAMED_PARTITIONS {
        return Err(format!(
            "The request contains {partitions} partitions, and the limit is \
             {MAX_NAMED_PARTITIONS}. Use several requests."
        ));
    }
    if key_bytes > MAX_PARTITION_KEY_BYTES {
        return Err(format!(
            "The names of the request, repeated for its {partitions} partitions, have {key_bytes} \
             bytes, and the limit is {MAX_PARTITION_KEY_BYTES}. Use several requests or shorter \
             names."
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_with_100_000_partitions_and_long_names_is_within_the_limits() {
        assert_eq!(check_partitions(&"g".repeat(80), [(249, 100); 1000]), Ok(()));
    }
}
