//! Records as a coordinator reads them from its log.

use milena_cluster::coordinator::{CoordinatorRecord, ReplayedRecord};
use milena_protocol::ids::Offset;

/// A record that was written outside a transaction.
pub fn record_at(offset: Offset, record: &CoordinatorRecord) -> ReplayedRecord<'_> {
    ReplayedRecord { offset, transaction: None, key: &record.key, value: record.value.as_deref() }
}
