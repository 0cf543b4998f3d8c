//! Checks the files of a log that is not open. Nothing is written.

use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::batch::HEADER_BYTES;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;

use crate::disk::file_window::ReadSource;
use crate::disk::{Disk, RealDisk};
use crate::environment::checkpoint_store::{CheckpointStore, KernelIdentity, TailMark};
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::segment::SegmentFileKind;
use crate::segment::batch_check::{BatchRules, DamageKind, DamagedRange};
use crate::segment::file_scan::{FileScan, ScanResult};
use crate::segment::holes;
use crate::segment::manifest::SegmentManifest;

/// The result of checking one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifiedLog {
    pub segments: usize,
    /// The size of the segments.
    pub bytes: u64,
    /// The number of intact batches.
    pub batches: u64,
    /// The damage, in the order of offsets. A range is empty if its end is unknown.
    pub damage: Vec<DamagedRange>,
}

/// Checks the logs of one data directory.
#[derive(Debug)]
pub struct LogVerifier {
    checkpoints: CheckpointStore,
}

impl LogVerifier {
    /// Reads the checkpoints of a data directory. Missing ones count as empty.
    pub fn new(data_directory: &Path) -> Self {
        let kernel = KernelIdentity { boot: String::new(), mount: 0 };
        Self { checkpoints: CheckpointStore::load(data_directory.to_owned(), kernel) }
    }

    /// Checks every batch of the log in `directory`. `progress` gets the size of each step.
    pub fn verify(
        &self,
        directory: &Path,
        (topic, partition): (&str, PartitionIndex),
        progress: &mut dyn FnMut(u64),
    ) -> io::Result<VerifiedLog> {
        let marks = self.checkpoints.marks(topic, partition);
        let entries = RealDisk.list(directory)?;
        let files = entries.iter().filter_map(|entry| SegmentFileKind::parse(&entry.name));
        let mut bases: Vec<Offset> =
            files.filter(|(_, kind)| *kind == SegmentFileKind::Log).map(|(base, _)| base).collect();
        let mut log = VerifiedLog { segments: bases.len(), ..VerifiedLog::default() };
        let first = bases.iter().min().copied().unwrap_or(Offset(i64::MAX));
        bases.extend(holes::orphans(&entries).into_iter().filter(|base| *base < first));
        let manifest = SegmentManifest::read(directory, &entries).unwrap_or_default();
        let missing = manifest.entries().into_values().filter(|entry| entry.last_offset < first);
        bases.extend(missing.map(|entry| entry.base_offset));
        bases.sort();
        bases.dedup();
        let epochs = std::fs::read_to_string(directory.join("leader-epoch-checkpoint"));
        let epochs = epochs.ok().and_then(|text| LeaderEpochHistory::parse(&text));
        for (index, base) in bases.iter().copied().enumerate() {
            let next = bases.get(index + 1).copied();
            let path = SegmentFileKind::Log.path(directory, base);
            let size = std::fs::metadata(&path).map_or(0, |file| file.len());
            let mut epochs = epochs.clone().unwrap_or_default();
            let confirms = |tail: &TailMark| {
                tail.epochs_checksum == Some(epochs.checksum_below(tail.offset))
                    && next.map_or_else(
                        || tail.segment == base && !has_header_at(&path, tail.position),
                        |next| next <= tail.offset,
                    )
            };
            if marks.tail.or(marks.foreign_tail).filter(confirms).is_some() {
                epochs.is_unverified = false;
            } else if next.is_none() {
                // The file may lack the newest epochs, which recovery reads from the batches.
                epochs.clear();
            }
            let rules = BatchRules { offsets: base..next.unwrap_or(Offset(i64::MAX)), epochs };
            let mut scan = FileScan::open(&path, size, rules, ReadSource::Disk)?;
            if next.is_none() {
                scan = scan.with_unknown_end();
            }
            while let bytes @ 1.. = scan.step(&mut |_, _| log.batches += 1)? {
                progress(bytes);
            }
            log.bytes += size;
            let ScanResult { mut damage, end_gap } = scan.finish();
            let is_hole = |gap: &DamagedRange| {
                marks.first_dirty.is_none()
                    || manifest.has_batch_in(&gap.offsets)
                    || holes::had_records(directory, base, &gap.offsets)
            };
            if next.is_some() {
                damage.extend(end_gap.filter(is_hole));
            } else {
                let last = end_gap.or_else(|| damage.pop_if(|range| range.bytes.end == size));
                damage.extend(last.and_then(|range| lost_end(range, marks.recovery_point)));
            }
            log.damage.extend(damage);
        }
        log.damage.retain(|range| Some(range.offsets.end) > marks.log_start);
        Ok(log)
    }
}

/// The damage in the range after a log's last intact batch. Zeros there are preallocated space,
/// unless the log was synced beyond that batch.
fn lost_end(range: DamagedRange, synced: Option<Offset>) -> Option<DamagedRange> {
    let start = range.offsets.start;
    let offsets = start..synced.unwrap_or(start).max(start);
    if has_header_at(&range.path, range.bytes.start) {
        return Some(DamagedRange { offsets, ..range });
    }
    (!offsets.is_empty()).then_some(DamagedRange { offsets, kind: DamageKind::Missing, ..range })
}

/// Whether anything but zeros is where a header would be.
fn has_header_at(path: &Path, position: u64) -> bool {
    let mut header = [0; HEADER_BYTES];
    let read = std::fs::File::open(path).and_then(|it| it.read_at(&mut header, position));
    read.is_ok() && header != [0; HEADER_BYTES]
}

/// Checks a metadata snapshot: every batch, and that the file ends with its footer. The ranges of
/// the result have no offsets.
///
/// # Errors
/// When the file cannot be opened; `NotFound` if it was deleted.
pub fn verify_snapshot(path: &Path) -> io::Result<Vec<DamagedRange>> {
    let size = std::fs::metadata(path)?.len();
    let offsets = Offset::ZERO..Offset(i64::MAX);
    let rules = BatchRules { offsets, epochs: LeaderEpochHistory::default() };
    let mut has_footer = false;
    let ScanResult { mut damage, end_gap } = FileScan::open(path, size, rules, ReadSource::Disk)?
        .run(&mut |_, batch| {
        let first = Records::new(batch.records_bytes(), 1).next().and_then(Result::ok);
        let key = first.and_then(|record| ControlType::from_key(record.key?));
        has_footer = batch.attributes().is_control() && key == Some(ControlType::SnapshotFooter);
    })?;
    damage.extend(end_gap.filter(|_| !has_footer));
    damage.iter_mut().for_each(|range| range.offsets = Offset::ZERO..Offset::ZERO);
    // The file may have been deleted before it was opened.
    std::fs::metadata(path)?;
    Ok(damage)
}
