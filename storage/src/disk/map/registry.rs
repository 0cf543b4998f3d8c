//! The address ranges of all mappings in this process, and which of them have faulted.
//!
//! The signal handler reads the table, so lookups take no lock and allocate nothing. The table
//! grows in chunks that are never freed; the slots of dropped mappings are reused.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use parking_lot::Mutex;

const CHUNK_SLOTS: usize = 256;

static FIRST_CHUNK: Chunk = Chunk::new();
static FREE_SLOTS: Mutex<FreeSlots> = Mutex::new(FreeSlots { slots: Vec::new(), last_chunk: None });
/// The number of live mappings that have faulted. Never an undercount.
static FAULTED_MAPPINGS: AtomicUsize = AtomicUsize::new(0);
/// The number of live mappings.
static MAPPINGS: AtomicUsize = AtomicUsize::new(0);
/// Faults since the process started.
static FAULTS: AtomicU64 = AtomicU64::new(0);

struct Chunk {
    slots: [Slot; CHUNK_SLOTS],
    /// The number of slots whose mappings have faulted. Never an undercount.
    faulted: AtomicUsize,
    next: OnceLock<Box<Chunk>>,
}

struct Slot {
    /// A sequence lock for `start` and `len`: odd while they change.
    version: AtomicUsize,
    start: AtomicUsize,
    len: AtomicUsize,
    /// The position of the first fault plus one, or 0.
    fault: AtomicUsize,
}

struct FreeSlots {
    slots: Vec<SlotRef>,
    last_chunk: Option<&'static Chunk>,
}

#[derive(Clone, Copy)]
struct SlotRef {
    chunk: &'static Chunk,
    slot: &'static Slot,
}

/// The entry of one mapping. It must be dropped before the mapping is.
pub(super) struct Registration(SlotRef);

/// The mapping that contains an address.
pub(super) struct FoundMapping {
    entry: SlotRef,
    pub(super) start: usize,
    pub(super) len: usize,
}

impl Chunk {
    const fn new() -> Self {
        Self {
            slots: [const { Slot::new() }; CHUNK_SLOTS],
            faulted: AtomicUsize::new(0),
            next: OnceLock::new(),
        }
    }

    fn all() -> impl Iterator<Item = &'static Self> {
        std::iter::successors(Some(&FIRST_CHUNK), |chunk| chunk.next.get().map(Box::as_ref))
    }

    fn find(&'static self, address: usize) -> Option<FoundMapping> {
        self.slots.iter().find_map(|slot| {
            let version = slot.version.load(SeqCst);
            let (start, len) = (slot.start.load(SeqCst), slot.len.load(SeqCst));
            // A changing slot cannot be the match, because the caller is using the mapping.
            let is_stable = version.is_multiple_of(2) && slot.version.load(SeqCst) == version;
            let entry = SlotRef { chunk: self, slot };
            (is_stable && address.wrapping_sub(start) < len).then_some(FoundMapping {
                entry,
                start,
                len,
            })
        })
    }
}

impl Slot {
    const fn new() -> Self {
        Self {
            version: AtomicUsize::new(0),
            start: AtomicUsize::new(0),
            len: AtomicUsize::new(0),
            fault: AtomicUsize::new(0),
        }
    }

    fn set_range(&self, start: usize, len: usize) {
        self.version.fetch_add(1, SeqCst);
        self.start.store(start, SeqCst);
        self.len.store(len, SeqCst);
        self.version.fetch_add(1, SeqCst);
    }
}

impl SlotRef {
    fn mark_faulted(self, position: usize) {
        // Increment the counts first, because a second faulting thread continues as soon as it sees
        // the mark.
        self.chunk.faulted.fetch_add(1, SeqCst);
        FAULTED_MAPPINGS.fetch_add(1, SeqCst);
        if self.slot.fault.compare_exchange(0, position + 1, SeqCst, SeqCst).is_err() {
            self.uncount();
        }
        FAULTS.fetch_add(1, SeqCst);
    }

    fn uncount(self) {
        self.chunk.faulted.fetch_sub(1, SeqCst);
        FAULTED_MAPPINGS.fetch_sub(1, SeqCst);
    }
}

impl FreeSlots {
    fn take(&mut self) -> SlotRef {
        loop {
            if let Some(entry) = self.slots.pop() {
                return entry;
            }
            let chunk: &'static Chunk = match self.last_chunk {
                None => &FIRST_CHUNK,
                Some(last) => last.next.get_or_init(|| Box::new(Chunk::new())),
            };
            self.last_chunk = Some(chunk);
            self.slots.extend(chunk.slots.iter().rev().map(|slot| SlotRef { chunk, slot }));
        }
    }
}

impl Registration {
    pub(super) fn new(start: usize, len: usize) -> Self {
        let entry = FREE_SLOTS.lock().take();
        entry.slot.set_range(start, len);
        MAPPINGS.fetch_add(1, SeqCst);
        Self(entry)
    }

    /// The position of the mapping's first fault.
    #[inline]
    pub(super) fn fault_position(&self) -> Option<usize> {
        // The count is in the CPU's cache, and the slot rarely is.
        has_faulted_mappings().then(|| self.0.slot.fault.load(SeqCst))?.checked_sub(1)
    }

    pub(super) fn mark_faulted(&self, position: usize) {
        self.0.mark_faulted(position);
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.slot.set_range(0, 0);
        if self.0.slot.fault.swap(0, SeqCst) != 0 {
            self.0.uncount();
        }
        FREE_SLOTS.lock().slots.push(self.0);
        MAPPINGS.fetch_sub(1, SeqCst);
    }
}

impl std::fmt::Debug for Registration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registration").field("fault_position", &self.fault_position()).finish()
    }
}

impl FoundMapping {
    /// Async-signal-safe.
    pub(super) fn mark_faulted(&self, position: usize) {
        self.entry.mark_faulted(position);
    }
}

/// The mapping that contains an address. Async-signal-safe.
pub(super) fn find(address: usize) -> Option<FoundMapping> {
    Chunk::all().find_map(|chunk| chunk.find(address))
}

pub(super) fn mapping_count() -> usize {
    MAPPINGS.load(SeqCst)
}

/// Whether any live mapping has faulted.
#[inline]
pub(super) fn has_faulted_mappings() -> bool {
    FAULTED_MAPPINGS.load(SeqCst) != 0
}

/// Returns whether an address is in a mapping that has faulted.
#[cold]
pub(super) fn is_faulted(address: usize) -> bool {
    let mut affected = Chunk::all().filter(|chunk| chunk.faulted.load(SeqCst) != 0);
    let found = affected.find_map(|chunk| chunk.find(address));
    found.is_some_and(|found| found.entry.slot.fault.load(SeqCst) != 0)
}

/// Returns the number of faults so far. It is incremented after a mapping is marked and before its
/// pages are replaced.
#[inline]
pub(super) fn fault_count() -> u64 {
    FAULTS.load(SeqCst)
}
