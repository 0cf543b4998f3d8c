//! The codec of Milena's own small state files, and the rule for one that is damaged.
//!
//! A file has text, a format version, and the CRC-32 of both in eight hexadecimal digits:
//!
//! | [`Frame`] | bytes |
//! |---|---|
//! | `Line` | `1 TEXT CRC\n` |
//! | `Trailer`, `OptionalTrailer` | `TEXT` `format=1\n` `crc=CRC\n` |
//! | `Detached` | `TEXT`, and the trailer in the file `NAME.crc` |
//! | `Unframed` | `TEXT` |
//!
//! A file is valid, missing or damaged. One that cannot be read, fails its checksum, has another
//! version or does not parse is damaged. It is copied to `NAME.damaged` and reported, and its owner
//! assumes the most cautious value that it could have had. It stays in place until it is written
//! again, so a restart assumes the same.

use std::io;
use std::path::{Path, PathBuf};

use super::checkpoint::{DurabilityLevel, replace_atomically};
pub use super::operations::DamagedFile;
use super::operations::{Disk, OpenMode};
use super::paths::with_suffix;

const LINE_VERSION: &str = "1 ";
const VERSION_KEY: &str = "format=";
pub(crate) const VERSION_LINE: &str = "format=1\n";
pub(crate) const CHECKSUM_KEY: &str = "crc=";

/// Where a file has its version and its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Around its only line.
    Line,
    /// In its last two lines.
    Trailer,
    /// The same, unless the file is plain text. For files that are read before their directory is
    /// migrated, or that an operator may write.
    OptionalTrailer,
    /// In a second file, unless the first needs none or a crash came between them.
    Detached,
    /// Nowhere, or in a format of the file's own.
    Unframed,
}

impl Frame {
    /// Reads a file, or returns `None` if it is missing.
    ///
    /// # Errors
    /// Fails if the file is damaged, which includes text that `parse` rejects.
    pub fn read<T>(
        self,
        disk: &dyn Disk,
        path: &Path,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, DamagedFile> {
        let Some(bytes) = self.read_bytes(disk, path)? else { return Ok(None) };
        match self.decode(&bytes).and_then(parse) {
            Some(value) => Ok(Some(value)),
            None => Err(keep_damaged(disk, path, &bytes)),
        }
    }

    /// Replaces a file atomically.
    ///
    /// # Errors
    /// Fails on a disk error. The file then has the old or the new text.
    pub fn replace(
        self,
        disk: &dyn Disk,
        path: &Path,
        text: &str,
        survives: DurabilityLevel,
    ) -> io::Result<()> {
        let framed = self.encode(text);
        if self != Self::Detached {
            return replace_atomically(disk, path, framed.as_bytes(), survives);
        }
        let (text, trailer) = framed.as_bytes().split_at(text.len());
        remove_trailer(disk, path)?;
        replace_atomically(disk, path, text, survives)?;
        replace_atomically(disk, &trailer_path(path), trailer, survives)
    }

    /// Frames a text, which ends with a line feed unless it is a [`Frame::Line`].
    pub(crate) fn encode(self, text: &str) -> String {
        match self {
            Self::Line => with_checksum(&format!("{LINE_VERSION}{text}"), " "),
            Self::Unframed => text.to_owned(),
            _ => with_checksum(&format!("{text}{VERSION_LINE}"), CHECKSUM_KEY),
        }
    }

    fn decode(self, bytes: &[u8]) -> Option<&str> {
        let file = std::str::from_utf8(bytes).ok()?;
        if self == Self::Unframed {
            return Some(file);
        }
        if self == Self::Line {
            return without_checksum(file, " ")?.strip_prefix(LINE_VERSION);
        }
        let text = match without_checksum(file, CHECKSUM_KEY) {
            Some(checked) => checked.strip_suffix(VERSION_LINE)?,
            None if self == Self::Trailer => return None,
            None => file,
        };
        is_plain_text(text).then_some(text)
    }

    fn read_bytes(self, disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, DamagedFile> {
        let Some(mut bytes) = read_if_present(disk, path)? else { return Ok(None) };
        if self == Self::Detached {
            bytes.extend(read_if_present(disk, &trailer_path(path))?.unwrap_or_default());
        }
        Ok(Some(bytes))
    }
}

/// Whether a text has whole lines, and no remains of a trailer.
pub(crate) fn is_plain_text(text: &str) -> bool {
    let is_of_trailer =
        |line: &str| line.starts_with(VERSION_KEY) || line.starts_with(CHECKSUM_KEY);
    let is_whole = (text.is_empty() || text.ends_with('\n')) && !text.contains('\0');
    is_whole && !text.lines().any(is_of_trailer)
}

/// Whether two random ids differ in so few bytes that one must be a damaged copy of the other.
pub(crate) fn is_same_id(first: &[u8], second: &[u8]) -> bool {
    first.len() == second.len() && first.iter().zip(second).filter(|(a, b)| a != b).count() <= 2
}

/// Returns the path of the trailer of a [`Frame::Detached`].
pub fn trailer_path(path: &Path) -> PathBuf {
    with_suffix(path, ".crc")
}

/// Removes the trailer of a [`Frame::Detached`], before its file is removed or written without one.
pub(crate) fn remove_trailer(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let trailer = trailer_path(path);
    if trailer.exists() { disk.remove_if_present(&trailer) } else { Ok(()) }
}

fn with_checksum(checked: &str, separator: &str) -> String {
    format!("{checked}{separator}{:08x}\n", crc32fast::hash(checked.as_bytes()))
}

pub(crate) fn without_checksum<'a>(file: &'a str, separator: &str) -> Option<&'a str> {
    let (checked, _) = file.rsplit_once(separator)?;
    (with_checksum(checked, separator) == file).then_some(checked)
}

