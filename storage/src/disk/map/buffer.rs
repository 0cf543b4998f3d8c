//! The mapped slots of the write buffer, each of which can stand in for a window of a segment.
//!
//! A slot is attached by mapping its pages over the window, and detached by mapping the segment's
//! file there again. Both replace the pages atomically, and the file is written first, so readers
//! of the [`SegmentMap`] see the same bytes throughout. Ownership keeps a slot from being reused
//! while it is visible: a [`FreeSlot`] becomes a [`SlotWriter`] and a [`SlotReader`], and only
//! detaching both returns it. Adjacent slots are attached and detached with one call each.
//!
//! Each slot has an entry in a table file: an atomic word with the slot's length and checksum, or
//! [`FREE_WORD`], and then a description. The word is stored after the bytes that it covers.
//!
//! A store faults if a copy shares the file's blocks and the disk is full. The buffer's file and
//! the windows of the segments still have all appended bytes then, but the buffer's own mappings do
//! not, and the table's file may keep entries that have been cleared.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use memmap2::{Advice, MmapOptions, MmapRaw, UncheckedAdvice};

use super::registry::Registration;
use super::views::PAGE_BYTES;
use super::{MapError, SegmentMap, platform, sigbus, system_page_bytes};

/// The size of a slot's entry in the table.
pub(crate) const ENTRY_BYTES: usize = 512;
/// The size of the word with which an entry begins.
pub(crate) const WORD_BYTES: usize = 8;
/// The word of a slot without unwritten bytes. It is not zero, so that a zeroed entry is noticed.
pub(crate) const FREE_WORD: u64 = u32::MAX as u64;

#[derive(Debug)]
struct Mapping {
    /// Declared before `raw`: the addresses must be unregistered before they can be reused.
    registration: Registration,
    raw: MmapRaw,
}

impl Mapping {
    fn new(file: &File, range: Range<usize>) -> io::Result<Self> {
        let raw = MmapOptions::new().offset(range.start as u64).len(range.len()).map_raw(file)?;
        Ok(Self { registration: Registration::new(raw.as_ptr().addr(), raw.len()), raw })
    }
}

#[derive(Debug)]
struct BufferMap {
    file: Arc<File>,
    slots: Mapping,
    table: Mapping,
    slot_bytes: usize,
    filled: Vec<AtomicUsize>,
    /// A second mapping of each slot's last page. See [`Slot::wait_until_writable`].
    last_pages: Vec<OnceLock<Mapping>>,
}

impl BufferMap {
    fn is_intact(&self) -> bool {
        std::sync::atomic::fence(Ordering::AcqRel);
        [&self.slots, &self.table].iter().all(|it| it.registration.fault_position().is_none())
    }
}

/// The mappings of a buffer.
#[derive(Debug)]
pub(crate) struct MappedBuffer(Arc<BufferMap>);

impl MappedBuffer {
    /// Whether every store so far has reached the files.
    pub(crate) fn is_intact(&self) -> bool {
        self.0.is_intact()
    }

    /// Marks the first `count` slots as recently used, and loads those that the kernel has evicted.
    /// An append would otherwise wait for the disk to read their old bytes. Blocks; best effort.
    pub(crate) fn keep_in_memory(&self, count: usize) {
        let BufferMap { slots, slot_bytes, filled, .. } = &*self.0;
        for index in 0..count.min(filled.len()) {
            let _ = platform::populate(&slots.raw, index * slot_bytes, *slot_bytes);
        }
    }
}

/// A slot that no segment map shows.
#[derive(Debug)]
pub(crate) struct FreeSlot(Slot);

#[derive(Debug)]
struct Slot {
    map: Arc<BufferMap>,
    index: usize,
}

/// The only writer of an attached slot.
#[derive(Debug)]
pub(crate) struct SlotWriter {
    slot: Slot,
    checksum: u32,
}

/// The bytes of an attached slot, and the window that shows them.
#[derive(Debug)]
pub(crate) struct SlotReader {
    slot: Slot,
    segment: Weak<SegmentMap>,
    position: usize,
    /// The windows of all slots that were attached with it.
    mapped: Range<usize>,
}

