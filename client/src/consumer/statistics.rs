//! The counters of a consumer.

use std::collections::BTreeMap;

use super::place::Key;
use super::record::ConsumedRecord;

/// The work of a consumer since its creation. The counters never fall, except `buffered_records`
/// and `lag`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerStatistics {
    /// The records that were returned to the application.
    pub returned_records: u64,
    /// The size of their keys and values.
    pub returned_bytes: u64,
    /// The completed fetch requests.
    pub fetches: u64,
    /// Those of them that failed as a whole, for example with a lost connection.
    pub failed_fetches: u64,
    /// The records that are fetched and not returned yet.
    pub buffered_records: usize,
    /// The number of offsets from each position to the end of its log, as of the leader's last
    /// response. A partition without a response is omitted.
    pub lag: BTreeMap<Key, u64>,
}

impl ConsumerStatistics {
    pub(super) fn count_returned(&mut self, records: &[ConsumedRecord]) {
        let fields = records.iter().flat_map(|record| [&record.key, &record.value]);
        self.returned_bytes += fields.flatten().map(|bytes| bytes.len() as u64).sum::<u64>();
        self.returned_records += records.len() as u64;
    }
}
