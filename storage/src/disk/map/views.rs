//! Checks for code that holds a view of a log ([`ReadSlice::records`](crate::ReadSlice::records)).
//!
//! The file that backs a view can fail or be truncated at any time, and the view then reads as
//! zeros. So code that parses or copies a view calls [`is_intact`] afterwards, and code that passes
//! one to the kernel uses [`send_views`].

use std::io::{self, IoSlice};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicUsize, fence};

use rustix::io::Errno;

use super::registry;

/// The smallest page size of any platform.
pub(crate) const PAGE_BYTES: usize = 4096;

/// Calls of [`send_views`] in progress. Threads are spread over the counters.
static SENDS: [SendCount; 64] = [const { SendCount(AtomicUsize::new(0)) }; 64];
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static OWN_SENDS: &'static AtomicUsize = {
        let index = NEXT_THREAD.fetch_add(1, Relaxed) % SENDS.len();
        &SENDS.get(index).unwrap_or(&SENDS[0]).0
    };
}

/// On a cache line of its own.
#[repr(align(64))]
struct SendCount(AtomicUsize);

struct SendInProgress(&'static AtomicUsize);

impl Drop for SendInProgress {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Release);
    }
}

/// Drops a map, on a thread of its choice.
type ReleaseMap = fn(Box<dyn Send>);

pub(super) static RELEASE: OnceLock<ReleaseMap> = OnceLock::new();

/// Passes each map whose last owner is a view to `release`. Dropping it can wait for the disk,
/// because it frees the blocks of a deleted file. Only the first call in a process has an effect.
pub fn release_maps_with(release: ReleaseMap) {
    RELEASE.get_or_init(|| release);
}

/// Whether everything read from `bytes` so far was the file's content. Call it after reading and
/// before acting on the result. True for memory that is not a view of a log.
///
/// One atomic load unless a mapping in this process has faulted.
#[inline]
pub fn is_intact(bytes: &[u8]) -> bool {
    fence(Acquire);
    !registry::has_faulted_mappings()
        || bytes.is_empty()
        || !registry::is_faulted(bytes.as_ptr().addr())
}

/// [`is_intact`] for several slices.
///
/// # Errors
/// If one of them is not intact.
#[inline]
pub fn ensure_intact(slices: &[IoSlice<'_>]) -> io::Result<()> {
    fence(Acquire);
    if !registry::has_faulted_mappings() || slices.iter().all(|slice| is_intact(slice)) {
        return Ok(());
    }
    Err(io::Error::other("a segment became unreadable while its records were being sent"))
}

/// Runs a non-blocking system call that sends `slices`, unless one of them is not intact. No page
/// is replaced by zeros during the call: the kernel sends the file's content or fails.
///
/// # Errors
/// If a slice is not intact, or the error of `send`.
#[inline]
pub fn send_views(
    slices: &[IoSlice<'_>],
    send: impl FnOnce() -> io::Result<usize>,
) -> io::Result<usize> {
    let sends = OWN_SENDS.with(|sends| *sends);
    sends.fetch_add(1, SeqCst);
    let in_progress = SendInProgress(sends);
    let sent = ensure_intact(slices).and_then(|()| send());
    drop(in_progress);
    if sent.as_ref().is_err_and(|error| Errno::from_io_error(error) == Some(Errno::FAULT)) {
        slices.iter().for_each(|slice| touch_pages(slice));
    }
    sent
}

/// Repeats a fault that the kernel reported as EFAULT, so that the mapping is marked and the next
/// read of its log finds the cause.
#[cold]
fn touch_pages(bytes: &[u8]) {
    for byte in bytes.iter().step_by(PAGE_BYTES).chain(bytes.last()) {
        std::hint::black_box(*byte);
        if !is_intact(bytes) {
            return;
        }
    }
}

/// Waits until the sends that began before a mapping was marked have ended, or until `pause`
/// returns false. Async-signal-safe if `pause` is.
pub(super) fn wait_for_sends(mut pause: impl FnMut() -> bool) {
    for sends in &SENDS {
        while sends.0.load(SeqCst) != 0 && pause() {
            std::hint::spin_loop();
        }
    }
}