/// Maps `count` slots of `slot_bytes` each, and their table. A slot needs blocks in `file` before
/// it is used; the table must have its blocks already.
pub(crate) fn map_slots(
    file: &Arc<File>,
    table: &File,
    slot_bytes: usize,
    count: usize,
) -> io::Result<(MappedBuffer, Vec<FreeSlot>)> {
    // With larger pages, one folio of the page cache could span two windows.
    if system_page_bytes() != PAGE_BYTES || !slot_bytes.is_multiple_of(PAGE_BYTES) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    sigbus::install();
    let map = Arc::new(BufferMap {
        file: Arc::clone(file),
        slots: Mapping::new(file, 0..slot_bytes * count)?,
        table: Mapping::new(table, 0..ENTRY_BYTES * count)?,
        slot_bytes,
        last_pages: (0..count).map(|_| OnceLock::new()).collect(),
        filled: (0..count).map(|_| AtomicUsize::new(0)).collect(),
    });
    // Huge pages make attaching and direct writes cheaper, where the kernel has them.
    let _ = platform::use_huge_pages(&map.slots.raw);
    let _ = map.slots.raw.advise(Advice::Random);
    let slots = (0..count).map(|index| FreeSlot(Slot { map: Arc::clone(&map), index })).collect();
    Ok((MappedBuffer(map), slots))
}

/// Splits an entry's word into the slot's length and checksum.
pub(crate) fn decode_word(word: [u8; WORD_BYTES]) -> (usize, u32) {
    let word = u64::from_le_bytes(word);
    ((word >> 32) as usize, word as u32)
}

impl Slot {
    fn start(&self) -> usize {
        self.index * self.map.slot_bytes
    }

    /// Whether `slots` are the `count` slots from this one on.
    fn begins<'a>(&self, slots: impl Iterator<Item = &'a Self>, count: usize) -> bool {
        let indexes = slots.map(|it| Arc::ptr_eq(&it.map, &self.map).then_some(it.index));
        indexes.eq((self.index..self.index + count).map(Some))
    }

    fn filled(&self) -> &AtomicUsize {
        self.map.filled.get(self.index).expect("every slot has a length")
    }

    fn last_page(&self) -> &OnceLock<Mapping> {
        self.map.last_pages.get(self.index).expect("every slot has a last page")
    }

    fn entry(&self) -> *mut u8 {
        self.map.table.raw.as_mut_ptr().wrapping_add(self.index * ENTRY_BYTES)
    }

    fn word(&self) -> &AtomicU64 {
        // SAFETY: the entry is aligned and inside the table's mapping, and its word is only ever
        // accessed atomically.
        unsafe { AtomicU64::from_ptr(self.entry().cast()) }
    }

    fn store_word(&self, word: u64) {
        self.word().store(word.to_le(), Ordering::Release);
    }

    /// Takes the fault that follows a write-back on a small page. On the slot's huge page, a fault
    /// during the write-back is retried with the address-space lock, and would keep that while the
    /// file system is frozen.
    ///
    /// # Safety
    /// The slot must be free, or have room. Only its writer may call this.
    #[inline]
    unsafe fn wait_until_writable(&self) {
        let Some(page) = self.last_page().get() else { return };
        // SAFETY: the byte is inside the mapping, and nothing refers to it while it is unused.
        unsafe {
            let last = page.raw.as_mut_ptr().add(PAGE_BYTES - 1);
            last.write_volatile(last.read_volatile());
        }
    }

    fn ensure_intact(&self) -> Result<(), MapError> {
        if self.map.is_intact() { Ok(()) } else { Err(MapError::Faulted) }
    }
}

impl FreeSlot {
    /// The slot's bytes in the buffer's file.
    pub(crate) fn range(&self) -> Range<usize> {
        self.0.start()..self.0.start() + self.0.map.slot_bytes
    }

    /// Whether the slot's entry is free, as it must be.
    pub(crate) fn has_free_entry(&self) -> bool {
        u64::from_le(self.0.word().load(Ordering::Acquire)) == FREE_WORD
    }

    /// Brings the slot's pages into memory, and makes them writable. Blocks; best effort.
    pub(crate) fn populate(&mut self) {
        let (raw, range) = (&self.0.map.slots.raw, self.range());
        if platform::populate(raw, range.start, range.len()).is_ok() {
            // A store would split a huge page that is mapped for reading.
            let unmap = UncheckedAdvice::DontNeed;
            // SAFETY: the mapping is shared, so the next access finds the same bytes.
            let _ = unsafe { raw.unchecked_advise_range(unmap, range.start, range.len()) };
        }
        if let Ok(page) = Mapping::new(&self.0.map.file, range.end - PAGE_BYTES..range.end) {
            let _ = page.raw.advise(Advice::Random);
            self.0.last_page().get_or_init(|| page);
        }
        self.make_writable();
    }

