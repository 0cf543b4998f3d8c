//! Finds, copies and damages the files of nodes.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use milena_protocol::record::run::Batches;

pub const METADATA_LOG: &str = "__cluster_metadata-0";

pub fn first_segment(log: &Path) -> PathBuf {
    log.join("00000000000000000000.log")
}

/// Lists the entries of a directory whose names end with `suffix`, sorted. A missing one is empty.
pub fn files_ending(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut found: Vec<_> = paths.filter(|path| path.to_string_lossy().ends_with(suffix)).collect();
    found.sort();
    found
}

/// Flips the bits of `mask` in a byte of a file, in place.
pub fn flip(path: &Path, position: usize, mask: u8) {
    let byte = fs::read(path).unwrap()[position] ^ mask;
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[byte], position as u64).unwrap();
}

/// Returns the position of a segment's n-th batch.
pub fn batch_position(segment: &Path, n: usize) -> usize {
    Batches::new(&fs::read(segment).unwrap()).take(n).map(|batch| batch.total_bytes()).sum()
}

/// Copies a directory with its permissions and times. `to` may exist.
pub fn copy_directory(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
}

/// Unpacks `testing/nodes/fixtures/NAME.tar.gz` into a new directory.
pub fn unpack(name: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let archive = format!("{}/../nodes/fixtures/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let status = Command::new("tar").args(["-xzf", &archive, "-C"]).arg(directory.path()).status();
    assert!(status.unwrap().success());
    directory
}

/// Makes the next node on a data directory find that the machine has restarted, so that it may
/// have lost its page cache.
pub fn simulate_reboot(directory: &Path) {
    let witness = directory.join("loss-witness");
    let text = fs::read_to_string(&witness).unwrap();
    let (body, _) = text.split_at(text.rfind("crc=").unwrap());
    let other = body.replace("boot.id=", "boot.id=another-");
    let crc = crc32fast::hash(other.as_bytes());
    fs::write(&witness, format!("{other}crc={crc:08x}\n")).unwrap();
}
