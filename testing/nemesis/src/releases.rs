//! The binaries of earlier releases, which are built from the Git history once.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::error::RunResult;
use crate::tool;

/// The commits that were released, oldest first.
pub const RELEASES: [&str; 6] =
    ["132bc03", "48073fed", "9afe7236", "e879711d", "fcfde497", "b9232a9a"];

/// Returns the given file, or `target/upgrade/COMMIT/milena`, which is built unless it exists.
pub fn binary(root: &Path, commit_or_file: &str) -> RunResult<PathBuf> {
    if !RELEASES.contains(&commit_or_file) {
        return Path::new(commit_or_file).canonicalize().map_err(|_| {
            format!("{commit_or_file} is neither a file nor one of {}", RELEASES.join(", ")).into()
        });
    }
    let directory = root.join("target/upgrade").join(commit_or_file);
    fs::create_dir_all(&directory)?;
    // Rows can run side by side.
    let lock = fs::File::create(directory.join("lock"))?;
    lock.lock()?;
    let binary = directory.join("milena");
    if !binary.exists() {
        build(root, commit_or_file, &binary)
            .map_err(|error| format!("cannot build {commit_or_file}: {error}"))?;
    }
    Ok(binary)
}

fn build(root: &Path, commit: &str, binary: &Path) -> RunResult {
    eprintln!("building {commit}");
    let sources = std::path::absolute(binary.with_file_name("sources"))?;
    let archive = sources.join("sources.tar");
    fs::create_dir_all(&sources)?;
    let mut git = Command::new("git");
    tool::run(git.current_dir(root).args(["archive", "--output"]).arg(&archive).arg(commit), "")?;
    tool::run(Command::new("tar").current_dir(&sources).arg("-xf").arg(&archive), "")?;
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(&sources).env("CARGO_TARGET_DIR", sources.join("target"));
    tool::run(cargo.args(["build", "--quiet", "--locked", "--release", "-p", "milena"]), "")?;
    fs::rename(sources.join("target/release/milena"), binary)?;
    Ok(fs::remove_dir_all(&sources)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_release_is_used_and_another_commit_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        let stored = root.path().join("target/upgrade/132bc03/milena");
        fs::create_dir_all(stored.parent().unwrap()).unwrap();
        fs::write(&stored, "").unwrap();
        assert_eq!(binary(root.path(), "132bc03").unwrap(), stored);
        assert!(binary(root.path(), "abc1234").is_err());
    }
}
