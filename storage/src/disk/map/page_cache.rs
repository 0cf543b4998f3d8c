//! Queries and fills the page cache for a mapped file.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::sync::LazyLock;
use std::sync::atomic::Ordering;

use memmap2::{Advice, MmapOptions, MmapRaw, UncheckedAdvice};

use super::registry::Registration;
use super::{SegmentMap, platform, system_page_bytes};

/// The size of a huge page, in which [`SegmentMap::load_blocks`] reads.
pub(crate) const LOAD_BLOCK_BYTES: usize = 2 << 20;
/// The number of pages that one call of `mincore` reports.
const PAGES_PER_QUERY: usize = 1024;
/// A position beyond the end of every segment, so that its page is never cached.
const ABSENT_POSITION: u64 = 1 << 33;

/// Whether huge pages make a fault read a whole block. With pages above 4 KiB, a huge page has
/// 32 MiB or more, and a fault would read that or a single page.
static FAULTS_READ_BLOCKS: LazyLock<bool> =
    LazyLock::new(|| system_page_bytes() == 4096 && platform::faults_read_huge_pages());

thread_local! {
    /// The device, owners and mode of the last file for which [`reports_evictions`] held.
    static ACCURATE_FOR: Cell<Option<(u64, [u32; 3])>> = const { Cell::new(None) };
}

impl SegmentMap {
    /// Enables [`is_cached`](Self::is_cached), if the system reports accurately on the mapped file.
    pub(crate) fn probe_page_cache(&self, file: &File) {
        let access = file.metadata().ok().map(|it| (it.dev(), [it.uid(), it.gid(), it.mode()]));
        if access.is_some() && (ACCURATE_FOR.get() == access || reports_evictions(file)) {
            ACCURATE_FOR.set(access);
            self.reports_evictions.store(true, Ordering::Relaxed);
        }
    }

    /// Whether all published bytes of a range can be read without the disk. False if the system
    /// does not report it. Reads nothing.
    pub(crate) fn is_cached(&self, range: Range<usize>) -> bool {
        let (page_bytes, end) = (system_page_bytes(), range.end.min(self.published()));
        if range.start >= end {
            return true;
        }
        if !self.reports_evictions.load(Ordering::Relaxed) {
            return false;
        }
        let step = PAGES_PER_QUERY * page_bytes;
        let mut pages = [0u8; PAGES_PER_QUERY];
        (range.start - range.start % page_bytes..end).step_by(step).all(|start| {
            let (address, len) = (self.raw.as_mut_ptr().wrapping_add(start), step.min(end - start));
            // SAFETY: the range is page-aligned and inside the mapping, and `pages` has a byte for
            // each of its pages.
            let result = unsafe { libc::mincore(address.cast(), len, pages.as_mut_ptr().cast()) };
            let reported = pages.iter().take(len.div_ceil(page_bytes));
            result == 0 && reported.fold(1, |all, page| all & page) == 1
        })
    }

    /// Reads a range that starts at a block boundary into the page cache, as huge pages where the
    /// file system has them. They cost far less to allocate, map and send than small ones. The
    /// first call uses `open` to get the mapped file. Blocks.
    pub(crate) fn load_blocks(
        &self,
        range: Range<usize>,
        open: &dyn Fn() -> io::Result<File>,
    ) -> io::Result<()> {
        if self.loader.get().is_none() {
            let _ = self.loader.set(map_for_loading(&open()?, self.raw.len())?);
        }
        let loader = self.loader.get().map(|it| &it.1).filter(|raw| range.end <= raw.len());
        let raw = loader.ok_or(io::ErrorKind::InvalidInput)?;
        let (start, len) = (range.start, range.len());
        let loaded = platform::populate(raw, start, len);
        // SAFETY: the range is inside the loader's map, to whose bytes nothing refers.
        loaded.and(unsafe { raw.unchecked_advise_range(UncheckedAdvice::DontNeed, start, len) })
    }

    /// Removes the whole blocks of published bytes from the page tables. They stay in the page
    /// cache, which evicts unmapped pages more readily.
    pub(crate) fn unmap_pages(&self) {
        let len = self.published() - self.published() % LOAD_BLOCK_BYTES;
        if len > 0 {
            // SAFETY: the mapping is shared, so the next access finds the same bytes.
            let _ = unsafe { self.raw.unchecked_advise_range(UncheckedAdvice::DontNeed, 0, len) };
        }
    }
}

/// Whether `mincore` is allowed, and accurate for a file. gVisor reports every page as cached. So
/// does Linux since 5.2, for a file that the process neither owns nor may write.
fn reports_evictions(file: &File) -> bool {
    let absent = MmapOptions::new().offset(ABSENT_POSITION).len(1).map_raw_read_only(file);
    absent.is_ok_and(|map| {
        let mut page = 1_u8;
        // SAFETY: the mapping is one page, which is not accessed, and `page` is its byte.
        let result = unsafe { libc::mincore(map.as_mut_ptr().cast(), 1, (&raw mut page).cast()) };
        result == 0 && page & 1 == 0
    })
}

/// Maps a file so that its faults read whole blocks.
fn map_for_loading(file: &File, len: usize) -> io::Result<Box<(Registration, MmapRaw)>> {
    let raw = MmapOptions::new().len(len).map_raw_read_only(file)?;
    // Without `Random` the kernel reads further, into bytes that may still be written.
    if *FAULTS_READ_BLOCKS && platform::use_huge_pages(&raw).is_ok() {
        raw.advise(Advice::Random)?;
    }
    // The registration counts against the budget of maps, and is dropped first.
    Ok(Box::new((Registration::new(raw.as_ptr().addr(), raw.len()), raw)))
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{FileExt, PermissionsExt};

    use super::*;

    const NOBODY: libc::uid_t = 65_534;

    /// Only root can become another user. For others, this covers a file of their own.
    #[test]
    fn unread_pages_of_another_users_file_are_not_cached() {
        let file = tempfile::tempfile().unwrap();
        file.set_permissions(Permissions::from_mode(0o644)).unwrap();
        file.set_len(8 << 20).unwrap();
        file.write_all_at(&[7], 0).unwrap();
        let is_cached = |range| {
            let map = SegmentMap::read_only(&file, 8 << 20).unwrap();
            map.probe_page_cache(&file);
            map.is_cached(range)
        };
        assert!(is_cached(0..1));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                // SAFETY: no preconditions. It affects only this thread.
                unsafe { libc::setfsuid(NOBODY) };
                assert!(!is_cached(4 << 20..8 << 20));
            });
        });
    }
}
