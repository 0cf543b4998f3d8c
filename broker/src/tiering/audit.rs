//! Checks from time to time that the bucket still has a leader's partition, also an idle one, and
//! uploads again what the disk has.
//!
//! An audit reads the manifest, lists the objects, and reads from the oldest one and one other.

use std::sync::Arc;

use milena_cluster::configs::broker_keys;
use milena_cluster::tier::{Change, TierObject};
use milena_protocol::ids::Offset;
use milena_tier::backup::check_owner;
use milena_tier::{TierError, TierWriter};
use tokio::time::Instant;

use super::error::{TieringError, on_disk};
use super::remote_log::RemoteLog;
use super::state::Tiering;
use super::upload::read_again;
use crate::system::entropy;

/// The pause between two audits, in upload intervals.
pub(super) const AUDIT_INTERVALS: u32 = 6;
/// Of a larger object, an audit reads only the end.
const WHOLE_READ_BYTES: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Auditor {
    audited_at: Option<Instant>,
    is_unfinished: bool,
    /// The start of a faulty object, which every audit reads until it is readable.
    faulty: Option<Offset>,
    /// The start of a lost object whose last records are on the disk, and must stay there.
    pub(super) intact_end: Option<Offset>,
}

impl Auditor {
    /// The first audit precedes local retention. If the disk has no uploaded record, it can wait,
    /// and does not slow down a restore.
    pub(super) fn new(is_due: bool) -> Self {
        Self { audited_at: (!is_due).then(Instant::now), ..Self::default() }
    }

    /// Makes an audit due.
    pub(super) fn suspect(&mut self) {
        self.audited_at = None;
    }

    /// Whether the last audit could not check the bucket.
    pub(super) fn has_failed(&self) -> bool {
        self.is_unfinished
    }

    /// Runs an audit if one is due. Lost and unreadable objects are reported, and are no error:
    /// they must not stop uploads.
    pub(super) async fn step(
        &mut self,
        tiering: &Tiering,
        log: &Arc<RemoteLog>,
        writer: &mut TierWriter,
    ) -> Result<(), TieringError> {
        let uploads = tiering.setting(broker_keys::MILENA_TIER_UPLOAD_INTERVAL_MS);
        // An operator who has fixed something wants to see that soon.
        let intervals = if log.state.lock().audit.is_some() { 1 } else { AUDIT_INTERVALS };
        if self.audited_at.is_some_and(|at| at.elapsed() < uploads.saturating_mul(intervals)) {
            return Ok(());
        }
        self.is_unfinished = true;
        let faults = self.inspect(tiering, log, writer).await?;
        let (mut finding, mut intact_end) = (None, None);
        for (object, error) in faults {
            if error.is_damage() && upload_again(tiering, log, writer, &object).await? {
                tracing::warn!(partition = %log.partition, %error, "uploaded lost records again");
                continue;
            }
            let offsets = log.partition.reader().offsets();
            if object.end_offset > offsets.local_start_offset {
                intact_end = intact_end.or(Some(object.base_offset));
            }
            if object.end_offset > offsets.log_start_offset {
                finding = finding.or(Some(TieringError::Bucket(error)));
            }
        }
        let before = std::mem::replace(&mut log.state.lock().audit, finding.clone());
        if let Some(error) = finding.filter(|error| before.as_ref() != Some(error)) {
            tracing::error!(partition = %log.partition, %error, "uploaded records are unreadable");
        }
        self.is_unfinished = false;
        (self.audited_at, self.intact_end) = (Some(Instant::now()), intact_end);
        Ok(())
    }

    /// Returns the faulty objects, in the order of their offsets.
    async fn inspect(
        &mut self,
        tiering: &Tiering,
        log: &RemoteLog,
        writer: &mut TierWriter,
    ) -> Result<Vec<(TierObject, TierError)>, TieringError> {
        let (_turn, bucket) = (tiering.admit(0).await, tiering.bucket()?);
        match writer.check_claim().await {
            Err(error) if error.is_damage() => {
                check_owner(&*bucket.store, tiering.owner()).await?;
                writer.rewrite_manifest().await?;
                tracing::warn!(partition = %log.partition, %error, "wrote the manifest again");
            }
            checked => checked?,
        }
        let objects = &writer.manifest().objects;
        let Some(oldest) = objects.first() else { return Ok(Vec::new()) };
        let mut faults = writer.find_lost_objects().await?;
        // A new leader may have failed to compare its log with the newest object.
        let sample = match (self.faulty.take(), self.audited_at) {
            (Some(offset), _) => writer.manifest().objects_from(offset).first(),
            (None, None) => objects.last(),
            (None, Some(_)) => objects.get(entropy::random_u64() as usize % objects.len()),
        };
        for object in [oldest].into_iter().chain(sample.filter(|it| *it != oldest)) {
            if faults.iter().any(|(lost, _)| lost == object) {
                continue;
            }
            let read = match object.total_bytes() <= WHOLE_READ_BYTES {
                true => bucket.reader.verify(log.id(), object).await,
                false => bucket.reader.producers(log.id(), object).await.map(drop),
            };
            match read {
                Ok(()) => {}
                Err(error) if error.is_damage() || error.is_denied() => {
                    self.faulty = Some(object.base_offset);
                    faults.push((*object, error));
                }
                Err(error) => return Err(error.into()),
            }
        }
        faults.sort_by_key(|(object, _)| object.base_offset);
        Ok(faults)
    }
}

/// Replaces an object with the records on the disk. Returns false if the disk lacks some.
async fn upload_again(
    tiering: &Tiering,
    log: &RemoteLog,
    writer: &mut TierWriter,
    object: &TierObject,
) -> Result<bool, TieringError> {
    let (reader, manifest) = (Arc::clone(log.partition.reader()), Arc::clone(writer.manifest()));
    let range = object.base_offset.max(manifest.log_start)..object.end_offset;
    // Uncompacted records would bring back keys whose tombstones have expired.
    if range.start < reader.offsets().local_start_offset.max(manifest.compacted_end) {
        return Ok(false);
    }
    let _turn = tiering.admit(object.records_bytes).await;
    // A damaged segment has its own report.
    let Ok(content) = on_disk(move || read_again(&reader, range)).await else { return Ok(false) };
    let views = content.records.clone();
    let mut new = writer.upload(content).await?;
    if !views.iter().all(|view| milena_storage::is_intact(view)) {
        return Ok(false);
    }
    new.max_timestamp = object.max_timestamp;
    let (old, compacted_end) = (vec![object.id], Offset::ZERO);
    writer.commit(&Change::Replace { old, new: vec![new], compacted_end }).await?;
    Ok(true)
}
