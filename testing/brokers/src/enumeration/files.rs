//! Copies of files, in memory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Files by their paths. A directory has no bytes.
#[derive(Debug, Default)]
pub(super) struct FileCopies(BTreeMap<PathBuf, Option<Vec<u8>>>);

impl FileCopies {
    /// Copies these files and directory trees, as far as they exist.
    pub(super) fn of<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> io::Result<Self> {
        let mut copies = Self::default();
        paths.into_iter().try_for_each(|path| copies.add(path.clone()))?;
        Ok(copies)
    }

    fn add(&mut self, path: PathBuf) -> io::Result<()> {
        if path.is_dir() {
            std::fs::read_dir(&path)?.try_for_each(|entry| self.add(entry?.path()))?;
            self.0.insert(path, None);
        } else if path.is_file() {
            let bytes = std::fs::read(&path)?;
            self.0.insert(path, Some(bytes));
        }
        Ok(())
    }

    pub(super) fn bytes(&self, path: &Path) -> Option<&[u8]> {
        self.0.get(path)?.as_deref()
    }

    /// Returns the names and bytes of the files that are directly in a directory.
    pub(super) fn files_in(&self, directory: &Path) -> impl Iterator<Item = (&str, &[u8])> {
        let inside = self.0.iter().filter(move |(path, _)| path.parent() == Some(directory));
        inside.filter_map(|(path, bytes)| Some((path.file_name()?.to_str()?, bytes.as_deref()?)))
    }

    /// Replaces the directories that were copied.
    pub(super) fn restore(&self) -> io::Result<()> {
        for (path, bytes) in &self.0 {
            match bytes {
                Some(bytes) => std::fs::write(path, bytes)?,
                None => {
                    if path.exists() {
                        std::fs::remove_dir_all(path)?;
                    }
                    std::fs::create_dir(path)?;
                }
            }
        }
        Ok(())
    }
}
