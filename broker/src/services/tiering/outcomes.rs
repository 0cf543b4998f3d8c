//! Corrects the outcome that objects record for a transaction whose marker was replaced.
//!
//! An object's index lists its aborted transactions, wherever their markers are. A cut of a mirror
//! or an unclean election can replace such a marker by its opposite. The marker in the log decides:
//! readers take the outcome from the disk while the marker is there, and a leader notes it in the
//! manifest before it uploads the marker.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::tier::{AbortedRange, Change, apply_notes};
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_storage::LogReader;
use milena_tier::TierWriter;
use tokio::time::Instant;

use super::error::{TieringError, on_disk};
use super::remote_log::RemoteLog;
use super::state::Tiering;
use super::upload::aborted_range;

/// How long the bucket's outcomes are served after the disk has failed to provide its own.
const RECHECK_PAUSE: Duration = Duration::from_secs(10);

/// Changes whenever other transactions or other markers span the start of the disk.
type LogPosition = (Offset, LeaderEpoch, Option<LeaderEpoch>);

/// The outcomes of the transactions that are open at the first local offset.
#[derive(Debug)]
pub(super) struct LocalOutcomes {
    position: LogPosition,
    notes: Vec<AbortedRange>,
    /// The first offset of the earliest transaction that has no outcome yet.
    undecided: Option<Offset>,
    failed_at: Option<Instant>,
}

impl LocalOutcomes {
    fn is_current(&self, partition: &Partition) -> bool {
        self.position == position(partition)
            && self.undecided.is_none_or(|first| first >= stable_end(partition))
            && self.failed_at.is_none_or(|at| at.elapsed() < RECHECK_PAUSE)
    }
}

impl RemoteLog {
    /// Corrects the aborted transactions of remote batches. Returns `false` if the disk must be
    /// read first, with [`Self::load_outcomes`].
    pub(super) fn correct_outcomes(&self, records: &[u8], aborted: &mut Vec<AbortedRange>) -> bool {
        let Some(offsets) = transactional_offsets(records) else { return true };
        let known = self.state.lock().outcomes.clone();
        let Some(local) = known.filter(|it| it.is_current(&self.partition)) else { return false };
        // A marker may have left the disk since the manifest of the batches was read.
        if let Some(newest) = self.manifest() {
            apply_notes(aborted, &newest.aborted, &offsets);
        }
        apply_notes(aborted, &local.notes, &offsets);
        true
    }

    /// Reads the outcomes that [`Self::correct_outcomes`] needs. Damage on the disk does not stop
    /// remote reads, because its repair depends on them.
    pub(super) async fn load_outcomes(&self) {
        let (position, stable_end) = (position(&self.partition), stable_end(&self.partition));
        let (reader, at) = (self.partition.reader().clone(), position.0);
        let found = on_disk(self.gate(), move || outcomes_at(&reader, at, stable_end)).await;
        let failed_at = found.is_err().then(Instant::now);
        let (notes, undecided) = found.unwrap_or_default();
        let outcomes = LocalOutcomes { position, notes, undecided, failed_at };
        self.state.lock().outcomes = Some(Arc::new(outcomes));
    }
}

/// Returns the change that the manifest needs before the records at its end are uploaded.
pub(super) async fn correction(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &TierWriter,
) -> Result<Option<Change>, TieringError> {
    let (manifest, reader) = (writer.manifest(), log.partition.reader().clone());
    let (end, stable_end) = (manifest.end_offset, stable_end(&log.partition));
    let (notes, _) = on_disk(log.gate(), move || outcomes_at(&reader, end, stable_end)).await?;
    let mut transactions = Vec::new();
    for note in notes {
        for object in manifest.objects_from(note.first_offset) {
            let agrees = match tiering.bucket()?.reader.aborted(manifest, object).await {
                Ok(listed) => note.agrees_with(&listed),
                Err(error) => match TieringError::from(error) {
                    error if error.is_damage() => false,
                    error => return Err(error),
                },
            };
            if !agrees {
                transactions.push(note);
                break;
            }
        }
    }
    Ok((!transactions.is_empty()).then_some(Change::Abort { transactions }))
}

/// Returns the outcomes of the transactions that are open at `at` and began below `stable_end`, and
/// the first offset of the others. Blocks.
fn outcomes_at(
    reader: &LogReader,
    at: Offset,
    stable_end: Offset,
) -> Result<(Vec<AbortedRange>, Option<Offset>), TieringError> {
    let producers = reader.producers_at(at)?.producers();
    let open = producers.iter().filter_map(|it| it.transaction_start_offset);
    let (decided, undecided): (Vec<_>, Vec<_>) = open.partition(|first| *first < stable_end);
    let aborted = if decided.is_empty() { Vec::new() } else { reader.aborted_across(at)? };
    let outcome = |first: Offset| match aborted.iter().find(|it| it.first_offset == first) {
        Some(transaction) => aborted_range(transaction),
        None => AbortedRange::committed(first, at.plus(-1)),
    };
    Ok((decided.into_iter().map(outcome).collect(), undecided.into_iter().min()))
}

fn position(partition: &Partition) -> LogPosition {
    let reader = partition.reader();
    (reader.offsets().local_start_offset, partition.leader_epoch(), reader.latest_epoch())
}

/// Every transaction that began below this offset has ended. The last stable offset does not say so
/// at the log start, to which it is raised.
fn stable_end(partition: &Partition) -> Offset {
    let stable = partition.last_stable_offset();
    if stable > partition.reader().offsets().log_start_offset { stable } else { Offset::ZERO }
}

/// The offsets from the first to the last transactional batch.
fn transactional_offsets(records: &[u8]) -> Option<Range<Offset>> {
    let mut batches = Batches::new(records).filter(|it| it.attributes().is_transactional());
    let first = batches.next()?;
    Some(first.base_offset()..batches.last().unwrap_or(first).next_offset())
}
