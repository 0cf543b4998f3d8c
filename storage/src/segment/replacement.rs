//! Atomically replaces several segments with one, so that a crash leaves either the old ones or the
//! new one.
//!
//! The protocol is Kafka's, so either broker can finish a swap that the other started. The new
//! segment has the base offset of the first one it replaces.
//!
//! | step | names, B being the base offset | after a crash here |
//! |---|---|---|
//! | write | `B.log.cleaned`, `B.index.cleaned`, …, all synced | the new is removed |
//! | commit | indexes become `.swap`, then `B.log.swap`; the directory is synced | before `B.log.swap` is there the new is removed, then the old is |
//! | discard | files of the old become `.deleted`, and producer snapshots within | the rest of the old is removed |
//! | finish | `B.log.swap` becomes `B.log`, then the indexes follow; the directory is synced | the rest is renamed |
//!
//! So if `B.log.swap` exists, files without a suffix are old if their offsets are within the new
//! segment, or between its last batch and the next log file. That next log file may be old too, if
//! it became empty or was not discarded yet. It is kept, as are those after it: old segments are
//! discarded in order, and superseded records are harmless next to the records that replaced them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::Path;

use milena_protocol::ids::Offset;
use milena_protocol::record::run::{Batches, Tail};

use crate::disk::map::SegmentMap;
use crate::disk::paths::with_suffix;
use crate::disk::{DirectoryEntry, Disk};
use crate::segment::SegmentFileKind;

/// The suffix of a new segment's files while they are written.
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
/// Their suffix once the swap is committed.
pub(crate) const SWAP_SUFFIX: &str = ".swap";

/// The indexes of a segment; the log itself is renamed last before the commit and first after it.
const INDEXES: [SegmentFileKind; 4] = [
    SegmentFileKind::OffsetIndex,
    SegmentFileKind::TimeIndex,
    SegmentFileKind::TransactionIndex,
    SegmentFileKind::Gaps,
];

/// Commits a new segment. From here on it replaces the old ones, even after a crash.
pub(crate) fn commit(disk: &dyn Disk, directory: &Path, base: Offset) -> io::Result<()> {
    let renamed = |kind: SegmentFileKind| {
        let path = kind.path(directory, base);
        (with_suffix(&path, CLEANED_SUFFIX), with_suffix(&path, SWAP_SUFFIX))
    };
    for kind in INDEXES {
        let (from, to) = renamed(kind);
        rename_if_there(disk, &from, &to)?;
    }
    // If the log is missing, the old segments must not be discarded.
    let (from, to) = renamed(SegmentFileKind::Log);
    disk.rename(&from, &to)?;
    disk.sync_directory(directory)
}

/// Gives the files of a committed segment their final names, once the old files are gone.
pub(crate) fn finish(disk: &dyn Disk, directory: &Path, base: Offset) -> io::Result<()> {
    for kind in [SegmentFileKind::Log].into_iter().chain(INDEXES) {
        let path = kind.path(directory, base);
        rename_if_there(disk, &with_suffix(&path, SWAP_SUFFIX), &path)?;
    }
    disk.sync_directory(directory)
}

/// Removes a new segment that was not committed. The log file is removed last, because it
/// determines the state of the others.
pub(crate) fn undo(disk: &dyn Disk, directory: &Path, base: Offset) -> io::Result<()> {
    for suffix in [SWAP_SUFFIX, CLEANED_SUFFIX] {
        for kind in INDEXES.into_iter().chain([SegmentFileKind::Log]) {
            disk.remove_if_present(&with_suffix(&kind.path(directory, base), suffix))?;
        }
    }
    Ok(())
}

