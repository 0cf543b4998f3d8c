//! Completes the segments from the sync journal and the write buffer of the previous process.
//!
//! Both are removed only when each of their entries is on the disk in its segment (`delivery`), or
//! in a file that waits for its log (`undelivered`). Recovery then reads the segments as after any
//! crash.
//!
//! A journal with slow logs is not replayed if the page cache has survived. It is kept instead,
//! until the sync thread has synced its segments.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use milena_protocol::ids::Uuid;

use self::damaged_chunks::deliver_damaged;
use self::delivery::{Entry, Trust, deliver, segment_offsets};
use self::flipped_bits::deliver_corrected;
use self::undelivered::LogEntries;
use super::marks::previous_written_marks;
use super::names::{METADATA_TOPIC, parse_log_name};
use super::previous_process::LossWitness;
use super::topic_id::{id_of, read_topic_id};
use crate::disk::{Disk, is_unsupported};
use crate::environment::checkpoint_store::{CheckpointFile, CheckpointStore};
use crate::fast_writes::segment_address::SegmentAddress;
use crate::fast_writes::sync_journal::file::{self as journal, JournalContent};
use crate::fast_writes::sync_journal::progress::JournalProgress;
use crate::fast_writes::write_buffer::files::{self as buffer, BufferDamage};
use crate::log::evidence::IncompleteLog;
use crate::marks::{MarkStore, PageCache};
use crate::meta_guards::Guards;
use crate::segment::SegmentFileKind;

mod damaged_chunks;
pub(super) mod delivery;
mod flipped_bits;
pub(crate) mod salvage;
pub(crate) mod undelivered;

/// The number of journaled segments from which writing and syncing each would delay a start.
const MANY_SEGMENTS: usize = 128;

/// The outcome of [`replay`].
#[derive(Debug, Default)]
pub(super) struct Replayed {
    /// Whether the previous process has left a buffer or a journal.
    pub(super) had_fast_writes: bool,
    pub(super) has_lost_buffer: bool,
    pub(super) has_damaged_journal: bool,
    /// Whether the journal is still there, because the segments have its bytes in the page cache.
    pub(super) has_kept_journal: bool,
    /// Descriptions of the damage that entries have replaced, by the names of the logs.
    pub(super) repairs: BTreeMap<String, Vec<String>>,
    /// The unlinked buffer, which is slow to close.
    pub(super) old_buffer: Option<File>,
}

/// Entries by the name and topic id of their log.
type EntriesByLog = BTreeMap<(String, Uuid), LogEntries>;

