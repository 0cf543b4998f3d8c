//! The tests of the replay fail when any one of its rules is broken.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use milena_storage::LogDirectory;
use milena_storage::disk::{DirectoryEntry, Disk, DiskSpace, FaultDisk, MountIdentity, OpenMode};

use super::damage::check_damaged_blocks_of_journal;
use super::failed_syncs::{check_records_after_failed_sync, check_replay_after_failed_sync};
use super::fixture::Holder;
use super::undelivered::check_moved_log;
use crate::support::{fails, files_ending_in, open_directory};

/// Skips a write if the page cache shows its bytes.
#[derive(Debug)]
struct TrustsPageCache {
    inner: FaultDisk,
}

impl Disk for TrustsPageCache {
    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        let mut cached = vec![0; bytes.len()];
        let is_cached = file.read_exact_at(&mut cached, position).is_ok() && cached == bytes;
        if is_cached { Ok(()) } else { self.inner.write_at(file, bytes, position) }
    }

    delegate! {
        open(path: &Path, mode: OpenMode) -> io::Result<File>;
        open_direct(path: &Path) -> io::Result<File>;
        allocate(file: &File, start: u64, end: u64) -> io::Result<()>;
        set_len(file: &File, len: u64) -> io::Result<()>;
        sync_data(file: &File) -> io::Result<()>;
        sync_directory(path: &Path) -> io::Result<()>;
        sync_all(path: &Path) -> io::Result<()>;
        rename(from: &Path, to: &Path) -> io::Result<()>;
        remove_file(path: &Path) -> io::Result<()>;
        create_directory(path: &Path) -> io::Result<()>;
        remove_directory(path: &Path) -> io::Result<()>;
        list(path: &Path) -> io::Result<Vec<DirectoryEntry>>;
        space(path: &Path) -> io::Result<Option<DiskSpace>>;
        mount_identity(path: &Path) -> Option<MountIdentity>;
    }
}

fn restart_trusting_page_cache(root: &Path, disk: &FaultDisk) -> LogDirectory {
    open_directory(root, Arc::new(TrustsPageCache { inner: disk.clone() }))
}

#[test]
fn a_replay_that_skips_cached_bytes_is_found() {
    assert!(fails(|| check_replay_after_failed_sync(restart_trusting_page_cache)));
}

#[test]
fn a_first_sync_that_relies_on_cached_bytes_is_found() {
    assert!(fails(|| check_records_after_failed_sync(restart_trusting_page_cache)));
}

#[test]
fn a_replay_that_drops_what_it_cannot_deliver_is_found() {
    let drop_entries: fn(&Path) = |root| {
        files_ending_in(root, ".undelivered").iter().for_each(|it| fs::remove_file(it).unwrap());
    };
    for holder in [Holder::Buffer, Holder::Journal] {
        assert!(fails(|| check_moved_log(holder, drop_entries)), "{holder:?}");
    }
}

#[test]
fn a_journal_that_writes_its_last_group_once_is_found() {
    assert!(fails(|| check_damaged_blocks_of_journal(|it| it[14 << 12..17 << 12].fill(0))));
}