/// Completes or rolls back a swap that a crash interrupted, given the entries of a log's directory.
/// Returns whether there was one.
pub(crate) fn recover_swaps(
    disk: &dyn Disk,
    directory: &Path,
    names: &[DirectoryEntry],
) -> io::Result<bool> {
    let is_left = |entry: &DirectoryEntry| {
        entry.name.ends_with(CLEANED_SUFFIX) || entry.name.ends_with(SWAP_SUFFIX)
    };
    if !names.iter().any(is_left) {
        return Ok(false);
    }
    let found = SwapFiles::sort(names);
    let undone = |base: Offset| {
        // While the old log file is intact, either may be kept; after that, only the new one.
        let mut begun = found.cleaned.range(..=base);
        begun.any(|cleaned| found.old.contains(&(*cleaned, SegmentFileKind::Log)))
    };
    for (base, has_log) in &found.swaps {
        let end = if *has_log { end_of_swap(directory, *base) } else { Ok(Some(*base)) };
        match end? {
            Some(_) if undone(*base) => {}
            Some(end) => {
                if *has_log {
                    found.remove_old(disk, directory, *base, found.next_log(*base, end))?;
                }
                finish(disk, directory, *base)?;
            }
            // The committed file is damaged, so prefer the old log file while it exists.
            None if found.old.contains(&(*base, SegmentFileKind::Log)) => {
                undo(disk, directory, *base)?
            }
            None => finish(disk, directory, *base)?,
        }
    }
    let undone = found.swaps.keys().copied().filter(|base| undone(*base));
    let left: BTreeSet<Offset> = undone.chain(found.cleaned.iter().copied()).collect();
    left.into_iter().try_for_each(|base| undo(disk, directory, base))?;
    Ok(true)
}

/// The files that are relevant to swap recovery.
#[derive(Default)]
struct SwapFiles {
    cleaned: BTreeSet<Offset>,
    /// By base offset: whether the log is among the files.
    swaps: BTreeMap<Offset, bool>,
    /// Everything without a suffix.
    old: BTreeSet<(Offset, SegmentFileKind)>,
}

impl SwapFiles {
    fn sort(names: &[DirectoryEntry]) -> Self {
        let mut found = Self::default();
        for entry in names {
            let stem = |suffix| SegmentFileKind::parse(entry.name.strip_suffix(suffix)?);
            if let Some((base, _)) = stem(CLEANED_SUFFIX) {
                found.cleaned.insert(base);
            } else if let Some((base, kind)) = stem(SWAP_SUFFIX) {
                *found.swaps.entry(base).or_default() |= kind == SegmentFileKind::Log;
            } else if let Some(file) = SegmentFileKind::parse(&entry.name) {
                found.old.insert(file);
            }
        }
        found
    }

    /// Returns the base offset of the next log file after a new segment that ends at `end`, or
    /// `end` if there is none.
    fn next_log(&self, base: Offset, end: Offset) -> Offset {
        let behind = self.old.range((end.max(base.plus(1)), SegmentFileKind::Log)..);
        let mut logs = behind.filter(|(_, kind)| *kind == SegmentFileKind::Log);
        logs.next().map_or(end, |(offset, _)| *offset)
    }

    /// Removes the files that a new segment replaces. The log file with its base offset is removed
    /// first; after that the swap cannot be undone.
    fn remove_old(
        &self,
        disk: &dyn Disk,
        directory: &Path,
        base: Offset,
        end: Offset,
    ) -> io::Result<()> {
        for (offset, kind) in &self.old {
            if *offset == base || (*offset > base && *offset < end) {
                disk.remove_if_present(&kind.path(directory, *offset))?;
            }
        }
        Ok(())
    }
}

/// Where the batches of a committed segment end; `None` if they do not end where the file does.
fn end_of_swap(directory: &Path, base: Offset) -> io::Result<Option<Offset>> {
    let file = File::open(with_suffix(&SegmentFileKind::Log.path(directory, base), SWAP_SUFFIX))?;
    let len = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    if len == 0 {
        return Ok(Some(base));
    }
    let map = SegmentMap::read_only(&file, len)?;
    let mut batches = Batches::new(map.bytes(0..len).unwrap_or_default());
    let mut end = base;
    for batch in batches.by_ref() {
        end = end.max(batch.next_offset());
    }
    let is_complete = batches.tail() == Tail::Clean;
    map.ensure_intact()?;
    Ok(is_complete.then_some(end))
}

