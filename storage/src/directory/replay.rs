//! Completes the segments from the sync journal and the write buffer of the previous process.
//!
//! Both only ever hold bytes that a segment has or is about to get, so a copy fills zeros and
//! changes nothing else. Recovery then reads the segments as after any crash.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use super::logs::read_topic_id;
use super::names::parse_log_name;
use crate::disk::{Disk, OpenMode};
use crate::environment::segment_address::SegmentAddress;
use crate::environment::sync_journal::file as journal;
use crate::environment::write_buffer::files as buffer;
use crate::log::evidence::{INCOMPLETE, write_offset};
use crate::segment::SegmentFileKind;

/// Copies and removes both. If records of the buffer are lost, `report_loss` is called first, and
/// returns whether the logs must be marked as incomplete. The journal is needed only after a power
/// loss, when losses are assumed anyway. Returns the unlinked buffer, which is slow to close.
pub(super) fn replay(
    disk: &dyn Disk,
    root: &Path,
    report_loss: impl FnOnce() -> io::Result<bool>,
) -> io::Result<Option<File>> {
    if journal::exists(root) {
        replay_journal(disk, root)?;
        journal::remove(disk, root)?;
    }
    if !buffer::exists(root) {
        return Ok(None);
    }
    let mut affected = Vec::new();
    let unknown = buffer::read_unwritten(root, |address, bytes| {
        let is_lost = match (bytes, open_segment(disk, root, &address)?) {
            (None, _) => true,
            (Some(bytes), Some(file)) => !fill(disk, &file, address.position, bytes)?,
            (Some(_), None) => false,
        };
        affected.extend(is_lost.then(|| root.join(address.directory)));
        Ok(())
    })?;
    if (unknown > 0 || !affected.is_empty()) && report_loss()? {
        if unknown > 0 || affected.iter().any(|log| !log.is_dir()) {
            let logs = disk.list(root)?.into_iter().filter(|it| {
                // The metadata log never uses the buffer.
                let is_topic = |(topic, _): (&str, _)| topic != "__cluster_metadata";
                it.is_directory && parse_log_name(&it.name).is_some_and(is_topic)
            });
            affected = logs.map(|entry| root.join(entry.name)).collect();
        }
        let marks = affected.iter().map(|log| log.join(INCOMPLETE));
        for mark in marks.filter(|mark| !mark.exists()) {
            write_offset(disk, &mark, None::<i64>)?;
        }
    }
    buffer::unlink(disk, root)
}

fn replay_journal(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    let encoded = journal::read_entries(root)?;
    let mut entries: Vec<_> = journal::decode_entries(&encoded).collect();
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
