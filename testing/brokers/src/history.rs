//! The transcript of a run: client operations, their results, and other events.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use milena_nemesis::history::schemas::SchemaOperation;
use milena_nemesis::history::znodes::ZnodeEvent;
use milena_nemesis::services::recorder::ServiceRecorder;

/// A partition index.
pub type PartitionNumber = i32;

/// Identifies a record by its writer and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    /// The index of the writer.
    pub writer: usize,
    /// The writer's sequence number for the record.
    pub number: u64,
}

impl RecordId {
    /// Encodes the id as a record value.
    pub fn value(self) -> String {
        format!("{}:{}", self.writer, self.number)
    }

    /// Encodes the id for the checker of records, which prints `1:23` as 1000023.
    pub(crate) fn code(self) -> u64 {
        self.writer as u64 * 1_000_000 + self.number
    }

    /// Returns the code of a record value, or one that no writer sends.
    pub(crate) fn code_of(value: &[u8]) -> u64 {
        Self::parse(value).map_or(u64::MAX, Self::code)
    }

    /// Parses a record value. Returns `None` if no writer could have produced it.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let (writer, number) = std::str::from_utf8(value).ok()?.split_once(':')?;
        Some(Self { writer: writer.parse().ok()?, number: number.parse().ok()? })
    }
}

/// Everything that clients observed during a run.
#[derive(Debug, Default)]
pub struct ClientObservations {
    /// All records sent, with their partition, and their offset if they were acknowledged.
    pub sent: BTreeMap<RecordId, (PartitionNumber, Option<i64>)>,
    /// The offsets and codes of the records that each reader received of each partition, in order.
    pub read: BTreeMap<(usize, PartitionNumber), Vec<(i64, u64)>>,
    /// The records that auditors received, in the same form.
    pub audited: BTreeMap<(usize, PartitionNumber), Vec<(i64, u64)>>,
    /// The bounds on the log start offset of each partition of the copies: at least the offset
    /// confirmed to a client, and at most the offset that a client requested.
    pub trimmed: BTreeMap<PartitionNumber, (i64, i64)>,
    pub znodes: Arc<ServiceRecorder<ZnodeEvent>>,
    pub schemas: Arc<ServiceRecorder<SchemaOperation>>,
    /// One line per event.
    pub transcript: Vec<String>,
    /// The duration of the run, in virtual time.
    pub ended_at: Duration,
}

/// A shared handle to the observations. All its users run on one thread.
#[derive(Clone, Debug, Default)]
pub struct RunHistory(Rc<RefCell<ClientObservations>>);

impl RunHistory {
    /// Logs an event at the time `at`, which defaults to the current simulation time.
    pub fn note(&self, at: Option<Duration>, what: impl std::fmt::Display) {
        let at = at.or_else(turmoil::sim_elapsed).unwrap_or_default();
        self.0.borrow_mut().transcript.push(format!("{:>7} {what}", at.as_millis()));
    }

    /// Notes that a record was sent.
    pub fn sent(&self, written: RecordId, partition: PartitionNumber) {
        self.0.borrow_mut().sent.insert(written, (partition, None));
    }

    /// Notes that a record was acknowledged.
    pub fn acknowledged(&self, written: RecordId, partition: PartitionNumber, offset: i64) {
        self.note(None, format_args!("acknowledged {} at {partition}/{offset}", written.value()));
        self.0.borrow_mut().sent.insert(written, (partition, Some(offset)));
    }

    /// Notes that a reader received a record.
    pub fn read(&self, reader: usize, partition: PartitionNumber, offset: i64, value: Vec<u8>) {
        let displayed = String::from_utf8_lossy(&value).into_owned();
        self.note(None, format_args!("reader {reader} gets {displayed} at {partition}/{offset}"));
        let record = (offset, RecordId::code_of(&value));
        self.0.borrow_mut().read.entry((reader, partition)).or_default().push(record);
    }

    /// Notes that an auditor received a copy.
    pub fn audited(&self, auditor: usize, partition: PartitionNumber, offset: i64, value: Vec<u8>) {
        let displayed = String::from_utf8_lossy(&value).into_owned();
        self.note(None, format_args!("auditor {auditor} gets {displayed} at {partition}/{offset}"));
        let record = (offset, RecordId::code_of(&value));
        self.0.borrow_mut().audited.entry((auditor, partition)).or_default().push(record);
    }

    /// Notes a request to delete the copies before an offset.
    pub fn trims(&self, partition: PartitionNumber, before: i64) {
        let mut seen = self.0.borrow_mut();
        let (_, latest) = seen.trimmed.entry(partition).or_default();
        *latest = before.max(*latest);
    }

    /// Notes the log start offset that a client received for a partition of the copies.
    pub fn trimmed(&self, partition: PartitionNumber, start: i64) {
        self.note(None, format_args!("the copies of {partition} begin at {start}"));
        let mut seen = self.0.borrow_mut();
        let (earliest, _) = seen.trimmed.entry(partition).or_default();
        *earliest = start.max(*earliest);
    }

    pub fn znodes(&self) -> Arc<ServiceRecorder<ZnodeEvent>> {
        Arc::clone(&self.0.borrow().znodes)
    }

    pub fn schemas(&self) -> Arc<ServiceRecorder<SchemaOperation>> {
        Arc::clone(&self.0.borrow().schemas)
    }

    pub fn into_observations(self) -> ClientObservations {
        self.0.take()
    }
}
