//! Tests of advancing a log's start concurrently with its writer.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use crate::support::*;
use milena_protocol::ids::Offset;
use milena_storage::disk::{DirectoryEntry, DiskSpace, OpenMode};
use milena_storage::{Disk, LogConfig, RealDisk};
use parking_lot::Mutex;

/// How long a rename waits to be released.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A disk whose segment renames block until the test releases them.
#[derive(Debug)]
struct SlowDisk {
    inner: RealDisk,
    begun: Sender<()>,
    goes_on: Mutex<Receiver<()>>,
}

impl Disk for SlowDisk {
    delegate! {
        open(path: &Path, mode: OpenMode) -> io::Result<File>;
        write_at(file: &File, bytes: &[u8], position: u64) -> io::Result<()>;
        allocate(file: &File, start: u64, end: u64) -> io::Result<()>;
        set_len(file: &File, len: u64) -> io::Result<()>;
        sync_data(file: &File) -> io::Result<()>;
        sync_directory(path: &Path) -> io::Result<()>;
        sync_all(path: &Path) -> io::Result<()>;
        remove_file(path: &Path) -> io::Result<()>;
        create_directory(path: &Path) -> io::Result<()>;
        remove_directory(path: &Path) -> io::Result<()>;
        list(path: &Path) -> io::Result<Vec<DirectoryEntry>>;
        space(path: &Path) -> io::Result<Option<DiskSpace>>;
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let is_slow = [".log", "checkpoint.tmp"].iter().any(|end| {
            from.to_str().is_some_and(|from| from.ends_with(end) && !from.contains("epoch"))
        });
        if is_slow {
            let _ = self.begun.send(());
            let let_go = self.goes_on.lock().recv_timeout(TIMEOUT);
            let_go.map_err(|_| io::Error::other("the other thread did not go on"))?;
        }
        RealDisk.rename(from, to)
    }
}

/// Producers and consumers must not block on the disk while DeleteRecords and retention rename
/// files.
#[test]
fn appends_go_on_while_the_start_moves() {
    let root = tempfile::tempdir().unwrap();
    let (begun, has_begun) = channel();
    let (let_go, goes_on) = channel();
    let disk = SlowDisk { inner: RealDisk, begun, goes_on: Mutex::new(goes_on) };
    let (_directory, mut log) = start_log(root.path(), disk, LogConfig::default());
    append(&mut log, &[vec![1]]).unwrap();
    log.roll(NOW).unwrap();
    append(&mut log, &[vec![2]]).unwrap();
    log.update_high_watermark(Offset(2));
    let start = log.start_handle();
    let mut number = 2;
    let mut beside = |work: &(dyn Fn() + Sync)| {
        std::thread::scope(|scope| {
            let worker = scope.spawn(work);
            has_begun.recv().unwrap();
            let appended = append(&mut log, &[vec![3]]).unwrap();
            assert_eq!(appended.base_offset, Offset(number));
            number += 1;
            let_go.send(()).unwrap();
            worker.join().unwrap();
        });
    };
    beside(&|| start.advance(Offset(1)).unwrap());
    beside(&|| assert_eq!(start.apply_retention(NOW).unwrap().len(), 1));
    assert_eq!(log.log_start_offset(), Offset(1));
}
