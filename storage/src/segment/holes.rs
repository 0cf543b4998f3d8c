//! Detects records lost from a segment, using the files next to it.
//!
//! Compaction leaves gaps at the end of a segment and rewrites its indexes. So a gap is damage if
//! the log was never compacted, if an index points into the gap, or if the gap holds the indexes of
//! a segment whose `.log` file is gone.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use milena_protocol::ids::Offset;

use crate::disk::paths::with_suffix;
use crate::disk::{DirectoryEntry, Disk, RealDisk};
use crate::index::{OffsetIndex, TimeIndex};
use crate::segment::SegmentFileKind;

/// An empty file with this suffix marks a damaged segment, so that a restart does not forget it.
const MARKER_SUFFIX: &str = ".damaged";
/// The suffix of the files that a repair writes, until it swaps them in.
pub(crate) const REPAIR_SUFFIX: &str = ".repair";

/// The path of a segment's damage marker.
pub(crate) fn marker_path(directory: &Path, base: Offset) -> PathBuf {
    with_suffix(&SegmentFileKind::Log.path(directory, base), MARKER_SUFFIX)
}

/// Whether index files show that the gap at the end of the segment at `base` had records.
pub(crate) fn had_records(directory: &Path, base: Offset, gap: &Range<Offset>) -> bool {
    let read =
        |kind: SegmentFileKind| std::fs::read(kind.path(directory, base)).unwrap_or_default();
    let is_in_gap = |relative: u32| gap.contains(&base.plus(i64::from(relative)));
    let (offsets, times) = (read(SegmentFileKind::OffsetIndex), read(SegmentFileKind::TimeIndex));
    // Zeros are preallocated space.
    OffsetIndex::entries(&offsets).any(|it| it.position > 0 && is_in_gap(it.relative_offset))
        || TimeIndex::entries(&times).any(|it| it.timestamp.0 > 0 && is_in_gap(it.relative_offset))
        || orphans(&RealDisk.list(directory).unwrap_or_default()).iter().any(|it| gap.contains(it))
}

/// The base offsets of segments that have both indexes and no `.log` file under any name.
pub(crate) fn orphans(entries: &[DirectoryEntry]) -> Vec<Offset> {
    let files: BTreeSet<(Offset, SegmentFileKind)> = entries
        .iter()
        .filter_map(|entry| {
            let deleted = entry.name.strip_suffix(".deleted").filter(|it| it.ends_with(".log"));
            SegmentFileKind::parse(deleted.unwrap_or(&entry.name))
        })
        .collect();
    let is_orphan = |(base, kind): &&(Offset, SegmentFileKind)| {
        *kind == SegmentFileKind::TimeIndex
            && files.contains(&(*base, SegmentFileKind::OffsetIndex))
            && !files.contains(&(*base, SegmentFileKind::Log))
    };
    files.iter().filter(is_orphan).map(|(base, _)| *base).collect()
}

/// Prepares the directory of a log that is being opened, and returns offsets in the segments that
/// may be damaged.
pub(crate) fn prepare_directory(
    disk: &dyn Disk,
    directory: &Path,
    entries: &[DirectoryEntry],
) -> io::Result<Vec<Offset>> {
    settle_repaired_witnesses(disk, directory, entries)?;
    let mut suspects = Vec::new();
    let (mut logs, mut removed) = (BTreeSet::new(), BTreeSet::new());
    for entry in entries {
        let stem = |suffix| SegmentFileKind::parse(entry.name.strip_suffix(suffix)?);
        if let Some((base, SegmentFileKind::Log)) = stem("") {
            logs.insert(base);
        } else if let Some((base, SegmentFileKind::Log)) = stem(".deleted") {
            removed.insert(base);
        } else if let Some((base, _)) = stem(MARKER_SUFFIX) {
            suspects.push(base);
        } else if stem(REPAIR_SUFFIX).is_some_and(|(_, kind)| kind != SegmentFileKind::Gaps) {
            disk.remove_file(&directory.join(&entry.name))?;
        }
    }
    for base in suspects.extract_if(.., |base| !logs.contains(base)) {
        disk.remove_file(&marker_path(directory, base))?;
    }
    for entry in entries {
        let Some((base, kind)) = SegmentFileKind::parse(&entry.name) else { continue };
        let is_outdated = match kind {
            // A kill interrupted the removal of a segment. Its indexes would be mistaken for those
            // of a missing one.
            SegmentFileKind::OffsetIndex | SegmentFileKind::TimeIndex => removed.contains(&base),
            // A broker that does not know these files leaves them when it removes their segments.
            SegmentFileKind::Gaps => true,
            _ => false,
        };
        if is_outdated && !logs.contains(&base) {
            disk.remove_file(&directory.join(&entry.name))?;
        }
    }
    if logs.len() > 1 {
        suspects.extend(orphans(entries));
    }
    Ok(suspects)
}

/// Swaps in the gap witnesses of repaired segments that were swapped in, and removes the others.
fn settle_repaired_witnesses(
    disk: &dyn Disk,
    directory: &Path,
    entries: &[DirectoryEntry],
) -> io::Result<()> {
    for entry in entries {
        let stem = entry.name.strip_suffix(REPAIR_SUFFIX).and_then(SegmentFileKind::parse);
        let Some((base, kind @ SegmentFileKind::Gaps)) = stem else { continue };
        let path = directory.join(&entry.name);
        match with_suffix(&SegmentFileKind::Log.path(directory, base), REPAIR_SUFFIX).exists() {
            true => disk.remove_file(&path)?,
            false => disk.rename(&path, &kind.path(directory, base))?,
        }
    }
    Ok(())
}
