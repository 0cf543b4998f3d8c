//! Batches as the checks see them, and what follows from a sequence of them.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId};
use milena_protocol::record::Batch;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_storage::{LogReader, ReadLimit};

use crate::fetched::{RecordKind, kind};
use crate::history::RecordId;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct SeenBatch {
    pub(super) base: i64,
    pub(super) end: i64,
    pub(super) epoch: i32,
    pub(super) crc: u32,
    pub(super) producer: ProducerId,
    /// Whether it is a marker that clears the state of its producer.
    pub(super) is_clearing: bool,
    pub(super) kind: RecordKind,
    /// With their offsets. A marker has none.
    pub(super) records: Vec<(i64, RecordId)>,
}

impl SeenBatch {
    pub(super) fn of(batch: &Batch<'_>) -> Self {
        let base = batch.base_offset().0;
        let all = Records::new(batch.records_bytes(), batch.record_count()).map_while(Result::ok);
        let (mut key, mut records) = (None, Vec::new());
        for record in all {
            key = record.key;
            let id = record.value.and_then(RecordId::parse);
            records.extend(id.map(|id| (base + i64::from(record.offset_delta), id)));
        }
        Self {
            base,
            end: batch.next_offset().0,
            epoch: batch.leader_epoch().0,
            crc: batch.crc(),
            producer: batch.producer_id(),
            is_clearing: batch.producer_epoch() == ProducerEpoch::NONE,
            kind: kind(batch, key),
            records,
        }
    }

    pub(super) fn is_marker(&self) -> bool {
        matches!(self.kind, RecordKind::Marker { .. })
    }
}

impl fmt::Display for SeenBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { base, end, epoch, producer, .. } = self;
        let noun = if self.is_marker() { "marker" } else { "batch" };
        write!(f, "the {noun} {base}..{end} of producer {} in epoch {epoch}", producer.0)
    }
}

/// Reads a running node's log from an offset to its end, or as far as it is readable.
pub(super) fn read(reader: &LogReader, mut from: i64, end: i64) -> Vec<Rc<SeenBatch>> {
    let mut seen: Vec<Rc<SeenBatch>> = Vec::new();
    while from < end
        && let Ok(slice) = reader.read_blocking(Offset(from), ReadLimit::new(Offset(end), 1 << 20))
    {
        seen.extend(Batches::new(&slice.records).map(|batch| Rc::new(SeenBatch::of(&batch))));
        match seen.last() {
            Some(last) if last.end > from => from = last.end,
            _ => break,
        }
    }
    seen
}

/// What a read-committed consumer makes of a log.
#[derive(Default)]
pub(super) struct Outcomes<'a> {
    /// The records outside of transactions and in committed ones, by offset.
    pub(super) committed: BTreeMap<i64, RecordId>,
    /// The batches of open transactions.
    pub(super) open: BTreeMap<ProducerId, Vec<&'a SeenBatch>>,
}

impl<'a> Outcomes<'a> {
    pub(super) fn of(log: impl IntoIterator<Item = &'a Rc<SeenBatch>>) -> Self {
        let mut outcomes = Self::default();
        for batch in log {
            match batch.kind {
                RecordKind::Plain => outcomes.committed.extend(batch.records.iter().copied()),
                RecordKind::InTransaction(id) => outcomes.open.entry(id).or_default().push(batch),
                RecordKind::Marker { producer, is_commit } => {
                    let ended = outcomes.open.remove(&producer).filter(|_| is_commit);
                    let records = ended.into_iter().flatten().flat_map(|it| &it.records);
                    outcomes.committed.extend(records.copied());
                }
            }
        }
        outcomes
    }

    /// The first batch of each open transaction.
    pub(super) fn first_open(&self) -> impl Iterator<Item = &'a SeenBatch> {
        self.open.values().filter_map(|batches| batches.first().copied())
    }
}
