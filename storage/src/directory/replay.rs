//! Completes the segments from the sync journal and the write buffer of the previous process.
//!
//! Both only ever hold bytes that a segment has or is about to get, so a copy fills zeros and
//! changes nothing else. Recovery then reads the segments as after any crash.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::logs::read_topic_id;
use super::names::parse_log_name;
use super::previous_process::LossWitness;
use crate::disk::{Disk, OpenMode, is_unsupported};
use crate::environment::checkpoint_store::{CheckpointStore, KernelIdentity};
use crate::environment::segment_address::SegmentAddress;
use crate::environment::sync_journal::file as journal;
use crate::environment::write_buffer::files::{self as buffer, BufferDamage};
use crate::log::evidence::IncompleteLog;
use crate::segment::SegmentFileKind;

/// The outcome of [`replay`].
#[derive(Debug, Default)]
pub(super) struct Replayed {
    pub(super) has_lost_buffer: bool,
    pub(super) has_damaged_journal: bool,
    /// The unlinked buffer, which is slow to close.
    pub(super) old_buffer: Option<File>,
}

/// Copies and removes both, and marks the logs that may have lost records. If the buffer has,
/// `distrust_page_cache` is called before its files are removed.
pub(super) fn replay(
    disk: &dyn Disk,
    root: &Path,
    (previous, kernel): (Option<&LossWitness>, &KernelIdentity),
    checkpoints: &CheckpointStore,
    distrust_page_cache: impl FnOnce() -> io::Result<()>,
) -> io::Result<Replayed> {
    let mut replayed = Replayed::default();
    if journal::exists(root) {
        let content = journal::read(root)?;
        replay_journal(disk, root, &content.entries)?;
        if content.is_damaged && previous.is_some_and(|it| it.is_of(kernel)) {
            // The page cache still has the records, but the journal no longer says where.
            disk.sync_all(root).or_else(|it| if is_unsupported(&it) { Ok(()) } else { Err(it) })?;
        } else if content.is_damaged {
            mark_lost_tails(disk, &topic_logs(disk, root)?)?;
        }
        replayed.has_damaged_journal = content.is_damaged;
        journal::remove(disk, root)?;
    }
    if buffer::exists(root) {
        let was_rebooted = previous.is_some_and(|it| it.mount.boot_id != kernel.boot);
        replayed.has_lost_buffer = replay_buffer(disk, root, checkpoints, was_rebooted)?;
        if replayed.has_lost_buffer {
            distrust_page_cache()?;
        }
        replayed.old_buffer = buffer::unlink(disk, root)?;
    }
    Ok(replayed)
}

/// Returns whether records may be lost, other than those that a power loss takes.
fn replay_buffer(
    disk: &dyn Disk,
    root: &Path,
    checkpoints: &CheckpointStore,
    was_rebooted: bool,
) -> io::Result<bool> {
    let mut affected = Vec::new();
    let damage = buffer::read_unwritten(root, |address, bytes| {
        // Comparing saved bytes would read them from the disk. They are needed only if the file has
        // been truncated.
        let (saved, rest) = bytes.split_at(saved_bytes(checkpoints, &address).min(bytes.len()));
        if let Some(file) = open_segment(disk, root, &address)?
            && !fill(disk, &file, address.position + saved.len() as u64, rest)?
            && !fill(disk, &file, address.position, bytes)?
            && !was_rebooted
        {
            affected.push(root.join(address.directory));
        }
        Ok(())
    })?;
    let is_damaged = damage.is_some_and(|it| it == BufferDamage::File || !was_rebooted);
    if is_damaged {
        // The address of a damaged entry may be damaged too.
        affected.extend(topic_logs(disk, root)?.into_iter().filter(|log| was_active(disk, log)));
    }
    mark_lost_tails(disk, &affected)?;
    Ok(is_damaged || !affected.is_empty())
}

/// The number of bytes from an address on that the segment has, according to its log's tail mark.
fn saved_bytes(checkpoints: &CheckpointStore, address: &SegmentAddress<'_>) -> usize {
    let marks = parse_log_name(address.directory).map(|(topic, at)| checkpoints.marks(topic, at));
    let mark = marks.and_then(|marks| marks.tail);
    let mark =
        mark.filter(|it| (it.topic_id, it.segment) == (address.topic_id, address.base_offset));
    mark.map_or(0, |mark| mark.position.saturating_sub(address.position) as usize)
}