fn rename_if_there(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    if from.exists() { disk.rename(from, to) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use milena_protocol::record::builder::{BatchBuilder, BatchOptions};

    use super::*;
    use crate::disk::RealDisk;

    fn batch(base: i64, count: i64) -> Vec<u8> {
        let options = BatchOptions { base_offset: Offset(base), ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        for _ in 0..count {
            builder.append(milena_protocol::ids::Timestamp(1), Some(b"k"), None, &[]);
        }
        builder.build().unwrap().to_vec()
    }

    /// Creates the files, runs swap recovery and returns the remaining files.
    fn settled(files: &[(&str, &[u8])]) -> Vec<(String, Vec<u8>)> {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let (number, rest) = name.split_once('.').unwrap();
            let name = format!("{:020}.{rest}", number.parse::<u64>().unwrap());
            std::fs::write(directory.path().join(name), content).unwrap();
        }
        let names = RealDisk.list(directory.path()).unwrap();
        assert!(recover_swaps(&RealDisk, directory.path(), &names).unwrap());
        let mut left: Vec<(String, Vec<u8>)> = RealDisk
            .list(directory.path())
            .unwrap()
            .into_iter()
            .map(|entry| {
                let content = std::fs::read(directory.path().join(&entry.name)).unwrap();
                (entry.name.trim_start_matches('0').to_owned(), content)
            })
            .collect();
        left.sort();
        left
    }

    fn is(left: &[(String, Vec<u8>)], expected: &[(&str, &[u8])]) {
        let left: Vec<(&str, &[u8])> =
            left.iter().map(|(name, content)| (&name[..], &content[..])).collect();
        assert_eq!(left, expected);
    }

    /// Milena must recover a swap that Apache Kafka left half done.
    #[test]
    fn what_kafka_leaves_is_settled() {
        let new = batch(10, 20);
        // Kafka renames the log first, then the indexes.
        let left = settled(&[
            ("10.log", b"old"),
            ("10.index", b"old"),
            ("10.log.swap", &new),
            ("10.index.cleaned", b"new"),
        ]);
        is(&left, &[("10.index", b"old"), ("10.log", b"old")]);
        // All files are committed; some of the old ones remain.
        let left = settled(&[
            ("10.index", b"old"),
            ("10.log.swap", &new),
            ("10.index.swap", b"new"),
            ("20.log", b"old"),
            ("20.snapshot", b"old"),
            ("30.log", b"next"),
            ("30.snapshot", b"next"),
        ]);
        let next: &[u8] = b"next";
        is(
            &left,
            &[("10.index", b"new"), ("10.log", &new), ("30.log", next), ("30.snapshot", next)],
        );
        // The log file has its final name, but the indexes do not.
        let left = settled(&[("10.log", &new), ("10.index.swap", b"new")]);
        is(&left, &[("10.index", b"new"), ("10.log", &new)]);
    }

    /// A snapshot within the replaced segments must be removed even if nothing is left of its
    /// segment, or it would resurrect a transaction whose marker is gone.
    #[test]
    fn what_lies_before_the_next_log_is_old() {
        let next: &[u8] = b"next";
        let kept: &[(&str, &[u8])] = &[("10.log", b""), ("30.index", next), ("30.log", next)];
        let left = settled(&[
            ("10.index", b"old"),
            ("10.log.swap", b""),
            ("20.index", b"old"),
            ("25.snapshot", b"old"),
            ("30.index", next),
            ("30.log", next),
        ]);
        is(&left, kept);
    }

    #[test]
    fn a_damaged_swap_gives_way_to_the_old() {
        let new = batch(10, 20);
        let torn = &new[..new.len() - 1];
        let left = settled(&[("10.log", b"old"), ("10.log.swap", torn)]);
        is(&left, &[("10.log", b"old")]);
        let left = settled(&[("10.log.swap", torn), ("10.index.swap", b"new")]);
        is(&left, &[("10.index", b"new"), ("10.log", torn)]);
    }
}
