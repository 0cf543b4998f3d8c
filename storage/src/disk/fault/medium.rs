//! What the medium under a [`FaultDisk`](super::FaultDisk) holds: the contents of each file and the
//! entries of each directory as of their last sync. The real files are its page cache.
//!
//! A dirty page is one that differs from the medium, so writes through memory maps need no hook.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The unit in which the kernel writes back, and marks as clean.
const PAGE_BYTES: usize = 4096;
/// The unit that a drive writes atomically.
const SECTOR_BYTES: usize = 512;

/// Inode numbers are reused, so each new file and directory gets a unique number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FileNumber(u64);

/// A name in a directory.
#[derive(Clone, Debug)]
struct Name {
    name: String,
    number: FileNumber,
    is_directory: bool,
}

#[derive(Debug, Default)]
struct StoredFile {
    bytes: Vec<u8>,
    /// The shortest length to which the file was truncated since its last sync.
    truncated_to: Option<usize>,
    /// The pages that are clean although their write failed, by index, as the cache has them.
    unwritten: BTreeMap<usize, Vec<u8>>,
}

/// What a sync has replaced.
#[derive(Debug)]
enum Replaced {
    File(FileNumber, StoredFile),
    Directory(FileNumber, Vec<Name>),
}

/// Which unsynced changes reach the medium before the page cache is lost.
pub(super) enum Survivors<'a> {
    None,
    All,
    /// Chosen with these random numbers.
    Random(&'a mut dyn FnMut() -> u64),
}

impl Survivors<'_> {
    /// Decides on one change, which survives in `eighths` of 8 random cases.
    fn includes(&mut self, eighths: u64) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Random(draw) => draw() % 8 < eighths,
        }
    }

    /// Returns the share of a file's sectors that survive, in eighths.
    fn share(&mut self) -> u64 {
        let Self::Random(draw) = self else { return 0 };
        [0, 1, 4, 7, 8].get((draw() % 5) as usize).copied().unwrap_or(0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Medium {
    files: HashMap<FileNumber, StoredFile>,
    names: HashMap<FileNumber, Vec<Name>>,
    /// By inode.
    numbers: HashMap<u64, FileNumber>,
    next_number: u64,
    /// The syncs that only the drive's cache holds, the oldest first.
    drive_cache: VecDeque<Replaced>,
    pub(super) drive_cache_syncs: usize,
}

impl Medium {
    /// Notes that an inode belongs to a new file or directory.
    pub(super) fn create(&mut self, inode: u64) {
        self.numbers.remove(&inode);
    }

    fn number_of(&mut self, inode: u64) -> FileNumber {
        *self.numbers.entry(inode).or_insert_with(|| {
            self.next_number += 1;
            FileNumber(self.next_number)
        })
    }

    fn file(&mut self, inode: u64) -> &mut StoredFile {
        let number = self.number_of(inode);
        self.files.entry(number).or_default()
    }

    /// Makes the pages of a range dirty, even if their bytes stay the same.
    pub(super) fn write(&mut self, inode: u64, position: usize, len: usize) {
        let pages = position / PAGE_BYTES..(position + len).div_ceil(PAGE_BYTES);
        self.file(inode).unwritten.retain(|index, _| len == 0 || !pages.contains(index));
    }

    pub(super) fn truncate(&mut self, inode: u64, len: usize) {
        let file = self.file(inode);
        file.truncated_to = Some(file.truncated_to.map_or(len, |before| before.min(len)));
        file.unwritten.retain(|index, _| index * PAGE_BYTES < len);
    }

    pub(super) fn sync_file(&mut self, inode: u64, cache: Vec<u8>) {
        let file = self.file(inode);
        let bytes = file.written_back(cache);
        let unwritten = std::mem::take(&mut file.unwritten);
        let old = std::mem::replace(file, StoredFile { bytes, truncated_to: None, unwritten });
        let number = self.number_of(inode);
        self.note_sync(Replaced::File(number, old));
    }

    /// Marks the dirty pages of a file as clean without writing them. Returns whether it had any.
    pub(super) fn fail_sync(&mut self, inode: u64, cache: &[u8]) -> bool {
        let file = self.file(inode);
        let (old, new) = (file.resized(cache.len()), file.written_back(cache.to_vec()));
        let pages = old.chunks(PAGE_BYTES).zip(new.chunks(PAGE_BYTES)).enumerate();
        let dirty = pages.filter(|(_, (old, new))| old != new);
        file.unwritten.extend(dirty.map(|(index, (_, new))| (index, padded(new))));
        old != new
    }

    pub(super) fn sync_directory(&mut self, path: &Path) -> io::Result<()> {
        let (number, names) = (self.number_of(std::fs::metadata(path)?.ino()), self.list(path)?);
        let old = self.names.insert(number, names).unwrap_or_default();
        self.note_sync(Replaced::Directory(number, old));
        Ok(())
    }

    /// Sorted, so that the same random numbers have the same effect on every file system.
    fn list(&mut self, path: &Path) -> io::Result<Vec<Name>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let metadata = entry.metadata()?;
                let number = self.number_of(metadata.ino());
                names.push(Name { name, number, is_directory: metadata.is_dir() });
            }
        }
        names.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(names)
    }

    fn note_sync(&mut self, replaced: Replaced) {
        self.drive_cache.push_back(replaced);
        self.drive_cache.drain(..self.drive_cache.len().saturating_sub(self.drive_cache_syncs));
    }

    /// Undoes the syncs in the drive's cache.
    pub(super) fn lose_drive_cache(&mut self) {
        while let Some(replaced) = self.drive_cache.pop_back() {
            match replaced {
                Replaced::Directory(number, names) => _ = self.names.insert(number, names),
                Replaced::File(number, old) => {
                    let file = self.files.entry(number).or_default();
                    file.bytes = old.bytes;
                    file.truncated_to = file.truncated_to.into_iter().chain(old.truncated_to).min();
                }
            }
        }
    }

    /// Replaces everything under `root` by what the medium has once the survivors are written.
    pub(super) fn drop_page_cache(
        &mut self,
        root: &Path,
        mut survivors: Survivors<'_>,
    ) -> io::Result<()> {
        let number = self.number_of(std::fs::metadata(root)?.ino());
        if !matches!(survivors, Survivors::None) {
            self.write_back((root, number), &mut survivors)?;
        }
        std::fs::remove_dir_all(root)?;
        let Self { next_number, drive_cache_syncs, .. } = *self;
        let empty = Self { next_number, drive_cache_syncs, ..Self::default() };
        let old = std::mem::replace(self, empty);
        self.restore((root.to_owned(), number), &old)
    }

    fn write_back(
        &mut self,
        (directory, number): (&Path, FileNumber),
        survivors: &mut Survivors<'_>,
    ) -> io::Result<()> {
        let names = self.list(directory)?;
        for Name { name, number, is_directory } in &names {
            let path = directory.join(name);
            if *is_directory {
                self.write_back((&path, *number), survivors)?;
            } else if path.is_file() {
                self.files.entry(*number).or_default().tear(std::fs::read(path)?, survivors);
            }
        }
        // ext4 and XFS persist the changes of a directory in order.
        if survivors.includes(4) {
            self.names.insert(number, names);
        }
        Ok(())
    }

    fn restore(
        &mut self,
        (directory, number): (PathBuf, FileNumber),
        old: &Self,
    ) -> io::Result<()> {
        std::fs::create_dir_all(&directory)?;
        self.numbers.insert(std::fs::metadata(&directory)?.ino(), number);
        let Some(names) = old.names.get(&number) else { return Ok(()) };
        self.names.insert(number, names.clone());
        for Name { name, number, is_directory } in names {
            let path = directory.join(name);
            if *is_directory {
                self.restore((path, *number), old)?;
                continue;
            }
            let bytes = old.files.get(number).map(|file| file.bytes.clone()).unwrap_or_default();
            std::fs::write(&path, &bytes)?;
            self.numbers.insert(std::fs::metadata(&path)?.ino(), *number);
            self.files.insert(*number, StoredFile { bytes, ..StoredFile::default() });
        }
        Ok(())
    }
}

