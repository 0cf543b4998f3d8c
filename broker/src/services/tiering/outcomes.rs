//! Corrects the outcome that objects record for a transaction whose marker was replaced.
//!
//! An object's index lists its aborted transactions, wherever their markers are. A cut of a mirror
//! or an unclean election can replace such a marker by its opposite. The marker in the log decides:
//! readers take the outcome from the disk while the marker is there, and a leader notes it in the
//! manifest before it uploads the marker.

use std::ops::Range;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use milena_cluster::tier::{AbortedRange, Change, Manifest, apply_notes};
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_storage::{AbortedTransaction, OpenOutcomes, ProducerSnapshot};
use milena_tier::TierReader;

use super::error::{TieringError, on_disk};

/// Changes whenever other transactions or other markers span the start of the disk.
type LogPosition = (Offset, LeaderEpoch, Option<LeaderEpoch>);

/// The outcomes of the transactions that are open at the first local offset.
#[derive(Debug)]
struct LocalOutcomes {
    position: LogPosition,
    notes: Vec<AbortedRange>,
    /// The first offset of the earliest transaction that has no outcome yet.
    undecided: Option<Offset>,
}

/// What a partition's disk says about the transactions that began in the bucket.
#[derive(Debug, Default)]
pub(super) struct OutcomeCache(ArcSwapOption<LocalOutcomes>);

impl OutcomeCache {
    /// Corrects the aborted transactions of remote batches. Returns `false` if it needs
    /// [`Self::load`] first.
    pub(super) fn correct(
        &self,
        partition: &Partition,
        newest_manifest: impl FnOnce() -> Option<Arc<Manifest>>,
        records: &[u8],
        aborted: &mut Vec<AbortedRange>,
    ) -> bool {
        let Some(offsets) = transactional_offsets(records) else { return true };
        let Some(local) = self.current(partition) else { return false };
        // A marker may have left the disk since the manifest of the batches was read.
        if let Some(newest) = newest_manifest() {
            apply_notes(aborted, &newest.aborted, &offsets);
        }
        apply_notes(aborted, &local.notes, &offsets);
        true
    }

    /// Reads what [`Self::correct`] needs for these batches.
    pub(super) async fn load<F: Future<Output = Result<ProducerSnapshot, TieringError>>>(
        &self,
        partition: &Partition,
        records: &[u8],
        producers_at: impl FnOnce(Offset) -> F,
    ) -> Result<(), TieringError> {
        if transactional_offsets(records).is_none() || self.current(partition).is_some() {
            return Ok(());
        }
        let position = position(partition);
        let found = match producers_at(position.0).await {
            Ok(producers) => outcomes_at(partition, position.0, producers).await,
            Err(error) => Err(error),
        };
        let (notes, undecided) = match found {
            // The offset has left the disk. The reader is woken, and tries again.
            _ if partition.reader().offsets().local_start_offset != position.0 => return Ok(()),
            found => found?,
        };
        self.0.store(Some(Arc::new(LocalOutcomes { position, notes, undecided })));
        Ok(())
    }

    fn current(&self, partition: &Partition) -> Option<Arc<LocalOutcomes>> {
        self.0.load_full().filter(|it| {
            it.position == position(partition)
                && it.undecided.is_none_or(|first| first >= stable_end(partition))
        })
    }
}

/// Returns the change that the manifest needs before the records at its end are uploaded.
/// `producers` is the state at that offset.
pub(super) async fn correction(
    partition: &Partition,
    bucket: &TierReader,
    manifest: &Manifest,
    producers: ProducerSnapshot,
) -> Result<Option<Change>, TieringError> {
    let (notes, _) = outcomes_at(partition, manifest.end_offset, producers).await?;
    let mut transactions = Vec::new();
    for note in notes {
        for object in manifest.objects_from(note.first_offset) {
            let agrees = match bucket.aborted(manifest, object).await {
                Ok(listed) => note.agrees_with(&listed),
                // An unreadable object must not stop uploads.
                Err(error) if error.is_damage() || error.is_denied() => false,
                Err(error) => return Err(error.into()),
            };
            if !agrees {
                transactions.push(note);
                break;
            }
        }
    }
    if transactions.iter().any(|note| note.last_offset < manifest.end_offset) {
        // A note ends at a marker, which has no records.
        let (reader, from) = (partition.reader().clone(), manifest.end_offset);
        let marker =
            on_disk(partition.gate().clone(), move || Ok(reader.next_marker(from)?)).await?;
        transactions.retain_mut(|note| {
            note.last_offset = note.last_offset.max(marker.unwrap_or(Offset::NONE));
            note.last_offset >= from
        });
    }
    Ok((!transactions.is_empty()).then_some(Change::Abort { transactions }))
}

pub(super) fn aborted_range(aborted: &AbortedTransaction) -> AbortedRange {
    let AbortedTransaction { producer_id, first_offset, last_offset, .. } = *aborted;
    AbortedRange { producer_id, first_offset, last_offset }
}

/// Returns the outcomes of the transactions that are open at `at`, and the first undecided offset.
async fn outcomes_at(
    partition: &Partition,
    at: Offset,
    producers: ProducerSnapshot,
) -> Result<(Vec<AbortedRange>, Option<Offset>), TieringError> {
    let (reader, stable_end) = (partition.reader().clone(), stable_end(partition));
    let found = on_disk(partition.gate().clone(), move || {
        Ok(reader.outcomes_at((at, &producers), stable_end)?)
    });
    let OpenOutcomes { aborted, committed, undecided } = found.await?;
    let committed = committed.into_iter().map(|it| AbortedRange::committed(it, at.plus(-1)));
    Ok((aborted.iter().map(aborted_range).chain(committed).collect(), undecided))
}

fn position(partition: &Partition) -> LogPosition {
    let reader = partition.reader();
    (reader.offsets().local_start_offset, partition.leader_epoch(), reader.latest_epoch())
}

/// Every transaction that began below this offset has ended. A last stable offset at or below the
/// log start does not count.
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
