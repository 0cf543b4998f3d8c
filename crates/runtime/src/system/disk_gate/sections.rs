//! The record of the sections that are running. Entering one on a worker takes one atomic
//! operation, and no clock.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};

/// A directory is crowded when this many threads other than workers are in its sections.
pub(super) const MAX_THREADS: usize = 32;
/// The most blocking jobs that run for one directory.
pub(super) const MAX_JOBS: usize = 32;

const DIRECTORY_MASK: u64 = u32::MAX as u64;

thread_local! {
    /// The slot that this thread tries first, so that its cache line stays on one core.
    static LAST_SLOT: Cell<usize> = const { Cell::new(0) };
}

/// The sections of all directories of a node.
#[derive(Debug)]
pub(super) struct NodeSections {
    pub(super) directories: Box<[DirectorySections]>,
    pub(super) workers: OnceLock<WorkerSlots>,
    /// The monitor's thread, unless it failed to start.
    pub(super) monitor: OnceLock<Option<Thread>>,
    pub(super) is_sampled: AtomicBool,
}

/// One slot for each worker that may be in a section.
#[derive(Debug)]
pub(super) struct WorkerSlots {
    pub(super) runtime: Handle,
    pub(super) slots: Box<[WorkerSlot]>,
    /// How many of the slots one directory may use.
    share: usize,
}

/// The upper half counts the slot's sections. The lower half is 0 while it is free, and otherwise
/// the directory's index plus 1.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct WorkerSlot(AtomicU64);

#[derive(Debug)]
pub(super) struct DirectorySections {
    /// The age of the oldest section, in intervals of the monitor.
    pub(super) stalled_samples: AtomicU32,
    pub(super) changed: Notify,
    /// How many requests have run since they were last notified.
    pub(super) woken: AtomicU32,
    pub(super) jobs: Arc<Semaphore>,
    is_crowded: AtomicBool,
    on_threads: Mutex<ThreadSections>,
}

/// The sections that hold no worker.
#[derive(Debug, Default)]
struct ThreadSections {
    /// Each one's number and how often it was sampled, oldest first.
    running: Vec<(u64, u32)>,
    started: u64,
}

impl NodeSections {
    pub(super) fn new(directory_count: usize) -> Self {
        let directory = |_| DirectorySections {
            stalled_samples: AtomicU32::new(0),
            changed: Notify::new(),
            woken: AtomicU32::new(0),
            jobs: Arc::new(Semaphore::new(MAX_JOBS)),
            is_crowded: AtomicBool::new(false),
            on_threads: Mutex::default(),
        };
        Self {
            directories: (0..directory_count).map(directory).collect(),
            workers: OnceLock::new(),
            monitor: OnceLock::new(),
            is_sampled: AtomicBool::new(false),
        }
    }

    /// Takes a slot for the calling task's worker, if one of the directory's is free.
    #[inline]
    pub(super) fn enter_on_worker(&self, directory: usize) -> Option<WorkerSection<'_>> {
        let WorkerSlots { slots, share, .. } = self.workers.get_or_init(WorkerSlots::new);
        // Neighboring directories use opposite ends, so that each has slots that the other lacks.
        let first = directory % 2 * (slots.len() - share);
        let own = &slots[first..first + share];
        let take = |index: usize| own.get(index)?.take(directory).inspect(|_| LAST_SLOT.set(index));
        take(LAST_SLOT.get()).or_else(|| (0..*share).find_map(take))
    }
}

impl Drop for NodeSections {
    fn drop(&mut self) {
        if let Some(Some(monitor)) = self.monitor.get() {
            monitor.unpark();
        }
    }
}

impl WorkerSlots {
    fn new() -> Self {
        let runtime = Handle::current();
        let workers = runtime.metrics().num_workers();
        let slots = (1..workers).map(|_| WorkerSlot::default()).collect();
        Self { runtime, slots, share: workers * 2 / 3 }
    }
}

impl WorkerSlot {
    fn take(&self, directory: usize) -> Option<WorkerSection<'_>> {
        let free = self.0.load(Ordering::Relaxed) & !DIRECTORY_MASK;
        let taken = free | (directory as u64 + 1);
        // Sequentially consistent, so that the monitor cannot go to sleep without seeing it.
        self.0.compare_exchange(free, taken, Ordering::SeqCst, Ordering::Relaxed).ok()?;
        Some(WorkerSection { slot: self, next: free.wrapping_add(DIRECTORY_MASK + 1) })
    }

    /// Returns a value that changes with each section, and the directory of the running one.
    pub(super) fn sample(&self) -> (u64, Option<usize>) {
        let word = self.0.load(Ordering::SeqCst);
        (word, ((word & DIRECTORY_MASK) as usize).checked_sub(1))
    }
}

pub(super) struct WorkerSection<'a> {
    slot: &'a WorkerSlot,
    next: u64,
}

impl Drop for WorkerSection<'_> {
    #[inline]
    fn drop(&mut self) {
        self.slot.0.store(self.next, Ordering::Release);
    }
}

impl DirectorySections {
    pub(super) fn enter_on_thread(&self) -> ThreadSection<'_> {
        let mut sections = self.on_threads.lock();
        sections.started += 1;
        let number = sections.started;
        sections.running.push((number, 0));
        if sections.running.len() == MAX_THREADS {
            self.is_crowded.store(true, Ordering::SeqCst);
        }
        ThreadSection { directory: self, number }
    }

    pub(super) fn wake_requests(&self) {
        self.woken.store(0, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    #[inline]
    pub(super) fn is_crowded(&self) -> bool {
        self.is_crowded.load(Ordering::SeqCst)
    }

    /// Returns how many sections without a worker have started, and how often the oldest that is
    /// running was sampled before.
    pub(super) fn sample(&self) -> (u64, Option<u32>) {
        let mut sections = self.on_threads.lock();
        let age = sections.running.first().map(|(_, samples)| *samples);
        sections.running.iter_mut().for_each(|(_, samples)| *samples = samples.saturating_add(1));
        (sections.started, age)
    }
}

pub(super) struct ThreadSection<'a> {
    directory: &'a DirectorySections,
    number: u64,
}

impl Drop for ThreadSection<'_> {
    fn drop(&mut self) {
        let DirectorySections { on_threads, is_crowded, .. } = self.directory;
        let mut sections = on_threads.lock();
        sections.running.retain(|(number, _)| *number != self.number);
        // At half the limit, so that the waiting requests are not all woken for each free place.
        if sections.running.len() == MAX_THREADS / 2 && is_crowded.swap(false, Ordering::SeqCst) {
            drop(sections);
            self.directory.wake_requests();
        }
    }
}
