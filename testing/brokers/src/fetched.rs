//! Decodes the records of fetch responses and of logs.

use std::collections::{BTreeMap, BTreeSet};

use milena_nemesis::operator::batches_of;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::ids::ProducerId;
use milena_protocol::record::Batch;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;

use crate::history::RecordId;

/// The role of a record in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// A non-transactional record.
    Plain,
    /// A transactional record from this producer.
    InTransaction(ProducerId),
    /// A marker that ends a transaction.
    Marker {
        /// The producer that owns the transaction.
        producer: ProducerId,
        /// True for a commit, false for an abort.
        is_commit: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) kind: RecordKind,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl Record {
    pub(crate) fn offset_and_code(&self) -> (i64, u64) {
        (self.offset, RecordId::code_of(&self.value))
    }

    pub(crate) fn is_marker(&self) -> bool {
        matches!(self.kind, RecordKind::Marker { .. })
    }
}

/// Decodes the records of a response, markers included.
pub(crate) fn records_of(response: &FetchPartitionResponse) -> Result<Vec<Record>, String> {
    decode(batches_of(response))
}

pub(crate) fn decode(batches: Batches<'_>) -> Result<Vec<Record>, String> {
    let mut records = Vec::new();
    for batch in batches {
        let damaged = |error: &dyn std::error::Error| {
            format!("returns a damaged batch at {}: {error}", batch.base_offset())
        };
        batch.verify_crc().map_err(|error| damaged(&error))?;
        for record in Records::new(batch.records_bytes(), batch.record_count()) {
            let record = record.map_err(|error| damaged(&error))?;
            records.push(Record {
                offset: batch.base_offset().0 + i64::from(record.offset_delta),
                leader_epoch: batch.leader_epoch().0,
                kind: kind(&batch, record.key),
                key: record.key.unwrap_or_default().to_vec(),
                value: record.value.unwrap_or_default().to_vec(),
            });
        }
    }
    Ok(records)
}

/// Filters out markers and the transactions that the response lists as aborted, as any consumer
/// does.
pub(crate) fn visible_records(response: &FetchPartitionResponse) -> Result<Vec<Record>, String> {
    let mut aborts = response.aborted_transactions.clone().unwrap_or_default();
    let (mut aborting, mut visible) = (BTreeSet::new(), Vec::new());
    for record in records_of(response)? {
        let begun = aborts.extract_if(.., |abort| abort.first_offset.0 <= record.offset);
        aborting.extend(begun.map(|abort| abort.producer_id));
        match record.kind {
            RecordKind::Marker { producer, is_commit: false } => _ = aborting.remove(&producer),
            RecordKind::Marker { .. } => {}
            RecordKind::InTransaction(producer) if aborting.contains(&producer) => {}
            _ => visible.push(record),
        }
    }
    Ok(visible)
}

/// Returns the offset to fetch after the response to a fetch at `from`.
pub(crate) fn next_offset(response: &FetchPartitionResponse, from: i64) -> i64 {
    batches_of(response).last().map_or(from, |batch| batch.next_offset().0)
}

pub(crate) fn kind(batch: &Batch<'_>, key: Option<&[u8]>) -> RecordKind {
    let (attributes, producer) = (batch.attributes(), batch.producer_id());
    if attributes.is_control() {
        let is_commit = key.and_then(ControlType::from_key) == Some(ControlType::Commit);
        RecordKind::Marker { producer, is_commit }
    } else if attributes.is_transactional() {
        RecordKind::InTransaction(producer)
    } else {
        RecordKind::Plain
    }
}

/// Returns the plain and the committed records of a log in order, and its first undecided offset.
pub(crate) fn committed<'a>(
    log: impl Iterator<Item = &'a Record>,
) -> (Vec<&'a Record>, Option<i64>) {
    let mut open: BTreeMap<ProducerId, Vec<&Record>> = BTreeMap::new();
    let mut committed = Vec::new();
    for record in log {
        match record.kind {
            RecordKind::Plain => committed.push(record),
            RecordKind::InTransaction(producer) => open.entry(producer).or_default().push(record),
            RecordKind::Marker { producer, is_commit } => {
                committed.extend(open.remove(&producer).filter(|_| is_commit).unwrap_or_default());
            }
        }
    }
    committed.sort_by_key(|record| record.offset);
    (committed, open.values().flatten().map(|record| record.offset).min())
}
