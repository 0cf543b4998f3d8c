//! The contents of a directory in memory, from which each execution gets a fresh copy.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

const PIECE_BYTES: usize = 1024;
const MAX_PIECES: usize = 8;

/// The content of a file, of which most is often preallocated.
#[derive(Clone, Default)]
pub struct StoredFile {
    /// The bytes before the trailing zeros.
    pub bytes: Vec<u8>,
    pub length: usize,
}

impl StoredFile {
    pub fn new(mut bytes: Vec<u8>) -> Self {
        let length = bytes.len();
        if length > PIECE_BYTES {
            // Whole blocks first, which is fast without optimization too.
            while bytes.ends_with(&[0; 512]) {
                bytes.truncate(bytes.len() - 512);
            }
            bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
        }
        Self { bytes, length }
    }

    /// Returns the pieces that are worth mutating, with their positions.
    pub fn pieces(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let pieces = (0..).step_by(PIECE_BYTES).zip(self.bytes.chunks(PIECE_BYTES));
        pieces.filter(|(_, piece)| piece.iter().any(|byte| *byte != piece[0])).take(MAX_PIECES)
    }

    /// Returns the file with another piece. It replaces a small file, and overwrites a part of a
    /// large one.
    pub fn with_piece(&self, position: usize, piece: &[u8]) -> Self {
        if self.length <= PIECE_BYTES {
            return Self { bytes: piece.to_vec(), length: piece.len() };
        }
        let (mut bytes, end) = (self.bytes.clone(), position + piece.len());
        bytes.resize(bytes.len().max(end), 0);
        bytes[position..end].copy_from_slice(piece);
        Self { bytes, length: self.length.max(end) }
    }

    pub fn write(&self, path: &Path) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(&self.bytes)?;
        file.set_len(self.length as u64)
    }
}

/// The files of a directory and of its logs, by their relative paths.
pub struct DirectoryImage(pub BTreeMap<String, StoredFile>);

impl DirectoryImage {
    pub fn read(root: &Path) -> io::Result<Self> {
        let (mut files, mut folders) = (BTreeMap::new(), vec![root.to_owned()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path.is_dir() {
                    folders.push(path);
                } else if let Ok(name) = path.strip_prefix(root) {
                    files.insert(name.display().to_string(), StoredFile::new(fs::read(&path)?));
                }
            }
        }
        Ok(Self(files))
    }

    /// Creates the files in `root`, with the folder of one log.
    pub fn write(&self, root: &Path, log: &str) -> io::Result<()> {
        fs::create_dir(root.join(log))?;
        self.0.iter().try_for_each(|(name, file)| file.write(&root.join(name)))
    }
}