/// Copies and removes both, and marks the logs that may have lost records. If the buffer has,
/// `distrust_page_cache` is called before its files are removed.
pub(super) fn replay(
    disk: &dyn Disk,
    root: &Path,
    (previous, own): (Option<&LossWitness>, &LossWitness),
    checkpoints: &CheckpointStore,
    chunk_bytes: usize,
    distrust_page_cache: impl FnOnce() -> io::Result<()>,
) -> io::Result<Replayed> {
    let (mut replayed, mut logs) = (Replayed::default(), EntriesByLog::new());
    let (has_journal, has_buffer) = (journal::exists(root), buffer::exists(root));
    let page_cache = own.page_cache_since(previous);
    let is_cache_intact = page_cache == PageCache::Intact;
    replayed.had_fast_writes = has_journal || has_buffer;
    let is_background = has_journal && journal::is_background(root);
    let progress = has_journal.then(|| JournalProgress::read(root, own.directory_id)).flatten();
    let has_slow_logs =
        is_background || progress.is_some_and(|it| it.segment_count >= MANY_SEGMENTS);
    replayed.has_kept_journal = has_slow_logs && is_cache_intact;
    let has_journal = has_journal && !replayed.has_kept_journal;
    if has_journal {
        let content = journal::read(root, progress)?;
        collect_journal(&content, &mut logs);
        // The copy only serves an operator, so a full disk must not stop the start.
        let _ = content.quarantine(disk, root);
        replayed.has_damaged_journal = content.is_damaged;
    }
    let (mut damaged_chunks, mut may_be_torn) = (Vec::new(), false);
    if has_buffer {
        let is_cache_lost = is_cache_lost(root, own, page_cache);
        let damage = collect_buffer(root, chunk_bytes, is_cache_lost, &mut logs)?;
        // The loss of the page cache explains a damaged chunk.
        replayed.has_lost_buffer =
            damage.is_some_and(|it| it == BufferDamage::File || !is_cache_lost);
        if damage == Some(BufferDamage::Chunk) {
            // If the page cache has survived after all, the written marks show what is missing.
            may_be_torn = !is_cache_intact;
            damaged_chunks = buffer::read_damaged(root, chunk_bytes)?;
        }
    }
    // The directory was copied without them. A guard that is only left over has marks beside it.
    replayed.has_lost_buffer |= !replayed.had_fast_writes
        && previous.is_none()
        && Guards::read(root).has_fast_writes
        && MarkStore::read_durable(root, own.directory_id).is_empty();
    // Otherwise the page cache still has the records, although the journal no longer says where.
    let has_lost_journal = replayed.has_damaged_journal && !is_cache_intact;
    let may_have_lost = has_lost_journal || replayed.has_lost_buffer;
    let with_marks = previous.filter(|_| may_have_lost && is_cache_intact);
    let marks = previous_written_marks(root, with_marks, checkpoints);
    if may_have_lost {
        // Nothing relies on an entry of a background journal beyond its log's durable mark.
        let durable_marks = match is_background {
            true => MarkStore::read_durable(root, own.directory_id),
            false => HashMap::new(),
        };
        // The address of a damaged entry may be damaged too.
        for name in topic_logs(disk, root, checkpoints)? {
            let log = root.join(&name);
            // Recovery compares such a log with its mark, and knows exactly what it lacks.
            let id = id_of(&log, &name);
            let is_in = |marks: &HashMap<_, _>| id.is_some_and(|id| marks.contains_key(&id));
            let is_affected = !is_in(&marks)
                && (has_lost_journal && !is_in(&durable_marks)
                    || replayed.has_lost_buffer && !may_be_torn && was_active(disk, &log));
            if is_affected && IncompleteLog::mark_lost_tail(disk, &log).is_err() {
                let mark = LogEntries { entries: Vec::new(), is_tail_lost: true };
                mark.keep(disk, root, (&name, Uuid::ZERO))?;
            }
        }
    }
    for ((name, topic_id), mut of_log) in logs {
        of_log.entries.sort_by_key(|entry| (entry.base_offset, entry.position));
        let log = root.join(&name);
        // A log whose id is damaged may still be the right one: other content rejects the entries.
        let is_here = log.is_dir()
            && read_topic_id(&log).is_ok_and(|found| found.is_none_or(|id| id == topic_id));
        // A failure recurs when the log is opened, and then concerns only that log.
        let delivery = is_here.then(|| deliver(disk, &log, &of_log.entries).ok()).flatten();
        if delivery.as_ref().is_none_or(|it| it.has_lost_records) {
            of_log.is_tail_lost = may_have_lost;
            of_log.keep(disk, root, (&name, topic_id))?;
        }
        let repairs = delivery.map(|it| it.repairs).filter(|it| !it.is_empty());
        replayed.repairs.extend(repairs.map(|repairs| (name, repairs)));
    }
    if marks.is_empty() {
        deliver_corrected(disk, root, &damaged_chunks);
    }
    if replayed.has_lost_buffer {
        deliver_damaged(disk, root, damaged_chunks, &marks);
    }
    if has_lost_journal {
        // Recovery must read what lies below a tail mark, which the journal alone made durable.
        disk.remove_if_present(&root.join(CheckpointFile::Tail.name()))?;
    }
    if replayed.has_damaged_journal || replayed.has_lost_buffer {
        disk.sync_all(root).or_else(|it| if is_unsupported(&it) { Ok(()) } else { Err(it) })?;
    }
    if has_journal {
        journal::remove(disk, root)?;
    }
    if replayed.has_lost_buffer {
        distrust_page_cache()?;
    }
    if has_buffer {
        replayed.old_buffer = buffer::unlink(disk, root)?;
    }
    Ok(replayed)
}

