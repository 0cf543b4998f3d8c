//! The two tables of a data directory, in which each log has the same slot.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use parking_lot::Mutex;

use super::leader_acks::LeaderAcks;
use super::mark::{LogMark, StoredMarks};
use super::table::{MAX_SLOTS, MarkTable, PAGE_SLOTS, read_table};
use crate::disk::Disk;
use crate::disk::verified_writes::is_full;
use crate::state_files;

const WRITTEN: &str = state_files::WRITTEN_MARKS.name;
const DURABLE: &str = state_files::DURABLE_MARKS.name;
/// The version of a line's layout. Lines of another version fail their checksum.
const VERSION: u8 = 1;
/// The key of a slot that no log has. Tables without it are new, or were lost. Its written mark has
/// the number of the other written marks as its end, so that a destroyed one is noticed.
const SEAL: TopicIdPartition =
    TopicIdPartition { topic_id: Uuid::ZERO, partition: PartitionIndex(-2) };

/// The marks of all logs of a data directory.
#[derive(Debug)]
pub(crate) struct MarkStore {
    tables: Arc<Tables>,
    slots: Mutex<Slots>,
    /// Held during a sync, so that a second caller waits for it.
    syncing: Mutex<()>,
    pub(crate) page_cache: PageCache,
    /// Whether the tables had the marks of every log when they were opened.
    pub(crate) was_sealed: bool,
}

/// What has happened to the page cache since the previous process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageCache {
    Intact,
    /// The previous process has left no witness, or the system does not identify the file system.
    Unknown,
    /// The machine has restarted, or the file system was unmounted.
    Lost,
}

#[derive(Debug)]
struct Tables {
    written: MarkTable,
    durable: MarkTable,
    is_durable_changed: AtomicBool,
    free: Mutex<Vec<usize>>,
    seal: Mutex<Seal>,
}

#[derive(Debug, Default)]
struct Seal {
    /// Its slot, once the tables have the marks of every log.
    index: Option<usize>,
    /// The number of logs with a written mark. A kill may leave it too low, but never too high.
    written_count: i64,
}

#[derive(Debug, Default)]
struct Slots {
    by_log: HashMap<TopicIdPartition, Arc<MarkSlot>>,
    /// The number of slots in both files.
    count: usize,
    /// Logs whose released marks a power loss could bring back.
    released: HashSet<TopicIdPartition>,
}

/// The place of one log's marks. The caller serializes the stores of each kind.
#[derive(Debug)]
pub(crate) struct MarkSlot {
    tables: Arc<Tables>,
    index: usize,
    log: TopicIdPartition,
    is_released: AtomicBool,
    /// Whether the seal counts its written mark.
    is_counted: AtomicBool,
}

impl MarkStore {
    /// Removes the marks of a directory durably, because another program has changed its logs.
    pub(crate) fn discard(disk: &dyn Disk, root: &Path) -> io::Result<()> {
        let paths = [WRITTEN, DURABLE].map(|name| root.join(name));
        if !paths.iter().any(|path| path.exists()) {
            return Ok(());
        }
        paths.iter().try_for_each(|path| disk.remove_if_present(path))?;
        disk.sync_directory(root)
    }

    /// Opens or creates the tables. Written marks count only under the boot id that stored them,
    /// and not once their page cache is lost: the disk may have them without their records.
    pub(crate) fn open(
        disk: &dyn Disk,
        root: &Path,
        (directory_id, boot_id): (Uuid, &str),
        page_cache: PageCache,
    ) -> io::Result<Self> {
        let tables = Arc::new(Tables {
            written: MarkTable::open(disk, root.join(WRITTEN), seed(directory_id, boot_id))?,
            durable: MarkTable::open(disk, root.join(DURABLE), seed(directory_id, ""))?,
            // The previous process may have been killed before it synced them.
            is_durable_changed: AtomicBool::new(true),
            free: Mutex::default(),
            seal: Mutex::default(),
        });
        if page_cache == PageCache::Lost {
            let written = &tables.written;
            let used = (0..written.slot_count()?).filter(|index| written.load(*index).is_some());
            used.for_each(|index| written.clear(index));
        }
        let slots = Slots::load(disk, &tables)?;
        let was_sealed = slots.by_log.get(&SEAL).is_some_and(|slot| {
            let (StoredMarks { written, durable }, mut seal) = (slot.load(), tables.seal.lock());
            let is_whole = match written {
                Some(mark) => mark.end.0 <= seal.written_count,
                // Only the written marks have the logs that were never synced.
                None => durable.is_some() && page_cache != PageCache::Intact,
            };
            if is_whole {
                seal.index = Some(slot.index);
            } else {
                // New marks must not make up for the missing ones.
                tables.written.clear(slot.index);
                tables.durable.clear(slot.index);
            }
            is_whole
        });
        let (slots, syncing) = (Mutex::new(slots), Mutex::default());
        Ok(Self { tables, slots, syncing, page_cache, was_sealed })
    }

