//! A disk with fault injection.
//!
//! It uses real files, because they are mapped, and tracks separately what is on the medium. Every
//! mutating call is one *step*, and a fault can be scheduled for the n-th step from now. Between
//! two processes, these can happen:
//!
//! | event | unsynced writes | what changes in the [`MountIdentity`] |
//! |---|---|---|
//! | [`FaultDisk::new_mount`] | stay in the page cache | the mount |
//! | [`FaultDisk::remount`] | are written | the mount and the file system |
//! | [`FaultDisk::reboot`] | are written | everything |
//! | [`FaultDisk::cut_power`] | are lost | everything |
//! | [`FaultDisk::cut_power_torn`] | are lost in part | everything |
//!
//! Reads always see the page cache, direct ones too.
//!
//! A step can also block its thread: see [`FaultDisk::hang`].

mod medium;
mod stalls;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use medium::{Medium, Survivors};
use parking_lot::Mutex;
use rustix::io::Errno;
use stalls::{CallTarget, StallLength, Stalls};
pub use stalls::{DiskCalls, DiskStall};

use super::mount_identity::MountIdentity;
use super::operations::{DirectoryEntry, Disk, DiskSpace, OpenMode};
use super::real::RealDisk;

/// The fault to inject at a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedFault {
    /// This one call fails with the code, later ones work.
    Error(Errno),
    /// The process dies before the call takes effect: it and every later one fail.
    Crash,
    /// The process dies mid-call: only the first half of a write is applied.
    Torn,
    /// Only the first half of a write is applied, but the call reports success. Other calls work.
    Short,
    /// From this step on, the first sync of a file with dirty pages fails, and leaves them clean as
    /// Linux does. They stay readable, but reach the medium only if they are written again. A write
    /// through a memory map counts only if it changes a byte of the page.
    FailedSync,
}

/// A [`Disk`] with faults. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct FaultDisk {
    state: Arc<Mutex<FaultState>>,
    stalls: Arc<Stalls>,
    /// Delays the return of a sync that reports a failed write-back.
    reports: Arc<Stalls>,
}

#[derive(Debug, Default)]
struct FaultState {
    steps: u64,
    file_system_syncs: u64,
    fault: Option<(u64, InjectedFault)>,
    crashed: bool,
    usable_bytes: Option<u64>,
    medium: Medium,
    /// The inodes whose next sync reports a failed write-back.
    unreported_failures: HashSet<u64>,
    /// `None` while it is that of the real file system.
    identity: Option<MountIdentity>,
    mounts: u64,
}

impl FaultState {
    fn identity(&self, path: &Path) -> MountIdentity {
        self.identity.clone().unwrap_or_else(|| {
            let real = RealDisk.mount_identity(path);
            let mut real = real.unwrap_or_else(|| simulated_identity(0));
            real.file_system_id = real.file_system_id.or(simulated_identity(0).file_system_id);
            real
        })
    }

    /// Returns an identity that shares nothing with an earlier one.
    fn next_identity(&mut self) -> MountIdentity {
        self.mounts += 1;
        simulated_identity(self.mounts)
    }

    /// Loses the page cache, and with it the faults of the previous process.
    fn restart_machine(&mut self, root: &Path, survivors: Survivors<'_>) -> io::Result<()> {
        self.medium.drop_page_cache(root, survivors)?;
        let (identity, medium) = (Some(self.next_identity()), std::mem::take(&mut self.medium));
        *self = Self { medium, identity, mounts: self.mounts, ..Self::default() };
        Ok(())
    }
}

fn simulated_identity(number: u64) -> MountIdentity {
    MountIdentity {
        boot_id: format!("simulated-boot-{number}"),
        mount_id: Some(number),
        file_system_id: Some(format!("simulated/{number}")),
    }
}

enum StepAdmission {
    Complete,
    Partial,
    /// A partial write that reports success.
    Short,
}

impl FaultDisk {
    pub fn new() -> Self {
        Self::default()
    }

    /// Steps taken so far.
    pub fn steps(&self) -> u64 {
        self.state.lock().steps
    }

    /// The number of syncs of the whole file system so far, each of which takes many steps.
    pub fn file_system_syncs(&self) -> u64 {
        self.state.lock().file_system_syncs
    }

    /// Schedules a fault for the `n`-th step from now, counted from 1.
    pub fn fail_in(&self, n: u64, fault: InjectedFault) {
        let mut state = self.state.lock();
        state.fault = Some((state.steps + n, fault));
    }

    /// Blocks these calls on everything below `directory`, until the result is dropped.
    pub fn hang(&self, directory: &Path, calls: DiskCalls) -> DiskStall {
        self.stalls.add(directory, calls, StallLength::Unlimited)
    }

    /// As [`Self::hang`], but ends by itself after `span`.
    pub fn pause(&self, directory: &Path, calls: DiskCalls, span: Duration) -> DiskStall {
        self.stalls.add(directory, calls, StallLength::Until(Instant::now() + span))
    }