fn read_if_present(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, DamagedFile> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    // A read also fails without a free descriptor or in an unreadable directory, file or not.
    let is_unseen = || {
        let found = path.symlink_metadata();
        found.is_err_and(|error| matches!(error.kind(), NotFound | PermissionDenied))
    };
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        // An error of the directory is reported when that is opened.
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) || is_unseen() => Ok(None),
        Err(cause) => {
            let damaged = DamagedFile { path: path.to_owned(), cause };
            disk.report_damaged_file(&damaged);
            Err(damaged)
        }
    }
}

/// Copies a damaged file and reports it, unless that has been done.
pub(crate) fn keep_damaged(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> DamagedFile {
    let cause = "the file is damaged, or a later release wrote it";
    let cause = io::Error::new(io::ErrorKind::InvalidData, cause);
    let (damaged, copy) = (DamagedFile { path: path.into(), cause }, with_suffix(path, ".damaged"));
    if !std::fs::read(&copy).is_ok_and(|kept| kept == bytes) {
        // The copy only serves an operator, so a full disk must not stop the start.
        let _ = disk.open(&copy, OpenMode::Replace).and_then(|it| disk.write_at(&it, bytes, 0));
        disk.report_damaged_file(&damaged);
    }
    damaged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{FaultDisk, InjectedFault, RealDisk};

    const FRAMES: [(Frame, &str); 4] = [
        (Frame::Line, "id 1234"),
        (Frame::Trailer, "a=12\nb=34\n"),
        (Frame::OptionalTrailer, "a=12\nb=34\n"),
        (Frame::Detached, "1234\n"),
    ];

    fn read(frame: Frame, path: &Path) -> Result<Option<String>, DamagedFile> {
        frame.read(&RealDisk, path, |text| Some(text.to_owned()))
    }

    #[test]
    fn every_flipped_bit_is_damage() {
        for (frame, text) in FRAMES {
            let framed = frame.encode(text).into_bytes();
            assert_eq!(frame.decode(&framed), Some(text));
            for bit in 0..framed.len() * 8 {
                let mut damaged = framed.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(frame.decode(&damaged), None, "{frame:?}, bit {bit}");
            }
        }
    }

    /// A file that is cut at the end of a line of its text looks like one without a trailer.
    #[test]
    fn a_zeroed_or_truncated_end_is_damage() {
        for (frame, text) in FRAMES {
            let framed = frame.encode(text).into_bytes();
            let is_optional = matches!(frame, Frame::OptionalTrailer | Frame::Detached);
            for len in 0..framed.len() {
                let mut damaged = framed[..len].to_vec();
                let is_line_end = len == 0 || text.get(..len).is_some_and(|it| it.ends_with('\n'));
                let is_accepted = frame.decode(&damaged).is_some();
                assert_eq!(is_accepted, is_optional && is_line_end, "{frame:?}, {len} bytes");
                damaged.resize(framed.len(), 0);
                assert_eq!(frame.decode(&damaged), None, "{frame:?}, zeros from {len}");
            }
        }
    }

    #[test]
    fn a_later_version_is_not_read() {
        assert_eq!(Frame::Line.decode(with_checksum("2 id", " ").as_bytes()), None);
        let later = with_checksum("a=1\nformat=2\n", CHECKSUM_KEY);
        assert_eq!(Frame::OptionalTrailer.decode(later.as_bytes()), None);
    }

    #[test]
    fn a_damaged_file_is_copied_and_stays_damaged() {
        for (frame, text) in FRAMES {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("state");
            assert_eq!(read(frame, &path).unwrap(), None);
            frame.replace(&RealDisk, &path, text, DurabilityLevel::ProcessCrash).unwrap();
            assert_eq!(read(frame, &path).unwrap().as_deref(), Some(text));
            let damaged = std::fs::read_to_string(&path).unwrap().replacen("12", "13", 1);
            std::fs::write(&path, &damaged).unwrap();
            assert!(read(frame, &path).is_err() && read(frame, &path).is_err(), "{frame:?}");
            let kept = std::fs::read_to_string(directory.path().join("state.damaged")).unwrap();
            assert!(kept.starts_with(&damaged), "{frame:?}");
        }
    }

    #[test]
    fn a_crash_between_a_file_and_its_trailer_is_no_damage() {
        for step in 1..=11 {
            let (directory, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
            let path = directory.path().join("state");
            let replace =
                |text| Frame::Detached.replace(&disk, &path, text, DurabilityLevel::PowerLoss);
            replace("old\n").unwrap();
            disk.fail_in(step, InjectedFault::Crash);
            assert!(replace("new\n").is_err(), "step {step}");
            assert!(read(Frame::Detached, &path).unwrap().is_some(), "step {step}");
            disk.cut_power(directory.path()).unwrap();
            assert!(read(Frame::Detached, &path).unwrap().is_some(), "step {step}");
        }
    }
}