    /// Records that a log without marks has had no records here, from this point on.
    pub(crate) fn seal(&self, disk: &dyn Disk) -> io::Result<()> {
        if let Some(slot) = self.slot(disk, SEAL)? {
            self.tables.seal.lock().index = Some(slot.index);
            self.tables.count_written(0);
            if slot.load().durable.is_none() {
                slot.store_durable(&seal_mark(0));
            }
        }
        Ok(())
    }

    /// Reads the written marks that were stored under a boot id, before the tables are opened. An
    /// unreadable file has none.
    pub(crate) fn read_written(
        root: &Path,
        (directory_id, boot_id): (Uuid, &str),
    ) -> HashMap<TopicIdPartition, LogMark> {
        read_table(&root.join(WRITTEN), seed(directory_id, boot_id)).unwrap_or_default()
    }

    /// As [`Self::read_written`], for the durable marks.
    pub(crate) fn read_durable(
        root: &Path,
        directory_id: Uuid,
    ) -> HashMap<TopicIdPartition, LogMark> {
        read_table(&root.join(DURABLE), seed(directory_id, "")).unwrap_or_default()
    }

    pub(crate) fn marks(&self, log: TopicIdPartition) -> StoredMarks {
        self.slots.lock().by_log.get(&log).map(|slot| slot.load()).unwrap_or_default()
    }

    /// Returns the slot of a log, which is created if necessary; `None` if the tables are full.
    pub(crate) fn slot(
        &self,
        disk: &dyn Disk,
        log: TopicIdPartition,
    ) -> io::Result<Option<Arc<MarkSlot>>> {
        if self.slots.lock().released.contains(&log) {
            self.sync(disk)?;
        }
        let mut slots = self.slots.lock();
        if let Some(slot) = slots.by_log.get(&log) {
            return Ok(Some(Arc::clone(slot)));
        }
        if self.tables.free.lock().is_empty() && slots.count < MAX_SLOTS {
            let count = (slots.count + 1).next_multiple_of(PAGE_SLOTS);
            self.tables.grow_to(disk, count)?;
            self.tables.free.lock().extend((slots.count..count).rev());
            slots.count = count;
        }
        let Some(index) = self.tables.free.lock().pop() else { return Ok(None) };
        let slot = MarkSlot::new(&self.tables, index, log);
        slots.by_log.insert(log, Arc::clone(&slot));
        Ok(Some(slot))
    }

    pub(crate) fn leader_acks(&self, log: TopicIdPartition) -> Option<LeaderAcks> {
        self.marks(LeaderAcks::key(log)).durable.map(LeaderAcks::from_mark)
    }

    /// Stores a log's use of `acks=1`. That survives a kill at once, and a power loss after the
    /// next [`Self::sync`].
    pub(crate) fn store_leader_acks(
        &self,
        disk: &dyn Disk,
        log: TopicIdPartition,
        acks: LeaderAcks,
    ) -> io::Result<()> {
        if let Some(slot) = self.slot(disk, LeaderAcks::key(log))? {
            slot.store_durable(&acks.as_mark());
        }
        Ok(())
    }

    pub(crate) fn clear_leader_acks(&self, log: TopicIdPartition) {
        let slot = self.slots.lock().by_log.get(&LeaderAcks::key(log)).cloned();
        if let Some(slot) = slot {
            slot.clear();
        }
    }

    /// Notes that the previous process has lost its unsynced writes, for the logs that were still
    /// in an epoch with `acks=1`.
    pub(crate) fn doubt_leader_acks(&self) {
        let slots = self.slots.lock();
        for (key, slot) in &slots.by_log {
            let Some(log) = LeaderAcks::log_of(*key) else { continue };
            let Some(LogMark { epoch, .. }) = slot.load().durable else { continue };
            let synced = slots.by_log.get(&log).and_then(|own| own.load().durable);
            if synced.is_none_or(|mark| mark.followed_epoch <= epoch) {
                slot.store_durable(&LeaderAcks { epoch, may_be_lost: true }.as_mark());
            }
        }
    }

    /// Forgets the marks of a log that is gone. No store of that log may be in progress.
    pub(crate) fn release(&self, log: TopicIdPartition) {
        let mut slots = self.slots.lock();
        for key in [log, LeaderAcks::key(log)] {
            if let Some(slot) = slots.by_log.remove(&key) {
                slot.clear();
                slot.is_released.store(true, Ordering::Release);
                slots.released.insert(log);
            }
        }
    }

