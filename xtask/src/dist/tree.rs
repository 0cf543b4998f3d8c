//! The files of a package, and their tar archive. The same files give the same bytes.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::Path;

use flate2::{Compression, GzBuilder};
use milena_programs::check::{TaskError, TaskResult};
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

use super::failure::cannot;

/// The owner of most files: root.
const ROOT: u64 = 0;

/// Files, directories and links by path, without the leading slash.
#[derive(Debug, Default)]
pub struct FileTree {
    /// Sorted by path, so that each directory comes before its content.
    entries: BTreeMap<String, TreeEntry>,
}

#[derive(Debug)]
struct TreeEntry {
    content: EntryContent,
    mode: u32,
    owner: u64,
    group: u64,
}

#[derive(Debug)]
enum EntryContent {
    Directory,
    File(Vec<u8>),
    Link(String),
}

impl FileTree {
    /// Adds a directory and any missing parents.
    pub fn directory(&mut self, path: &str, mode: u32) {
        self.add(path, mode, EntryContent::Directory);
    }

    /// Adds a file and any missing parent directories.
    pub fn file(&mut self, path: &str, mode: u32, bytes: impl Into<Vec<u8>>) {
        self.add(path, mode, EntryContent::File(bytes.into()));
    }

    /// Adds a symbolic link and any missing parent directories.
    pub fn link(&mut self, path: &str, target: &str) {
        self.add(path, 0o777, EntryContent::Link(target.to_owned()));
    }

    /// Adds a copy of a local file.
    pub fn copy(&mut self, path: &str, mode: u32, source: &Path) -> TaskResult {
        let bytes = fs::read(source).map_err(cannot("read", source))?;
        self.file(path, mode, bytes);
        Ok(())
    }

    pub fn contains_path(&self, path: &str) -> bool {
        self.entries.contains_key(path)
    }

    /// Changes the owner and group of a directory and its current content.
    pub fn chown_recursive(&mut self, directory: &str, owner: u64) {
        let inside = format!("{directory}/");
        for (path, entry) in &mut self.entries {
            if path == directory || path.starts_with(&inside) {
                (entry.owner, entry.group) = (owner, owner);
            }
        }
    }

    /// Gives the root group the owner's permissions on a path.
    pub fn share_with_root_group(&mut self, path: &str) {
        if let Some(entry) = self.entries.get_mut(path) {
            entry.group = ROOT;
            entry.mode |= (entry.mode & 0o700) >> 3;
        }
    }

    /// Returns the path and content of each regular file.
    pub fn files(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.entries.iter().filter_map(|(path, entry)| match &entry.content {
            EntryContent::File(bytes) => Some((path.as_str(), bytes.as_slice())),
            EntryContent::Directory | EntryContent::Link(_) => None,
        })
    }

    /// Returns the total size of all files.
    pub fn bytes(&self) -> usize {
        self.files().map(|(_, bytes)| bytes.len()).sum()
    }

    /// Builds the tar archive. All files get this modification time, in seconds since the Unix
    /// epoch.
    pub fn archive(&self, changed_at: u64) -> TaskResult<Vec<u8>> {
        let mut archive = Builder::new(Vec::new());
        for (path, entry) in &self.entries {
            let mut header = Header::new_gnu();
            header.set_mode(entry.mode);
            header.set_uid(entry.owner);
            header.set_gid(entry.group);
            header.set_mtime(changed_at);
            header.set_size(0);
            let added = match &entry.content {
                EntryContent::Directory => {
                    header.set_entry_type(EntryType::Directory);
                    archive.append_data(&mut header, format!("{path}/"), [].as_slice())
                }
                EntryContent::File(bytes) => {
                    header.set_size(bytes.len() as u64);
                    archive.append_data(&mut header, path, bytes.as_slice())
                }
                EntryContent::Link(target) => {
                    header.set_entry_type(EntryType::Symlink);
                    archive.append_link(&mut header, path, target)
                }
            };
            added.map_err(TaskError::context(format!("cannot archive {path}")))?;
        }
        archive.into_inner().map_err(TaskError::context("cannot end an archive"))
    }

    fn add(&mut self, path: &str, mode: u32, content: EntryContent) {
        for (end, _) in path.match_indices('/') {
            let above = TreeEntry {
                content: EntryContent::Directory,
                mode: 0o755,
                owner: ROOT,
                group: ROOT,
            };
            self.entries.entry(path[..end].to_owned()).or_insert(above);
        }
        self.entries.insert(path.to_owned(), TreeEntry { content, mode, owner: ROOT, group: ROOT });
    }
}

/// Compresses bytes with gzip, without a file name or timestamp.
pub fn gzip(bytes: &[u8]) -> TaskResult<Vec<u8>> {
    let mut packer = GzBuilder::new().write(Vec::new(), Compression::best());
    let packed = packer.write_all(bytes).and_then(|()| packer.finish());
    packed.map_err(TaskError::context("cannot compress"))
}

/// Returns the SHA-256 checksum in hexadecimal digits.
pub fn sha256(bytes: &[u8]) -> String {
    let digits: Vec<String> =
        Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect();
    digits.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The same commit must give identical packages.
    #[test]
    fn the_order_of_additions_does_not_matter() {
        let mut one = FileTree::default();
        one.file("usr/bin/milena", 0o755, "program");
        one.link("bin", "usr/bin");
        one.directory("var/lib/milena", 0o750);
        let mut other = FileTree::default();
        other.directory("var/lib/milena", 0o750);
        other.link("bin", "usr/bin");
        other.file("usr/bin/milena", 0o755, "program");
        let packed = |tree: &FileTree| gzip(&tree.archive(1).unwrap()).unwrap();
        assert_eq!(packed(&one), packed(&other));
    }

    /// The broker must be able to write its data directory, and other users must not read it.
    #[test]
    fn modes_and_owners_are_kept() {
        let mut tree = FileTree::default();
        tree.directory("var/lib/milena", 0o750);
        tree.file("var/lib/milena/file", 0o640, "text");
        tree.chown_recursive("var/lib/milena", 1000);
        let bytes = tree.archive(7).unwrap();
        let mut archive = tar::Archive::new(bytes.as_slice());
        let found: Vec<_> = archive
            .entries()
            .unwrap()
            .map(|entry| {
                let entry = entry.unwrap();
                let header = entry.header();
                let path = entry.path().unwrap().display().to_string();
                (path, header.mode().unwrap(), header.uid().unwrap(), header.mtime().unwrap())
            })
            .collect();
        let expected = [
            ("var/", 0o755, 0, 7),
            ("var/lib/", 0o755, 0, 7),
            ("var/lib/milena/", 0o750, 1000, 7),
            ("var/lib/milena/file", 0o640, 1000, 7),
        ];
        assert_eq!(
            found,
            expected.map(|(path, mode, owner, at)| (path.to_owned(), mode, owner, at))
        );
    }
}
