//! A disk with fault injection.
//!
//! It uses real files, because they are mapped, and separately tracks what a power loss would
//! leave: the contents of each file and the entries of each directory as of their last sync. Every
//! mutating call is one *step*. A fault can be scheduled for the n-th step from now: an error code,
//! or a process crash, after which every mutating call fails.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;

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
}

/// A [`Disk`] with faults. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct FaultDisk {
    state: Arc<Mutex<FaultState>>,
}

#[derive(Debug, Default)]
struct FaultState {
    steps: u64,
    fault: Option<(u64, InjectedFault)>,
    crashed: bool,
    usable_bytes: Option<u64>,
    /// Bytes as of the last sync.
    synced: HashMap<FileNumber, Vec<u8>>,
    /// Names by directory as of the last sync.
    names: HashMap<FileNumber, Vec<DurableName>>,
    /// Inode numbers are reused, so each new file and directory gets a unique number.
    numbers: HashMap<u64, FileNumber>,
    next_number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FileNumber(u64);

/// A name in a directory, as of its last sync.
#[derive(Clone, Debug)]
struct DurableName {
    name: String,
    number: FileNumber,
    is_directory: bool,
}

impl FaultState {
    fn new_file(&mut self, inode: u64) -> FileNumber {
        self.next_number += 1;
        self.numbers.insert(inode, FileNumber(self.next_number));
        FileNumber(self.next_number)
    }

    fn number_of(&mut self, inode: u64) -> FileNumber {
        self.numbers.get(&inode).copied().unwrap_or_else(|| self.new_file(inode))
    }
}

enum StepAdmission {
    Complete,
    Partial,
    /// A partial write that reports success.
    Short,
}

impl FaultDisk {
    /// Creates a disk without faults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Steps taken so far.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.state.lock().steps
    }

    /// Schedules a fault for the `n`-th step from now, counted from 1.
    pub fn fail_in(&self, n: u64, fault: InjectedFault) {
        let mut state = self.state.lock();
        state.fault = Some((state.steps + n, fault));
    }

    /// Cancels the pending fault.
    pub fn clear_fault(&self) {
        self.state.lock().fault = None;
    }

    /// Returns whether an injected fault has crashed the process.
    #[must_use]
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

    /// Discards everything under `root` that was not synced, like a worst-case power loss. No file
    /// may still be open. What remains also survives the next power loss.
    pub fn cut_power(&self, root: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        let number = state.number_of(std::fs::metadata(root)?.ino());
        std::fs::remove_dir_all(root)?;
        std::fs::create_dir_all(root)?;
        let mut left = FaultState { next_number: state.next_number, ..FaultState::default() };
        restore((root, number), &state, &mut left)?;
        *state = left;
        Ok(())
    }

    fn step(&self) -> io::Result<StepAdmission> {
        let mut state = self.state.lock();
        if state.crashed {
            return Err(Errno::IO.into());
        }
        state.steps += 1;
        match state.fault {
            Some((at, fault)) if at == state.steps => {
                state.fault = None;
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
                }
            }
            _ => Ok(StepAdmission::Complete),
        }
    }

    /// Takes a step that cannot be partially applied.
    fn whole_step(&self) -> io::Result<()> {
        match self.step()? {
            StepAdmission::Complete | StepAdmission::Short => Ok(()),
            StepAdmission::Partial => Err(Errno::IO.into()),
        }
    }
}

/// Restores a directory as of its last sync, and notes in `left` what survived.
fn restore(
    (directory, number): (&Path, FileNumber),
    synced: &FaultState,
    left: &mut FaultState,
) -> io::Result<()> {
    left.numbers.insert(std::fs::metadata(directory)?.ino(), number);
    let Some(names) = synced.names.get(&number) else { return Ok(()) };
    left.names.insert(number, names.clone());
    for DurableName { name, number, is_directory } in names {
        let path = directory.join(name);
        if *is_directory {
            std::fs::create_dir_all(&path)?;
            restore((&path, *number), synced, left)?;
        } else {
            let bytes = synced.synced.get(number).cloned().unwrap_or_default();
            std::fs::write(&path, &bytes)?;
            left.numbers.insert(std::fs::metadata(&path)?.ino(), *number);
            left.synced.insert(*number, bytes);
        }
    }
    Ok(())
}

impl Disk for FaultDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        if matches!(mode, OpenMode::Read | OpenMode::Write) {
            return RealDisk.open(path, mode);
        }
        self.whole_step()?;
        let is_new = !path.exists();
        let file = RealDisk.open(path, mode)?;
        if is_new {
            self.state.lock().new_file(file.metadata()?.ino());
        }
        Ok(file)
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        RealDisk.open(path, OpenMode::Write)
    }

    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        match self.step()? {
            StepAdmission::Complete => RealDisk.write_at(file, bytes, position),
            StepAdmission::Partial => {
                RealDisk.write_at(file, bytes.split_at(bytes.len() / 2).0, position)?;
                Err(Errno::IO.into())
            }
            StepAdmission::Short => {
                RealDisk.write_at(file, bytes.split_at(bytes.len() / 2).0, position)
            }
        }
    }

    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        self.whole_step()?;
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
        self.whole_step()?;
        RealDisk.set_len(file, len)
    }

    fn sync_data(&self, file: &File) -> io::Result<()> {
        self.whole_step()?;
        let metadata = file.metadata()?;
        let mut bytes = vec![0; usize::try_from(metadata.len()).unwrap_or(usize::MAX)];
        file.read_exact_at(&mut bytes, 0)?;
        let mut state = self.state.lock();
        let number = state.number_of(metadata.ino());
        state.synced.insert(number, bytes);
        Ok(())
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.whole_step()?;
        let mut names = Vec::new();
        let mut state = self.state.lock();
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let metadata = entry.metadata()?;
                let number = state.number_of(metadata.ino());
                names.push(DurableName { name, number, is_directory: metadata.is_dir() });
            }
        }
        let number = state.number_of(std::fs::metadata(path)?.ino());
        state.names.insert(number, names);
        Ok(())
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        for entry in self.list(path)? {
            let child = path.join(&entry.name);
            if entry.is_directory {
                self.sync_all(&child)?;
            } else {
                self.sync_data(&RealDisk.open(&child, OpenMode::Read)?)?;
            }
        }
        self.sync_directory(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.whole_step()?;
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.whole_step()?;
        RealDisk.remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.whole_step()?;
        RealDisk.create_directory(path)?;
        self.state.lock().new_file(std::fs::metadata(path)?.ino());
        Ok(())
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.whole_step()?;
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

    fn admit_mapped_write(&self, bytes: usize) -> usize {
        match self.step() {
            Ok(StepAdmission::Complete | StepAdmission::Short) => bytes,
            Ok(StepAdmission::Partial) => bytes / 2,
            Err(_) => 0,
        }
    }
}