    /// Takes the faults that follow a write-back of the slot or its entry. Blocks.
    pub(crate) fn make_writable(&mut self) {
        // After a fault, the table's file may still describe the slot's bytes.
        if !self.0.map.is_intact() {
            return;
        }
        self.0.store_word(FREE_WORD);
        // SAFETY: the slot is free.
        unsafe { self.0.wait_until_writable() };
        for position in self.range().step_by(PAGE_BYTES) {
            // SAFETY: the byte is inside the slot, to which nothing else refers while it is free.
            unsafe { self.0.map.slots.raw.as_mut_ptr().add(position).write_volatile(0) };
        }
    }
}

impl SlotWriter {
    /// The address of the slot's first byte.
    pub(crate) fn address(&self) -> usize {
        self.slot.map.slots.raw.as_ptr().addr() + self.slot.start()
    }

    /// The number of bytes that still fit.
    pub(crate) fn room(&self) -> usize {
        self.slot.map.slot_bytes - self.slot.filled().load(Ordering::Relaxed)
    }

    /// Appends `parts`, which survive the process from then on.
    pub(crate) fn append(&mut self, parts: [&[u8]; 2]) -> Result<(), MapError> {
        if parts[0].len() + parts[1].len() > self.room() {
            return Err(MapError::CapacityExceeded);
        }
        if self.room() > 0 {
            // SAFETY: this is the slot's writer, and it has room.
            unsafe { self.slot.wait_until_writable() };
        }
        let mut filled = self.slot.filled().load(Ordering::Relaxed);
        let mut hasher = crc32fast::Hasher::new_with_initial(self.checksum);
        for part in parts {
            hasher.update(part);
            // SAFETY: the range is inside the slot and beyond `filled`, so neither the slot's
            // reader nor the segment's map has given out a reference to it.
            unsafe {
                let target = self.slot.map.slots.raw.as_mut_ptr().add(self.slot.start() + filled);
                std::ptr::copy_nonoverlapping(part.as_ptr(), target, part.len());
            }
            filled += part.len();
        }
        // After a fault the file lacks these bytes, and its entry must still match the earlier
        // ones.
        self.slot.ensure_intact()?;
        self.checksum = hasher.finalize();
        self.slot.store_word((filled as u64) << 32 | u64::from(self.checksum));
        self.slot.ensure_intact()?;
        self.slot.filled().store(filled, Ordering::Release);
        Ok(())
    }
}

impl SlotReader {
    /// The bytes that were appended so far. They are page-aligned.
    pub(crate) fn bytes(&self) -> &[u8] {
        let filled = self.slot.filled().load(Ordering::Acquire);
        let start = self.slot.map.slots.raw.as_ptr().wrapping_add(self.slot.start());
        // SAFETY: bytes below `filled` are inside the slot and do not change until it is detached,
        // which consumes `self`.
        unsafe { std::slice::from_raw_parts(start, filled) }
    }

    /// Whether everything that was read from [`bytes`](Self::bytes) so far was its content.
    pub(crate) fn is_intact(&self) -> bool {
        self.slot.map.is_intact()
    }

    /// Reads appended bytes from the buffer's file, which no fault affects.
    pub(crate) fn read(&self, from: usize, target: &mut [u8]) -> io::Result<()> {
        self.slot.map.file.read_exact_at(target, (self.slot.start() + from) as u64).map_err(|it| {
            io::Error::other(format!("the write buffer cannot be read or was truncated: {it}"))
        })
    }

    /// Removes the slot's entry, once the segment's file has all its bytes and no more follow.
    pub(crate) fn clear_entry(&self) {
        self.slot.store_word(FREE_WORD);
    }

    /// The length in the slot's entry, or `None` if the entry is free.
    pub(crate) fn entry_bytes(&self) -> Option<usize> {
        let word = self.slot.word().load(Ordering::Acquire);
        (u64::from_le(word) != FREE_WORD).then(|| decode_word(word.to_ne_bytes()).0)
    }

    /// The position of the slot's window in the segment.
    pub(crate) fn position(&self) -> usize {
        self.position
    }

