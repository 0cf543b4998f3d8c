//! Tracks each thread's current work that others may have to wait for: the partition lock that it
//! holds, and its disk operation.
//!
//! A thread writes one word when it starts and one when it finishes, without a clock or a lock. To
//! detect a stall, sample twice: an identical word means no progress in between.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::platform;

macro_rules! works {
    ($($(#[$doc:meta])* $name:ident $words:literal,)*) => {
        /// A thread's current activity.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Work { $($(#[$doc])* $name,)* }

        impl Work {
            const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns a description, such as `append`.
            pub fn words(self) -> &'static str {
                match self { $(Self::$name => $words,)* }
            }
        }
    };
}

works! {
    /// Waits for a lock that another thread holds.
    Wait "wait for it",
    Append "append",
    /// Checks whether a producer may write in its transaction.
    CheckTransaction "check a transaction",
    /// Determines what is committed, and notifies the waiting requests.
    Acknowledge "acknowledge",
    /// Records a follower's position.
    ServeFollower "serve a follower",
    /// Appends records from the leader.
    Follow "follow its leader",
    /// Starts or stops leading or following.
    ChangeRole "change its role",
    Delete "delete records",
    /// Switches to the log in another directory.
    Move "move it to another directory",
    /// Reads the partition's state.
    Describe "describe it",
    Open "open",
    Write "write to",
    Allocate "reserve space for",
    /// Truncates or extends a file.
    Resize "resize",
    /// Syncs a file to stable storage.
    Sync "sync",
    /// Changes, lists or measures a directory.
    ChangeDirectory "change the directory of",
}

/// The two kinds of work that a thread may do at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkKind {
    /// It holds the lock of a partition, or waits for it.
    Lock,
    /// It performs a disk operation.
    Disk,
}

/// One piece of a thread's work. Two equal samples mean that nothing has changed in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadWork {
    pub thread: u32,
    /// Whether it is about a lock or the disk.
    pub kind: WorkKind,
    /// What the thread does.
    pub work: Work,
    /// The number of the lock, or the descriptor of the file.
    pub subject: u32,
    /// How many such pieces of work the thread has started, modulo 2²⁴.
    count: u32,
}

/// A thread's status words. From the top: 24 bits count, 8 bits activity, 32 bits subject.
#[derive(Debug)]
#[repr(align(64))]
struct ThreadWords {
    thread: u32,
    lock: AtomicU64,
    disk: AtomicU64,
}

const COUNT_SHIFT: u32 = 40;
const WORK_SHIFT: u32 = 32;

/// The threads that have ever done such work and have not ended.
static THREADS: Mutex<Vec<Weak<ThreadWords>>> = Mutex::new(Vec::new());

thread_local! {
    static OWN: Arc<ThreadWords> = register();
}

fn register() -> Arc<ThreadWords> {
    let words = Arc::new(ThreadWords {
        thread: platform::thread_id().unwrap_or(0),
        lock: AtomicU64::new(0),
        disk: AtomicU64::new(0),
    });
    let mut threads = THREADS.lock();
    threads.retain(|thread| thread.strong_count() > 0);
    threads.push(Arc::downgrade(&words));
    words
}

/// Returns this thread's kernel id, or 0 if it is unavailable.
pub fn current_thread() -> u32 {
    OWN.try_with(|own| own.thread).unwrap_or(0)
}

impl ThreadWords {
    #[inline]
    fn word(&self, kind: WorkKind) -> &AtomicU64 {
        match kind {
            WorkKind::Lock => &self.lock,
            WorkKind::Disk => &self.disk,
        }
    }
}

/// Records that this thread starts a piece of work.
#[inline]
pub fn begin(kind: WorkKind, work: Work, subject: u32) {
    // The word is unavailable only while the thread exits.
    let _ = OWN.try_with(|own| {
        let word = own.word(kind);
        // No other thread writes it.
        let count = (word.load(Ordering::Relaxed) >> COUNT_SHIFT) + 1;
        let work = (work as u64 + 1) << WORK_SHIFT;
        word.store(count << COUNT_SHIFT | work | u64::from(subject), Ordering::Relaxed);
    });
}

/// Records that this thread has finished its work.
#[inline]
pub fn end(kind: WorkKind) {
    let _ = OWN.try_with(|own| {
        let word = own.word(kind);
        let count = word.load(Ordering::Relaxed) >> COUNT_SHIFT;
        word.store(count << COUNT_SHIFT, Ordering::Relaxed);
    });
}

/// Samples the current work of all threads.
pub fn now() -> Vec<ThreadWork> {
    let threads = THREADS.lock();
    let mut found = Vec::new();
    for thread in threads.iter().filter_map(Weak::upgrade) {
        for kind in [WorkKind::Lock, WorkKind::Disk] {
            let word = thread.word(kind).load(Ordering::Relaxed);
            let number = usize::from((word >> WORK_SHIFT) as u8);
            let work = number.checked_sub(1).and_then(|number| Work::ALL.get(number));
            found.extend(work.map(|work| ThreadWork {
                thread: thread.thread,
                kind,
                work: *work,
                subject: word as u32,
                count: (word >> COUNT_SHIFT) as u32,
            }));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> Vec<ThreadWork> {
        now().into_iter().filter(|work| work.thread == current_thread()).collect()
    }

    /// A busy lock is distinguishable from a stalled one.
    #[test]
    fn only_the_same_work_is_equal() {
        begin(WorkKind::Lock, Work::Append, 7);
        begin(WorkKind::Disk, Work::Sync, 9);
        let first = own();
        let seen: Vec<_> = first.iter().map(|it| (it.work, it.subject)).collect();
        assert_eq!(seen, [(Work::Append, 7), (Work::Sync, 9)]);
        assert_eq!(own(), first);
        end(WorkKind::Disk);
        end(WorkKind::Lock);
        assert_eq!(own(), []);
        begin(WorkKind::Lock, Work::Append, 7);
        assert_ne!(own().first(), first.first());
        end(WorkKind::Lock);
    }
}