/// Lists all logs but the metadata log, which uses neither the buffer nor the journal.
fn topic_logs(disk: &dyn Disk, root: &Path) -> io::Result<Vec<PathBuf>> {
    let is_topic = |(topic, _): (&str, _)| topic != "__cluster_metadata";
    let entries = disk.list(root)?.into_iter();
    let logs =
        entries.filter(|it| it.is_directory && parse_log_name(&it.name).is_some_and(is_topic));
    Ok(logs.map(|entry| root.join(entry.name)).collect())
}

/// Whether one of a log's last two segments ends in allocated space. An idle log is trimmed, and
/// has nothing in the buffer.
fn was_active(disk: &dyn Disk, log: &Path) -> bool {
    let ends_in_zeros = |name: &String| -> io::Result<bool> {
        let (file, mut last) = (File::open(log.join(name))?, [0; 8]);
        let Some(start) = file.metadata()?.len().checked_sub(8) else { return Ok(false) };
        file.read_exact_at(&mut last, start).map(|()| last == [0; 8])
    };
    // Opening the log reports what cannot be read.
    let names = disk.list(log).unwrap_or_default().into_iter().map(|entry| entry.name);
    let mut segments: Vec<_> = names
        .filter(|name| matches!(SegmentFileKind::parse(name), Some((_, SegmentFileKind::Log))))
        .collect();
    segments.sort_unstable();
    segments.iter().rev().take(2).any(|name| ends_in_zeros(name).unwrap_or(true))
}

fn mark_lost_tails(disk: &dyn Disk, logs: &[PathBuf]) -> io::Result<()> {
    logs.iter().try_for_each(|log| IncompleteLog::mark_lost_tail(disk, log).map(drop))
}

fn replay_journal(disk: &dyn Disk, root: &Path, encoded: &[u8]) -> io::Result<()> {
    let mut entries: Vec<_> = journal::decode_entries(encoded).collect();
    entries.sort_by_key(|(address, _)| *address);
    let start_of = |address| SegmentAddress { position: 0, ..address };
    for of_segment in entries.chunk_by(|a, b| start_of(a.0) == start_of(b.0)) {
        let Some((first, _)) = of_segment.first() else { continue };
        let Some(file) = open_segment(disk, root, first)? else { continue };
        // Joined, because there may be a million small entries.
        let mut run = Vec::new();
        for adjacent in of_segment.chunk_by(|a, b| a.0.position + a.1.len() as u64 == b.0.position)
        {
            run.clear();
            adjacent.iter().for_each(|(_, bytes)| run.extend_from_slice(bytes));
            fill(disk, &file, adjacent.first().map_or(0, |(it, _)| it.position), &run)?;
        }
        disk.sync_data(&file)?;
    }
    Ok(())
}

/// Opens a segment, unless it or its log is gone.
fn open_segment(
    disk: &dyn Disk,
    root: &Path,
    address: &SegmentAddress<'_>,
) -> io::Result<Option<File>> {
    let directory = root.join(address.directory);
    // A log whose id is damaged may still be the right one, and `fill` rejects other content.
    if read_topic_id(&directory)?.is_some_and(|id| id != address.topic_id) {
        return Ok(None);
    }
    match disk.open(&SegmentFileKind::Log.path(&directory, address.base_offset), OpenMode::Write) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// Writes `bytes` at a position, unless the file ends before it or has other bytes there. Returns
/// whether the file has them now.
fn fill(disk: &dyn Disk, file: &File, position: u64, bytes: &[u8]) -> io::Result<bool> {
    let Some(after) = file.metadata()?.len().checked_sub(position) else { return Ok(false) };
    let mut present = vec![0; after.min(bytes.len() as u64) as usize];
    // Read-ahead would fill the page cache with the zeros that follow.
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::Random);
    file.read_exact_at(&mut present, position)?;
    if present == bytes {
        return Ok(true);
    }
    // Without an early exit, so that the compiler vectorizes it.
    let pairs = present.iter().zip(bytes);
    if pairs.fold(false, |differs, (old, new)| differs | (*old != 0) & (old != new)) {
        return Ok(false);
    }
    disk.write_at(file, bytes, position).map(|()| true)
}
