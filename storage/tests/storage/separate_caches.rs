//! A file system whose maps and system calls may use different pages.

use std::fs::File;
use std::io;
use std::path::Path;

use milena_storage::disk::{DirectoryEntry, DiskSpace, OpenMode};
use milena_storage::{Disk, LogConfig, RealDisk};

use crate::support::{append_each, start_log, values, values_at_start};

#[derive(Debug, Default)]
struct SharedFolder {
    inner: RealDisk,
}

impl Disk for SharedFolder {
    delegate! {
        open(path: &Path, mode: OpenMode) -> io::Result<File>;
        write_at(file: &File, bytes: &[u8], position: u64) -> io::Result<()>;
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
    }

    fn simulated_unified_cache(&self) -> Option<bool> {
        Some(false)
    }

    fn admit_mapped_write(&self, _: usize, bytes: usize) -> usize {
        panic!("{bytes} bytes are copied into a map");
    }
}

/// The log outgrows its first map, and continues in a prepared segment.
#[test]
fn small_and_large_batches_are_written_in_one_way() {
    let root = tempfile::tempdir().unwrap();
    let config = LogConfig { segment_bytes: 16 << 20, ..LogConfig::default() };
    let (directory, mut log) = start_log(root.path(), SharedFolder::default(), config.clone());
    let written = Vec::from_iter((1..=22).flat_map(|it| [vec![it; 100], vec![it; 900_000]]));
    for part in written.chunks(34) {
        append_each(&mut log, part.iter().cloned());
        directory.maintain().unwrap();
    }
    assert!(values(&log) == written);
    drop((log, directory));
    assert!(values_at_start(root.path(), SharedFolder::default(), config) == written);
}
