//! What the clients of one topic share.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use rdkafka::ClientConfig;

use crate::history::check::facts::HistoryIndex;
use crate::history::check::lost::unread_by;
use crate::history::operation::{
    ClientAction, ClientProcess, Offset, OperationOutcome, PartitionKey, PolledRecord,
};
use crate::history::recorder::{ClientRecorder, HistoryRecorder};
use crate::workload::settings::ClientSettings;

pub type Offsets = BTreeMap<PartitionKey, Offset>;

pub struct RecordTopic {
    pub name: String,
    pub partitions: u32,
    /// The record size in bytes.
    pub size: usize,
    pub compression: String,
    pub settings: ClientSettings,
    pub history: HistoryRecorder,
    pub violations: Mutex<Vec<String>>,
}

impl RecordTopic {
    pub fn producer(&self) -> ClientConfig {
        self.settings.producer().set("compression.type", &self.compression).clone()
    }

    /// Records a violation that the history cannot show.
    pub fn report(&self, violation: String) {
        self.violations.lock().push(violation);
    }
}

/// Consumers that together must read every record, such as all members that a group ever has.
#[derive(Debug, Default)]
pub struct Readers {
    pub name: String,
    /// The offsets whose commit was acknowledged.
    pub committed: Mutex<Offsets>,
    clients: Mutex<BTreeSet<ClientProcess>>,
    ends: Mutex<Offsets>,
}

impl Readers {
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Adds a poll of one of them to the history.
    pub fn record(&self, recorder: &mut ClientRecorder, records: Vec<PolledRecord>) {
        if records.is_empty() {
            return;
        }
        self.clients.lock().insert(recorder.process());
        advance(&mut self.ends.lock(), &records);
        let invoked = recorder.invoke();
        recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Poll(records));
    }

    /// Returns the offset after the last record that they have read of each partition.
    pub fn ends(&self) -> Offsets {
        self.ends.lock().clone()
    }

    /// Describes the records that they have missed, if any.
    pub fn missed(&self, facts: &HistoryIndex) -> Option<String> {
        let unread = unread_by(facts, &self.clients.lock());
        let PolledRecord(PartitionKey(partition), Offset(offset), _) = unread.first()?;
        let (name, count) = (&self.name, unread.len());
        Some(format!(
            "{name} missed {count} records, from offset {offset} of partition {partition}"
        ))
    }
}

/// Moves offsets past these records.
pub fn advance(offsets: &mut Offsets, records: &[PolledRecord]) {
    for PolledRecord(key, offset, _) in records {
        let end = offsets.entry(*key).or_insert(*offset);
        end.0 = end.0.max(offset.0 + 1);
    }
}