    /// As [`Self::hang`], but blocks each call only for `latency`.
    pub fn delay(&self, directory: &Path, calls: DiskCalls, latency: Duration) -> DiskStall {
        self.stalls.add(directory, calls, StallLength::Each(latency))
    }

    /// Blocks a sync for `span` after the kernel has given it the error of a
    /// [failed write-back](Self::fail_write_back), as when its thread is preempted.
    pub fn delay_report(&self, directory: &Path, span: Duration) -> DiskStall {
        self.reports.add(directory, DiskCalls::Syncs, StallLength::Each(span))
    }

    /// Cancels the pending fault.
    pub fn clear_fault(&self) {
        self.state.lock().fault = None;
    }

    /// Returns whether an injected fault has crashed the process.
    pub fn has_crashed(&self) -> bool {
        self.state.lock().crashed
    }

    /// Returns the disk as the next process finds it: working, and with what is unsynced still so.
    #[must_use]
    pub fn restarted(self) -> Self {
        let mut state = self.state.lock();
        (state.crashed, state.fault) = (false, None);
        drop(state);
        self
    }

    /// Limits the space available for allocation. `None` uses the real free space.
    pub fn limit_space(&self, usable_bytes: Option<u64>) {
        self.state.lock().usable_bytes = usable_bytes;
    }

    /// Fails the kernel's own write-back of a file now. Its dirty pages become clean as in
    /// [`InjectedFault::FailedSync`], and its next sync reports the error, once.
    pub fn fail_write_back(&self, path: &Path) -> io::Result<()> {
        let (inode, cache) = read_cache(&File::open(path)?)?;
        let mut state = self.state.lock();
        if state.medium.fail_sync(inode, &cache) {
            state.unreported_failures.insert(inode);
        }
        Ok(())
    }

    /// Makes the drive keep its last `count` syncs of files and directories in a volatile cache.
    pub fn cache_syncs(&self, count: usize) {
        self.state.lock().medium.drive_cache_syncs = count;
    }

    /// Undoes the syncs that the drive [has cached](Self::cache_syncs). Call it before a power cut.
    pub fn lose_drive_cache(&self) {
        self.state.lock().medium.lose_drive_cache();
    }

    /// Discards everything under `root` that was not synced, like a worst-case power loss. No file
    /// may still be open. What remains also survives the next power loss.
    pub fn cut_power(&self, root: &Path) -> io::Result<()> {
        self.state.lock().restart_machine(root, Survivors::None)
    }

    /// As [`Self::cut_power`], but the random numbers of `draw` choose what survives of the
    /// unsynced changes: any subset of a file's sectors of 512 bytes, its old or new length, and
    /// the old or new entries of each directory.
    pub fn cut_power_torn(&self, root: &Path, mut draw: impl FnMut() -> u64) -> io::Result<()> {
        self.state.lock().restart_machine(root, Survivors::Random(&mut draw))
    }

    /// Restarts the machine in an orderly way, which loses only the pages of failed syncs. No file
    /// may still be open.
    pub fn reboot(&self, root: &Path) -> io::Result<()> {
        self.state.lock().restart_machine(root, Survivors::All)
    }

    /// As [`Self::reboot`], but only unmounts the file system and mounts it again.
    pub fn remount(&self, root: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        let boot_id = state.identity(root).boot_id;
        state.restart_machine(root, Survivors::All)?;
        state.identity = Some(MountIdentity { boot_id, ..state.identity(root) });
        Ok(())
    }

    /// Makes another mount of a file system that stays mounted, as a container restart does.
    pub fn new_mount(&self, root: &Path) {
        let mut state = self.state.lock();
        let mount_id = state.next_identity().mount_id;
        state.identity = Some(MountIdentity { mount_id, ..state.identity(root) });
    }

    fn step(&self, kind: DiskCalls, target: CallTarget<'_>) -> io::Result<StepAdmission> {
        self.stalls.wait(kind, target);
        let mut state = self.state.lock();
        if state.crashed {
            return Err(Errno::IO.into());
        }
        state.steps += 1;
        match state.fault {
            Some((at, fault)) if at == state.steps => {
                state.fault.take_if(|_| fault != InjectedFault::FailedSync);
                match fault {
                    InjectedFault::Error(code) => Err(code.into()),
                    InjectedFault::Crash => {
                        state.crashed = true;
                        Err(Errno::IO.into())
                    }
                    InjectedFault::Torn => {
                        state.crashed = true;
                        Ok(StepAdmission::Partial)
                    }
                    InjectedFault::Short => Ok(StepAdmission::Short),
                    InjectedFault::FailedSync => Ok(StepAdmission::Complete),
                }
            }
            _ => Ok(StepAdmission::Complete),
        }
    }

    /// Takes a step that cannot be partially applied.
    fn whole_step(&self, kind: DiskCalls, target: CallTarget<'_>) -> io::Result<()> {
        match self.step(kind, target)? {
            StepAdmission::Complete | StepAdmission::Short => Ok(()),
            StepAdmission::Partial => Err(Errno::IO.into()),
        }
    }
}