    /// The slot's position in the buffer's file.
    pub(crate) fn start(&self) -> usize {
        self.slot.start()
    }

    /// Marks the segment's map as faulted, because its file cannot get the slot's bytes.
    pub(crate) fn mark_lost(&self) {
        if let Some(segment) = self.segment.upgrade() {
            segment.registration.mark_faulted(self.position);
        }
    }
}

/// Both halves of the slots that were attached together.
type Halves = (Vec<SlotWriter>, Vec<SlotReader>);

/// Shows adjacent slots in place of the windows of `segment` from `position` on, and stores their
/// `descriptions` in their entries. Returns the slots if the windows are not wholly unpublished and
/// inside the map, or cannot be mapped.
pub(crate) fn attach(
    slots: Vec<FreeSlot>,
    segment: &Arc<SegmentMap>,
    position: usize,
    descriptions: &[Vec<u8>],
) -> Result<Halves, Vec<FreeSlot>> {
    let Some(FreeSlot(first)) = slots.first() else { return Err(slots) };
    assert!(first.begins(slots.iter().map(|it| &it.0), descriptions.len()), "slots are apart");
    let slot_bytes = first.map.slot_bytes;
    let mapped = position..position + slots.len() * slot_bytes;
    if position < segment.published()
        || descriptions.iter().any(|it| it.len() > ENTRY_BYTES - WORD_BYTES)
        || remap(segment, &mapped, &first.map.file, first.start(), libc::PROT_READ).is_err()
    {
        return Err(slots);
    }
    segment.residency.attach(&mapped);
    let (mut writers, mut readers) = Halves::default();
    for (FreeSlot(slot), description) in slots.into_iter().zip(descriptions) {
        slot.filled().store(0, Ordering::Release);
        // SAFETY: the description fits into the entry, which belongs to this slot alone.
        unsafe {
            let target = slot.entry().add(WORD_BYTES);
            std::ptr::copy_nonoverlapping(description.as_ptr(), target, description.len());
        }
        readers.push(SlotReader {
            slot: Slot { map: Arc::clone(&slot.map), index: slot.index },
            segment: Arc::downgrade(segment),
            position: position + writers.len() * slot_bytes,
            mapped: mapped.clone(),
        });
        writers.push(SlotWriter { slot, checksum: crc32fast::hash(description) });
    }
    Ok((writers, readers))
}

/// Shows the segment's `file` in the windows again, and frees the slots. `uncached_end` is the end
/// of the last window that has bypassed the page cache. Returns the halves if the file cannot be
/// mapped.
pub(crate) fn detach(
    (writers, readers): Halves,
    file: &File,
    uncached_end: Option<usize>,
) -> Result<Vec<FreeSlot>, Halves> {
    let SlotReader { slot, segment, position, mapped } = readers.first().expect("none is empty");
    let count = mapped.len() / slot.map.slot_bytes;
    assert!(
        *position == mapped.start
            && slot.begins(readers.iter().map(|it| &it.slot), count)
            && slot.begins(writers.iter().map(|it| &it.slot), count),
        "the slots were not attached together"
    );
    if let Some(segment) = segment.upgrade() {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        if remap(&segment, mapped, file, mapped.start, protection).is_err() {
            return Err((writers, readers));
        }
        segment.residency.detach(uncached_end);
    }
    readers.iter().for_each(SlotReader::clear_entry);
    Ok(readers.into_iter().map(|reader| FreeSlot(reader.slot)).collect())
}

/// Replaces the pages of a window by those of `file` from `offset` on.
fn remap(
    segment: &SegmentMap,
    window: &Range<usize>,
    file: &File,
    offset: usize,
    protection: libc::c_int,
) -> io::Result<()> {
    let offset = libc::off_t::try_from(offset).map_err(io::Error::other)?;
    if window.end > segment.raw.len() || !window.start.is_multiple_of(PAGE_BYTES) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let address = segment.raw.as_mut_ptr().wrapping_add(window.start).cast();
    let flags = libc::MAP_SHARED | libc::MAP_FIXED;
    // SAFETY: the window is page-aligned and inside the segment's mapping, whose owner unmaps the
    // whole range. Its published bytes are the same before and after (module docs).
    let mapped =
        unsafe { libc::mmap(address, window.len(), protection, flags, file.as_raw_fd(), offset) };
    if mapped == libc::MAP_FAILED { Err(io::Error::last_os_error()) } else { Ok(()) }
}