impl StoredFile {
    /// Returns the medium's bytes once the file's truncations and its new length are durable.
    fn resized(&self, len: usize) -> Vec<u8> {
        let kept = self.bytes.len().min(self.truncated_to.unwrap_or(usize::MAX)).min(len);
        let mut bytes = vec![0; len];
        bytes.split_at_mut(kept).0.copy_from_slice(self.bytes.split_at(kept).0);
        bytes
    }

    /// Returns the medium's bytes once all dirty pages are written.
    fn written_back(&mut self, mut cache: Vec<u8>) -> Vec<u8> {
        if self.unwritten.is_empty() {
            return cache;
        }
        let old = self.resized(cache.len());
        let pages = cache.chunks_mut(PAGE_BYTES).zip(old.chunks(PAGE_BYTES)).enumerate();
        for (index, (page, old)) in pages {
            match self.unwritten.get(&index) {
                Some(clean) if *clean == padded(page) => page.copy_from_slice(old),
                // A write through a memory map has made it dirty again.
                _ => _ = self.unwritten.remove(&index),
            }
        }
        cache
    }

    /// Writes the surviving sectors, and perhaps the length.
    fn tear(&mut self, cache: Vec<u8>, survivors: &mut Survivors<'_>) {
        let mut new = self.written_back(cache);
        if new == self.bytes {
            return;
        }
        if survivors.includes(4) {
            self.bytes = self.resized(new.len());
        } else {
            // What was written after a truncation is in other blocks.
            new.truncate(self.truncated_to.unwrap_or(usize::MAX));
        }
        let share = survivors.share();
        for (old, new) in self.bytes.chunks_mut(SECTOR_BYTES).zip(new.chunks(SECTOR_BYTES)) {
            let len = old.len().min(new.len());
            let (old, new) = (old.split_at_mut(len).0, new.split_at(len).0);
            if old != new && survivors.includes(share) {
                old.copy_from_slice(new);
            }
        }
    }
}

fn padded(page: &[u8]) -> Vec<u8> {
    let mut page = page.to_vec();
    page.resize(PAGE_BYTES, 0);
    page
}
