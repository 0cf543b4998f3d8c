//! Decodes the records of fetch responses.

use std::collections::BTreeSet;

use milena_nemesis::operator::batches_of;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::record::record::Records;

use crate::check::{RecordKind, kind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) kind: RecordKind,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl Record {
    pub(crate) fn is_marker(&self) -> bool {
        matches!(self.kind, RecordKind::Marker { .. })
    }
}

/// Decodes the records of a response, markers included.
pub(crate) fn records_of(response: &FetchPartitionResponse) -> Result<Vec<Record>, String> {
    let mut records = Vec::new();
    for batch in batches_of(response) {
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