/// Returns a file's inode, and its bytes in the page cache.
fn read_cache(file: &File) -> io::Result<(u64, Vec<u8>)> {
    let metadata = file.metadata()?;
    let mut bytes = vec![0; metadata.len() as usize];
    // Another thread may truncate the file meanwhile.
    let len = file.read_at(&mut bytes, 0)?;
    bytes.truncate(len);
    Ok((metadata.ino(), bytes))
}

impl Disk for FaultDisk {
    /// A seed must take the same steps on every host.
    fn simulated_unified_cache(&self) -> Option<bool> {
        Some(true)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        if matches!(mode, OpenMode::Read | OpenMode::Write) {
            return RealDisk.open(path, mode);
        }
        self.whole_step(DiskCalls::System, CallTarget::Path(path))?;
        let is_new = !path.exists();
        let file = RealDisk.open(path, mode)?;
        let (inode, mut state) = (file.metadata()?.ino(), self.state.lock());
        if is_new {
            state.medium.create(inode);
            state.unreported_failures.remove(&inode);
        } else {
            state.medium.truncate(inode, 0);
        }
        Ok(file)
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        RealDisk.open(path, OpenMode::Write)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        let admission = self.step(DiskCalls::System, CallTarget::File(file))?;
        let written = match admission {
            StepAdmission::Complete => bytes,
            StepAdmission::Partial | StepAdmission::Short => bytes.split_at(bytes.len() / 2).0,
        };
        RealDisk.write_at(file, written, position)?;
        self.state.lock().medium.write(file.metadata()?.ino(), position as usize, written.len());
        match admission {
            StepAdmission::Partial => Err(Errno::IO.into()),
            StepAdmission::Complete | StepAdmission::Short => Ok(()),
        }
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        self.whole_step(DiskCalls::System, CallTarget::File(file))?;
        {
            let mut state = self.state.lock();
            if let Some(usable) = state.usable_bytes {
                let wanted = end.saturating_sub(start);
                if usable < wanted {
                    return Err(Errno::NOSPC.into());
                }
                state.usable_bytes = Some(usable - wanted);
            }
        }
        RealDisk.allocate(file, start, end)
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        self.whole_step(DiskCalls::System, CallTarget::File(file))?;
        RealDisk.set_len(file, len)?;
        self.state.lock().medium.truncate(file.metadata()?.ino(), len as usize);
        Ok(())
    }

    fn sync_data(&self, file: &File) -> io::Result<()> {
        self.whole_step(DiskCalls::Syncs, CallTarget::File(file))?;
        let mut state = self.state.lock();
        let (inode, cache) = read_cache(file)?;
        let is_due =
            matches!(state.fault, Some((at, InjectedFault::FailedSync)) if at <= state.steps);
        if is_due && state.medium.fail_sync(inode, &cache) {
            state.fault = None;
            return Err(Errno::IO.into());
        }
        state.medium.sync_file(inode, cache);
        if !state.unreported_failures.remove(&inode) {
            return Ok(());
        }
        drop(state);
        self.reports.wait(DiskCalls::Syncs, CallTarget::File(file));
        Err(Errno::IO.into())
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.whole_step(DiskCalls::Syncs, CallTarget::Path(path))?;
        self.state.lock().medium.sync_directory(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        let mut entries = self.list(path)?;
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        for entry in entries {
            let child = path.join(&entry.name);
            if entry.is_directory {
                self.sync_all(&child)?;
            } else {
                self.sync_data(&RealDisk.open(&child, OpenMode::Read)?)?;
            }
        }
        self.sync_directory(path)
    }

    fn sync_all_since_open(&self, _directory: &File, path: &Path) -> io::Result<()> {
        self.state.lock().file_system_syncs += 1;
        self.sync_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.whole_step(DiskCalls::System, CallTarget::Path(from))?;
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.whole_step(DiskCalls::System, CallTarget::Path(path))?;
        RealDisk.remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.whole_step(DiskCalls::System, CallTarget::Path(path))?;
        RealDisk.create_directory(path)?;
        self.state.lock().medium.create(std::fs::metadata(path)?.ino());
        Ok(())
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.whole_step(DiskCalls::System, CallTarget::Path(path))?;
        RealDisk.remove_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        RealDisk.list(path)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        let limit = self.state.lock().usable_bytes.unwrap_or(u64::MAX);
        let space = RealDisk.space(path)?;
        Ok(space.map(|space| DiskSpace { usable_bytes: space.usable_bytes.min(limit), ..space }))
    }

    fn mount_identity(&self, path: &Path) -> Option<MountIdentity> {
        Some(self.state.lock().identity(path))
    }

    fn admit_mapped_write(&self, address: usize, bytes: usize) -> usize {
        match self.step(DiskCalls::All, CallTarget::Address(address)) {
            Ok(StepAdmission::Complete | StepAdmission::Short) => bytes,
            Ok(StepAdmission::Partial) => bytes / 2,
            Err(_) => 0,
        }
    }
}
