//! Lists a log's files, and finishes what a crash has interrupted among them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::Offset;

use super::misnamed::SegmentNames;
use super::target::RecoveryTarget;
use crate::disk::paths::create_segment_file;
use crate::disk::{DirectoryEntry, Disk};
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::log::derived::epochs_check;
use crate::log::evidence::RecoveryEvidence;
use crate::segment::SegmentFileKind;
use crate::segment::holes;
use crate::segment::manifest::SegmentManifest;
use crate::segment::replacement;
use crate::state_files::{LOG_START, TIER_START};

/// Whether a log's directory has anything in it that may be a record.
pub(crate) fn holds_records(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    for entry in disk.list(directory)? {
        if matches!(SegmentFileKind::parse(&entry.name), Some((_, SegmentFileKind::Log)))
            && std::fs::metadata(directory.join(&entry.name))?.len() > 0
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The files in a log's directory, by kind.
#[derive(Default)]
pub(super) struct LogFiles {
    pub(super) logs: Vec<Offset>,
    /// Offsets in segments that may be damaged.
    pub(super) suspects: Vec<Offset>,
    pub(super) snapshots: Vec<Offset>,
    /// The offsets of the producer window files.
    pub(super) windows: Vec<Offset>,
    /// The base offsets of time indexes, which every sealed segment with timestamps has.
    pub(super) indexes: Vec<Offset>,
    /// Whether there is a second copy of the log start offset.
    pub(super) has_log_start: bool,
    pub(super) has_tier_start: bool,
    pub(super) has_epochs_check: bool,
    pub(super) kinds: ListedKinds,
    pub(super) manifest: SegmentManifest,
    pub(super) evidence: RecoveryEvidence,
}

/// The kinds of files that a log's segments may have. Recovery does not look for others.
#[derive(Clone, Copy, Default)]
pub(super) struct ListedKinds(u32);

impl ListedKinds {
    /// Ignores a further suffix, because such a file may have been renamed since the listing.
    fn note(&mut self, name: &str) {
        let extension = name.split('.').nth(1);
        let kind = SegmentFileKind::ALL.into_iter().find(|it| Some(it.extension()) == extension);
        self.0 |= kind.map_or(0, |kind| 1 << kind as u32);
    }

    pub(super) fn has(self, kind: SegmentFileKind) -> bool {
        self.0 & (1 << kind as u32) != 0
    }
}

impl LogFiles {
    /// Creates empty files for the first segments if they are listed and missing. The log then
    /// keeps its start offset, and they are repaired like emptied ones.
    pub(super) fn replace_missing_start(
        &mut self,
        environment: &DirectoryEnvironment,
        directory: &Path,
        log_start: Option<Offset>,
    ) -> Result<(), StorageError> {
        let Some(first) = self.logs.first() else { return Ok(()) };
        let missing = log_start.unwrap_or(Offset::ZERO)..*first;
        let listed = self.manifest.entries().into_values();
        let listed = listed.filter(|entry| missing.contains(&entry.last_offset));
        let bases: Vec<Offset> = listed.map(|entry| entry.base_offset).collect();
        for base in &bases {
            let path = SegmentFileKind::Log.path(directory, *base);
            let created = create_segment_file(&*environment.disk, &path);
            environment.check_io("create a segment", created)?;
        }
        self.logs.splice(..0, bases);
        Ok(())
    }

    /// Completes or rolls back an interrupted segment swap, then lists the files. Use only while
    /// opening a log: later, such files may belong to a running compaction.
    pub(super) fn settled(
        environment: &DirectoryEnvironment,
        target: &mut RecoveryTarget,
    ) -> io::Result<Self> {
        let (disk, directory) = (&*environment.disk, &*Arc::clone(&target.directory));
        let mut entries = disk.list(directory)?;
        if replacement::recover_swaps(disk, directory, &entries)? {
            entries = disk.list(directory)?;
        }
        let manifest = SegmentManifest::open(disk, directory, &entries)?;
        let names = SegmentNames {
            directory,
            entries: &entries,
            manifest: manifest.entries(),
            last_saved: target.checkpoints.tail.map(|mark| mark.segment),
            last_marked: target.marks.highest().map(|mark| mark.segment),
            is_compacted: target.is_compacted(),
        };
        let renamed = names.restore(disk)?;
        if !renamed.is_empty() {
            entries = disk.list(directory)?;
            target.repairs.extend(renamed);
        }
        let suspects = holes::prepare_directory(disk, directory, &entries)?;
        // There may be thousands, and each unlink may wait for a busy disk.
        for entry in entries.iter().filter(|entry| is_discarded(&entry.name)) {
            environment.maintenance.schedule_unlink(None, directory.join(&entry.name));
        }
        Ok(Self { suspects, manifest, ..Self::sort(environment, directory, entries)? })
    }

    fn sort(
        environment: &DirectoryEnvironment,
        directory: &Path,
        entries: Vec<DirectoryEntry>,
    ) -> io::Result<Self> {
        let (mut files, mut checks) = (Self::default(), Vec::new());
        for entry in entries {
            files.evidence.note_entry(&entry);
            files.kinds.note(&entry.name);
            files.has_epochs_check |= entry.name == epochs_check::FILE_NAME;
            files.has_log_start |= entry.name == LOG_START.name;
            files.has_tier_start |= entry.name == TIER_START.name;
            match SegmentFileKind::parse(&entry.name) {
                Some((offset, SegmentFileKind::Log)) => files.logs.push(offset),
                Some((offset, SegmentFileKind::Snapshot)) => files.snapshots.push(offset),
                Some((offset, SegmentFileKind::Producers)) => files.windows.push(offset),
                Some((offset, SegmentFileKind::TransactionCheck)) => checks.push(offset),
                Some((offset, SegmentFileKind::TimeIndex)) => files.indexes.push(offset),
                Some(_) => {}
                None => remove_leftover(environment, &directory.join(&entry.name), &entry.name)?,
            }
        }
        files.logs.sort();
        // A broker that does not know these files leaves them when it removes their segments.
        for offset in checks.into_iter().filter(|at| files.logs.binary_search(at).is_err()) {
            let path = SegmentFileKind::TransactionCheck.path(directory, offset);
            environment.disk.remove_file(&path)?;
        }
        files.snapshots.sort();
        files.windows.sort();
        Ok(files)
    }

    /// Removes the snapshots beyond the end of the log. Other records will get their offsets.
    pub(super) fn drop_snapshots_after(
        &mut self,
        environment: &DirectoryEnvironment,
        directory: &Path,
        end: Offset,
    ) -> Result<(), StorageError> {
        for offset in self.snapshots.extract_if(.., |offset| *offset > end) {
            let path = SegmentFileKind::Snapshot.path(directory, offset);
            environment.check_io("remove a snapshot", environment.disk.remove_if_present(&path))?;
        }
        Ok(())
    }

    /// Removes the files of producers except the one of the tail mark: they may describe batches
    /// that are not in the log any more.
    pub(super) fn drop_windows(
        &mut self,
        environment: &DirectoryEnvironment,
        directory: &Path,
        mark: Option<Offset>,
    ) -> Result<(), StorageError> {
        for offset in self.windows.extract_if(.., |offset| Some(*offset) != mark) {
            let removed =
                environment.disk.remove_file(&SegmentFileKind::Producers.path(directory, offset));
            environment.check_io("remove a producer state file", removed)?;
        }
        Ok(())
    }
}

/// Whether this is the name of a removed segment's file that waits to be unlinked.
fn is_discarded(name: &str) -> bool {
    name.strip_suffix(".deleted").and_then(SegmentFileKind::parse).is_some()
}

/// Removes a new file that never got its name because of a crash. Other unknown files stay.
fn remove_leftover(environment: &DirectoryEnvironment, path: &Path, name: &str) -> io::Result<()> {
    let is_ours = [".truncated", ".tmp"].iter().any(|suffix| {
        let Some(stem) = name.strip_suffix(suffix) else { return false };
        SegmentFileKind::parse(stem).is_some() || stem == "leader-epoch-checkpoint"
    });
    if is_ours { environment.disk.remove_file(path) } else { Ok(()) }
}
