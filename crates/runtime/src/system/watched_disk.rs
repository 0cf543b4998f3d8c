//! A disk wrapper that exposes which thread is waiting on which file, and logs damaged files.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use milena_storage::disk::state_file::DamagedFile;
use milena_storage::disk::{DirectoryEntry, Disk, DiskInodes, DiskSpace, MountIdentity, OpenMode};

use super::blocking_calls::check_may_block;
use super::thread_work::{self, Work, WorkKind};

/// Stands for no descriptor.
const NO_FILE: u32 = u32::MAX;

/// Wraps a disk and records each call in [`thread_work`].
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchedDisk<D>(pub D);

fn watched<T>(work: Work, file: Option<&File>, call: impl FnOnce() -> T) -> T {
    check_may_block(work.words());
    let descriptor = file.and_then(|file| u32::try_from(file.as_raw_fd()).ok());
    thread_work::begin(WorkKind::Disk, work, descriptor.unwrap_or(NO_FILE));
    let done = call();
    thread_work::end(WorkKind::Disk);
    done
}

impl<D: Disk> Disk for WatchedDisk<D> {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        watched(Work::Open, None, || self.0.open(path, mode))
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        watched(Work::Open, None, || self.0.open_direct(path))
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        watched(Work::Write, Some(file), || self.0.write_at(file, bytes, position))
    }

    fn write_parts_at(&self, file: &File, parts: [&[u8]; 2], position: u64) -> io::Result<()> {
        watched(Work::Write, Some(file), || self.0.write_parts_at(file, parts, position))
    }

    fn copy_range(&self, from: &File, to: &File, position: u64, len: usize) -> io::Result<usize> {
        watched(Work::Write, Some(to), || self.0.copy_range(from, to, position, len))
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        watched(Work::Allocate, Some(file), || self.0.allocate(file, start, end))
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        watched(Work::Resize, Some(file), || self.0.set_len(file, len))
    }

    fn sync_data(&self, file: &File) -> io::Result<()> {
        watched(Work::Sync, Some(file), || self.0.sync_data(file))
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        watched(Work::ChangeDirectory, None, || self.0.sync_directory(path))
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        watched(Work::Sync, None, || self.0.sync_all(path))
    }

    fn sync_all_since_open(&self, directory: &File, path: &Path) -> io::Result<()> {
        watched(Work::Sync, None, || self.0.sync_all_since_open(directory, path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        watched(Work::ChangeDirectory, None, || self.0.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        watched(Work::ChangeDirectory, None, || self.0.remove_file(path))
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        watched(Work::ChangeDirectory, None, || self.0.create_directory(path))
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        watched(Work::ChangeDirectory, None, || self.0.remove_directory(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        watched(Work::ChangeDirectory, None, || self.0.list(path))
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        watched(Work::ChangeDirectory, None, || self.0.space(path))
    }

    fn inodes(&self, path: &Path) -> io::Result<Option<DiskInodes>> {
        watched(Work::ChangeDirectory, None, || self.0.inodes(path))
    }

    fn mount_identity(&self, path: &Path) -> Option<MountIdentity> {
        self.0.mount_identity(path)
    }

    fn report_damaged_file(&self, DamagedFile { path, cause }: &DamagedFile) {
        warn!(
            path = %path.display(), %cause,
            "a state file cannot be used, so the node assumes the worst that it could have said; \
             check the disk (docs/internals/storage-format.md, \"State files\")"
        );
    }

    fn admit_mapped_write(&self, address: usize, bytes: usize) -> usize {
        check_may_block("store into a map");
        self.0.admit_mapped_write(address, bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use milena_storage::RealDisk;

    use super::super::disk_gate::DiskGate;
    use super::super::{blocking, tasks};
    use super::*;

    #[inline(never)]
    fn planted_offender() {
        WatchedDisk(RealDisk).space(Path::new(".")).unwrap();
        WatchedDisk(RealDisk).admit_mapped_write(0, 1);
    }

    /// It runs itself in a new process, because the environment turns the check on.
    #[tokio::test(flavor = "multi_thread")]
    async fn only_calls_on_a_worker_are_reported() {
        let calls = tasks::spawn(async {
            planted_offender();
            DiskGate::for_directories(1)[0].run(planted_offender);
            blocking::run_blocking_in_place(planted_offender);
            blocking::spawn(planted_offender).await.unwrap();
        });
        calls.await.unwrap();
        if std::env::var_os("IS_OFFENDER").is_some() {
            return;
        }
        let report = tempfile::NamedTempFile::new().unwrap();
        let mut offender = Command::new(std::env::current_exe().unwrap());
        offender.arg("only_calls_on_a_worker_are_reported").env("IS_OFFENDER", "1");
        let output = offender.env("CHECK_BLOCKING_CALLS", report.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let report = std::fs::read_to_string(report).unwrap();
        let named = report.lines().filter(|line| line.contains("watched_disk::tests::"));
        assert_eq!(named.count(), if cfg!(debug_assertions) { 2 } else { 0 }, "{report}");
    }
}
