//! Keeps records that a topic may reject apart from the others. A broker rejects a batch as a
//! whole, so one record without a key would cost a compacted topic all the records around it.

use milena_client::producer::NewRecord;
use milena_protocol::ids::Timestamp;

/// The default of `message.timestamp.after.max.ms`.
const MAX_FUTURE_MS: i64 = 3_600_000;

/// The properties for which a topic may reject a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordKind {
    has_key: bool,
    is_in_future: bool,
}

impl RecordKind {
    pub fn of(record: &NewRecord, now: Timestamp) -> Self {
        let is_in_future = record.timestamp.is_some_and(|time| time.0 > now.0 + MAX_FUTURE_MS);
        Self { has_key: record.key.is_some(), is_in_future }
    }
}

/// Learns which kinds a topic accepts, which needs no permission to read its settings.
#[derive(Debug, Default)]
pub struct AcceptedKinds {
    accepted: Vec<RecordKind>,
    /// The kind of the previous record.
    current: Option<RecordKind>,
}

impl AcceptedKinds {
    /// Returns whether the records in flight must be settled before one of this kind is sent.
    pub fn needs_new_batch(&self, kind: RecordKind) -> bool {
        self.current.is_some_and(|current| {
            current != kind && !(self.accepted.contains(&current) && self.accepted.contains(&kind))
        })
    }

    pub fn note_sent(&mut self, kind: RecordKind) {
        self.current = Some(kind);
    }

    /// Notes that a record in flight was written. Either it has the current kind, or that kind is
    /// accepted already.
    pub fn note_written(&mut self) {
        self.accepted.extend(self.current.filter(|kind| !self.accepted.contains(kind)));
    }
}
