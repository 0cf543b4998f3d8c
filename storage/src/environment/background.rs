//! Makes background work yield to the appends of a data directory.
//!
//! A job works in small steps, waits for its own writes, and after each step pauses for as long as
//! the step took. So an append waits for one step at most, on the CPU or on the disk, and no sync
//! meets a backlog. A slow disk lengthens the pauses, but a job always keeps half of the time.
//!
//! Priorities cannot do this. Most disk schedulers ignore them, and a thread of low CPU priority
//! would be preempted while it holds the locks of the allocator or the address space.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use crate::disk::{is_unsupported, map};
use crate::space::{SpaceMonitor, SpaceState};

/// A shorter step is joined with the next, because a pause costs a wake-up.
const MIN_STEP: Duration = Duration::from_micros(100);
/// The bytes that a job may leave to the kernel's write-back.
const MAX_DIRTY_BYTES: usize = 1 << 20;

/// Whether a directory takes appends. Its sync thread samples that, so an append pays nothing.
#[derive(Debug)]
pub(crate) struct AppendActivity {
    space: Arc<SpaceMonitor>,
    log_ends: AtomicI64,
    has_appends: AtomicBool,
}

impl AppendActivity {
    pub(crate) fn new(space: Arc<SpaceMonitor>) -> Arc<Self> {
        Arc::new(Self { space, log_ends: AtomicI64::new(0), has_appends: AtomicBool::new(false) })
    }

    /// Takes a sample. `log_ends` is the sum of the end offsets of the active logs.
    pub(crate) fn sample(&self, log_ends: i64) {
        let has_grown = self.log_ends.swap(log_ends, Ordering::Relaxed) != log_ends;
        self.has_appends.store(has_grown, Ordering::Relaxed);
    }

    pub(crate) fn pacer(self: &Arc<Self>) -> BackgroundPacer {
        let activity = Arc::clone(self);
        BackgroundPacer { activity, step_began_at: Instant::now(), dirty_bytes: 0 }
    }
}

/// Paces one background job of a data directory. Its first step begins when it is created.
#[derive(Debug)]
pub struct BackgroundPacer {
    activity: Arc<AppendActivity>,
    pub(crate) step_began_at: Instant,
    dirty_bytes: usize,
}

impl BackgroundPacer {
    /// The size of a step that only copies or checksums memory.
    pub const STEP_BYTES: usize = 256 << 10;
    /// The longest pause. A longer step has probably met a pause of the disk.
    pub const MAX_PAUSE: Duration = Duration::from_millis(100);

    /// Whether the directory took appends in about the last second, and has enough free space.
    /// Otherwise jobs run at full speed, since most of them free space.
    pub fn is_yielding(&self) -> bool {
        self.activity.has_appends.load(Ordering::Relaxed)
            && self.activity.space.current().state == SpaceState::Fine
    }

    /// Ends a step, and returns how long the caller should pause before the next.
    pub fn end_step(&mut self) -> Duration {
        let now = Instant::now();
        let step = now.saturating_duration_since(self.step_began_at);
        if step < MIN_STEP {
            return Duration::ZERO;
        }
        let pause = if self.is_yielding() { step.min(Self::MAX_PAUSE) } else { Duration::ZERO };
        self.step_began_at = now + pause;
        pause
    }

    /// Ends a step and pauses. Blocks, so the caller must hold no lock that an append needs.
    pub fn pause(&mut self) {
        self.pause_at_least(Duration::ZERO);
    }

    /// As [`Self::pause`], for a job whose own rate limit requires a `delay`.
    pub fn pause_at_least(&mut self, delay: Duration) {
        let pause = self.end_step().max(delay);
        if !pause.is_zero() {
            std::thread::sleep(pause);
            self.step_began_at = Instant::now();
        }
    }

    /// Counts `bytes` that the job has written to a file, and after each mebibyte waits until the
    /// disk has taken them. That does not make them durable.
    ///
    /// # Errors
    /// If a write has failed. Treat it as a failed sync: a later sync will not report it again.
    pub fn write_back(&mut self, file: &File, bytes: usize) -> io::Result<()> {
        self.dirty_bytes = self.dirty_bytes.saturating_add(bytes);
        if self.dirty_bytes < MAX_DIRTY_BYTES || !self.is_yielding() {
            return Ok(());
        }
        self.dirty_bytes = 0;
        match map::write_back(file) {
            Err(error) if is_unsupported(&error) => Ok(()),
            written => written,
        }
    }
}