/// Whether the page cache counts as lost. Without other evidence, it does if no written mark is of
/// this boot.
fn is_cache_lost(root: &Path, own: &LossWitness, page_cache: PageCache) -> bool {
    match page_cache {
        PageCache::Intact => false,
        PageCache::Lost => true,
        PageCache::Unknown => {
            MarkStore::read_written(root, (own.directory_id, &own.mount.boot_id)).is_empty()
        }
    }
}

fn entries_of<'a>(logs: &'a mut EntriesByLog, address: &SegmentAddress<'_>) -> &'a mut Vec<Entry> {
    &mut logs.entry((address.directory.to_owned(), address.topic_id)).or_default().entries
}

/// Joins the entries that touch or overlap, because there may be a million small ones.
fn collect_journal(content: &JournalContent, logs: &mut EntriesByLog) {
    let mut entries: Vec<_> = journal::decode_entries(&content.entries).collect();
    entries.sort_by_key(|(address, _)| *address);
    let trust = if content.is_current { Trust::Current } else { Trust::MayBeStale };
    let start_of = |address| SegmentAddress { position: 0, ..address };
    for of_segment in entries.chunk_by(|a, b| start_of(a.0) == start_of(b.0)) {
        let Some((first, _)) = of_segment.first() else { continue };
        let joined = entries_of(logs, first);
        for &(SegmentAddress { base_offset, position, .. }, bytes) in of_segment {
            if !joined.last_mut().is_some_and(|last| last.extend(base_offset, position, bytes)) {
                joined.push(Entry { base_offset, position, bytes: bytes.to_vec(), trust });
            }
        }
    }
}

/// Returns the buffer's damage.
fn collect_buffer(
    root: &Path,
    chunk_bytes: usize,
    is_cache_lost: bool,
    logs: &mut EntriesByLog,
) -> io::Result<Option<BufferDamage>> {
    let mut chunks = EntriesByLog::new();
    let damage = buffer::read_unwritten(root, chunk_bytes, |address, bytes| {
        let SegmentAddress { base_offset, position, .. } = address;
        let entry = Entry { base_offset, position, bytes, trust: Trust::MayBeStale };
        entries_of(&mut chunks, &address).push(entry);
    })?;
    let trust = match damage {
        Some(BufferDamage::File) => Trust::MayBeStale,
        _ if is_cache_lost => Trust::CurrentAfterCacheLoss,
        _ => Trust::Current,
    };
    for (log, of_log) in chunks {
        let entries = of_log.entries.into_iter().map(|entry| Entry { trust, ..entry });
        logs.entry(log).or_default().entries.extend(entries);
    }
    Ok(damage)
}

/// Names the logs that are here or have checkpoints here, but not the metadata log, which uses
/// neither the buffer nor the journal.
fn topic_logs(
    disk: &dyn Disk,
    root: &Path,
    checkpoints: &CheckpointStore,
) -> io::Result<BTreeSet<String>> {
    let present = disk.list(root)?.into_iter().filter(|it| it.is_directory || it.is_link);
    let recorded = checkpoints.logs(|_| true).into_iter().map(|log| log.to_string());
    let is_topic = |(topic, _): (&str, _)| topic != METADATA_TOPIC;
    let names = present.map(|entry| entry.name).chain(recorded);
    Ok(names.filter(|name| parse_log_name(name).is_some_and(is_topic)).collect())
}

/// Whether one of a log's last two segments ends in allocated space, or cannot be read. An idle log
/// is trimmed, and has nothing in the buffer.
pub(super) fn was_active(disk: &dyn Disk, log: &Path) -> bool {
    let ends_in_zeros = |base_offset| -> io::Result<bool> {
        let (file, mut last) = (File::open(SegmentFileKind::Log.path(log, base_offset))?, [0; 8]);
        let Some(start) = file.metadata()?.len().checked_sub(8) else { return Ok(false) };
        file.read_exact_at(&mut last, start).map(|()| last == [0; 8])
    };
    let Ok(segments) = segment_offsets(disk, log) else { return true };
    segments.into_iter().rev().take(2).any(|base_offset| ends_in_zeros(base_offset).unwrap_or(true))
}