    /// Makes the durable marks that were stored so far survive a power loss. Blocks.
    pub(crate) fn sync(&self, disk: &dyn Disk) -> io::Result<()> {
        let _alone = self.syncing.lock();
        let Tables { written, durable, is_durable_changed, .. } = &*self.tables;
        self.slots.lock().released.clear();
        written.remove_if_faulted(disk)?;
        if is_durable_changed.swap(false, Ordering::AcqRel) && !durable.remove_if_faulted(disk)? {
            durable.sync(disk)?;
        }
        Ok(())
    }
}

fn seed(directory_id: Uuid, boot_id: &str) -> u32 {
    crc32fast::hash(&[&[VERSION][..], &directory_id.0, boot_id.as_bytes()].concat())
}

fn seal_mark(written_count: i64) -> LogMark {
    let (end, none) = (Offset(written_count), LeaderEpoch::NONE);
    LogMark {
        segment: Offset::ZERO,
        position: 0,
        end,
        epoch: none,
        epoch_start: end,
        committed: Offset::ZERO,
        followed_epoch: none,
    }
}

impl Tables {
    /// Call it after a log's first written mark is stored, and before one is cleared.
    #[cold]
    fn count_written(&self, change: i64) {
        let mut seal = self.seal.lock();
        seal.written_count += change;
        if let Some(index) = seal.index {
            self.written.store(index, SEAL, &seal_mark(seal.written_count));
        }
    }

    fn grow_to(&self, disk: &dyn Disk, count: usize) -> io::Result<()> {
        self.written.grow_to(disk, count)?;
        self.durable.grow_to(disk, count)
    }
}

impl Slots {
    fn load(disk: &dyn Disk, tables: &Arc<Tables>) -> io::Result<Self> {
        let counts = [tables.written.slot_count()?, tables.durable.slot_count()?];
        let mut count = counts[0].max(counts[1]);
        if let Err(error) = tables.grow_to(disk, count) {
            if !is_full(&error) {
                return Err(error);
            }
            // The marks that only one table has room for could not be lowered any more.
            count = counts[0].min(counts[1]);
            (count..counts[0]).for_each(|index| tables.written.clear(index));
            (count..counts[1]).for_each(|index| tables.durable.clear(index));
        }
        let (mut by_log, mut repeated) = (HashMap::new(), Vec::new());
        for index in (0..count).rev() {
            let durable = tables.durable.load(index).map(|(log, _)| log);
            let Some(log) = tables.written.load(index).map(|(log, _)| log).or(durable) else {
                tables.free.lock().push(index);
                continue;
            };
            if durable.is_some_and(|other| other != log) {
                tables.durable.clear(index);
            }
            let slot = MarkSlot::new(tables, index, log);
            if log != SEAL && slot.load().written.is_some() {
                slot.count();
            }
            if let Some(other) = by_log.insert(log, slot) {
                repeated.push(other);
            }
        }
        // A power loss has undone a release, and nothing shows which slot is the newer one.
        for slot in repeated {
            by_log.get(&slot.log).inspect(|other| other.clear());
            slot.clear();
            slot.is_released.store(true, Ordering::Release);
        }
        Ok(Self { by_log, count, released: HashSet::new() })
    }
}

impl MarkSlot {
    fn new(tables: &Arc<Tables>, index: usize, log: TopicIdPartition) -> Arc<Self> {
        let (is_released, is_counted) = Default::default();
        Arc::new(Self { tables: Arc::clone(tables), index, log, is_released, is_counted })
    }

    #[inline]
    fn count(&self) {
        if !self.is_counted.load(Ordering::Relaxed) && !self.is_counted.swap(true, Ordering::AcqRel)
        {
            self.tables.count_written(1);
        }
    }

    pub(crate) fn load(&self) -> StoredMarks {
        let load = |table: &MarkTable| table.load(self.index).map(|(_, mark)| mark);
        StoredMarks { written: load(&self.tables.written), durable: load(&self.tables.durable) }
    }

    /// Reads the page of the written mark.
    pub(crate) fn touch_written(&self) {
        self.tables.written.touch(self.index);
    }

    #[inline]
    pub(crate) fn store_written(&self, mark: &LogMark) {
        if !self.is_released.load(Ordering::Acquire) {
            self.tables.written.store(self.index, self.log, mark);
            self.count();
        }
    }

    pub(crate) fn store_durable(&self, mark: &LogMark) {
        if !self.is_released.load(Ordering::Acquire) {
            self.tables.durable.store(self.index, self.log, mark);
            self.tables.is_durable_changed.store(true, Ordering::Release);
        }
    }

    /// Removes both marks.
    pub(crate) fn clear(&self) {
        if self.is_counted.swap(false, Ordering::AcqRel) {
            self.tables.count_written(-1);
        }
        self.tables.written.clear(self.index);
        self.tables.durable.clear(self.index);
        self.tables.is_durable_changed.store(true, Ordering::Release);
    }
}

impl Drop for MarkSlot {
    fn drop(&mut self) {
        if *self.is_released.get_mut() {
            self.tables.free.lock().push(self.index);
        }
    }
}
