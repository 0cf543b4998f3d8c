//! The version order: which values the log of each key holds, as the history shows it.
//!
//! An operation counts as committed if it succeeded, or if its outcome is unknown and one of its
//! records was read. The order of a key consists of all values that were read, and of those that
//! committed operations sent with a known offset. Offsets without a known value (control records,
//! aborted records) are left out. An *index* is a position in this order.

use std::collections::BTreeMap;

use crate::history::operation::{
    ClientOperation, Offset, OperationOutcome, PartitionKey, PolledRecord, RecordValue,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WrittenRecord {
    pub value: RecordValue,
    pub key: PartitionKey,
    /// The offset, if the broker returned it.
    pub offset: Option<Offset>,
    /// The operation, as a position in the history.
    pub operation: u32,
}

/// An entry of a key's version order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEntry {
    pub offset: Offset,
    /// The value at the offset. If two were seen, the smaller one.
    pub value: RecordValue,
}

/// The position of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValuePosition {
    pub value: RecordValue,
    pub key: PartitionKey,
    /// The index in the key's version order.
    pub index: u32,
}

/// Two values at one offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetConflict {
    pub key: PartitionKey,
    pub offset: Offset,
    pub values: (RecordValue, RecordValue),
}

/// A history with its version orders.
#[derive(Debug)]
pub struct HistoryIndex<'a> {
    pub history: &'a [ClientOperation],
    /// All records that were sent, sorted by value.
    pub writes: Vec<WrittenRecord>,
    /// The version order of each key.
    pub logs: BTreeMap<PartitionKey, Vec<LogEntry>>,
    /// Offsets at which two values were seen.
    pub conflicts: Vec<OffsetConflict>,
    places: Vec<ValuePosition>,
    /// The values that were read, sorted and deduplicated.
    read: Vec<RecordValue>,
    committed: Vec<bool>,
}

impl<'a> HistoryIndex<'a> {
    /// Builds the version orders of a history.
    ///
    /// # Panics
    /// With 2³² operations or more.
    pub fn of(history: &'a [ClientOperation]) -> Self {
        assert!(u32::try_from(history.len()).is_ok(), "a position fits 32 bits");
        let mut seen: Vec<PolledRecord> =
            history.iter().flat_map(ClientOperation::reads).copied().collect();
        seen.sort_unstable();
        seen.dedup();
        let mut read: Vec<RecordValue> = seen.iter().map(|record| record.2).collect();
        read.sort_unstable();
        read.dedup();
        let writes = writes(history);
        let committed = history.iter().map(|operation| is_committed(operation, &read)).collect();
        let mut facts = Self {
            history,
            writes,
            logs: BTreeMap::new(),
            conflicts: Vec::new(),
            places: Vec::new(),
            read,
            committed,
        };
        facts.put_in_order(seen);
        facts
    }

    fn put_in_order(&mut self, mut records: Vec<PolledRecord>) {
        let sent = self.writes.iter().filter_map(|write| {
            let offset = write.offset.filter(|_| self.is_committed(write.operation))?;
            Some(PolledRecord(write.key, offset, write.value))
        });
        records.extend(sent);
        records.sort_unstable();
        records.dedup();
        for PolledRecord(key, offset, value) in records {
            let log = self.logs.entry(key).or_default();
            match log.last() {
                Some(last) if last.offset == offset => {
                    self.conflicts.push(OffsetConflict {
                        key,
                        offset,
                        values: (last.value, value),
                    });
                }
                _ => log.push(LogEntry { offset, value }),
            }
        }
        let places = self.logs.iter().flat_map(|(key, log)| {
            (0..).zip(log).map(|(index, entry)| ValuePosition {
                value: entry.value,
                key: *key,
                index,
            })
        });
        self.places = places.collect();
        self.places.sort_unstable();
    }

    /// Returns whether an operation took effect.
    pub fn is_committed(&self, operation: u32) -> bool {
        self.committed.get(operation as usize).copied().unwrap_or(false)
    }

    pub fn operation(&self, position: u32) -> Option<&'a ClientOperation> {
        self.history.get(position as usize)
    }

    pub fn is_read(&self, value: RecordValue) -> bool {
        self.read.binary_search(&value).is_ok()
    }

    /// Returns the write that sent the value.
    pub fn writer(&self, value: RecordValue) -> Option<&WrittenRecord> {
        let at = self.writes.partition_point(|write| write.value < value);
        self.writes.get(at).filter(|write| write.value == value)
    }

    /// Returns all positions of the value, sorted by key and index.
    pub fn positions_of(&self, value: RecordValue) -> &[ValuePosition] {
        let from = self.places.partition_point(|place| place.value < value);
        let rest = self.places.get(from..).unwrap_or_default();
        let count = rest.iter().take_while(|place| place.value == value).count();
        rest.get(..count).unwrap_or_default()
    }

    pub fn all_positions(&self) -> &[ValuePosition] {
        &self.places
    }

    pub fn index(&self, key: PartitionKey, offset: Offset) -> Option<u32> {
        let log = self.logs.get(&key)?;
        let index = log.binary_search_by_key(&offset, |entry| entry.offset).ok()?;
        u32::try_from(index).ok()
    }

    pub fn entry(&self, key: PartitionKey, index: u32) -> Option<&LogEntry> {
        self.logs.get(&key)?.get(index as usize)
    }

    /// Returns the positions of all operations, sorted by client and then by invocation time.
    pub fn in_process_order(&self) -> Vec<u32> {
        let mut order: Vec<u32> = (0..).take(self.history.len()).collect();
        order.sort_by_key(|position| {
            self.operation(*position).map(|operation| (operation.process, operation.invoked))
        });
        order
    }
}

fn writes(history: &[ClientOperation]) -> Vec<WrittenRecord> {
    let of_operation = |(operation, one): (u32, &ClientOperation)| {
        let write = move |send: &crate::history::operation::SentRecord| WrittenRecord {
            value: send.value,
            key: send.key,
            offset: send.offset,
            operation,
        };
        one.sends().map(write).collect::<Vec<_>>()
    };
    let mut writes: Vec<WrittenRecord> = (0..).zip(history).flat_map(of_operation).collect();
    writes.sort_unstable();
    writes
}

fn is_committed(operation: &ClientOperation, read: &[RecordValue]) -> bool {
    match operation.outcome {
        OperationOutcome::Ok => true,
        OperationOutcome::Fail => false,
        OperationOutcome::Info => {
            operation.sends().any(|send| read.binary_search(&send.value).is_ok())
        }
    }
}
