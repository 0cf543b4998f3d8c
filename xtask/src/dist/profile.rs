//! The profile for profile-guided optimization.
//!
//! No two training runs count the same, so the profile is kept with the sources. Every build of a
//! commit is then optimized alike, and compiles only once.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::read::GzDecoder;
use milena_programs::check::TaskResult;
use milena_programs::program::ExternalProgram;

use super::compiler::{Compiler, target};
use super::failure::cannot;
use super::training;
use super::tree::{gzip, sha256};

const PROFILE: &str = "packaging/profile/milena.profdata.gz";
/// The compiler, target and dependencies that the profile was recorded with. The names of all
/// functions depend on them.
const RECORDED_WITH: &str = "packaging/profile/recorded-with.txt";
const LIMIT: Duration = Duration::from_secs(120);

/// Records a profile and stores it in the sources.
pub fn record(compiler: &Compiler<'_>) -> TaskResult {
    let root = compiler.root;
    // Installed first, because the instrumented build takes long.
    let profdata = compiler.toolchain.profdata()?;
    let merged = root.join("target/toolchain/milena.profdata");
    training::record(root, &compiler.instrument()?, &profdata, &merged)?;
    let bytes = fs::read(&merged).map_err(cannot("read", &merged))?;
    for (name, content) in [(PROFILE, gzip(&bytes)?), (RECORDED_WITH, inputs(root)?.into_bytes())] {
        fs::write(root.join(name), content).map_err(cannot("write", &root.join(name)))?;
    }
    println!("recorded {PROFILE}; commit it");
    Ok(())
}

/// Unpacks the stored profile. Returns `None` if it was recorded for another build.
pub fn unpack(root: &Path) -> TaskResult<Option<PathBuf>> {
    let read = |name| fs::read(root.join(name)).map_err(cannot("read", &root.join(name)));
    if read(RECORDED_WITH)? != inputs(root)?.as_bytes() {
        return Ok(None);
    }
    let (packed, mut bytes) = (read(PROFILE)?, Vec::new());
    let unpacked = GzDecoder::new(packed.as_slice()).read_to_end(&mut bytes);
    unpacked.map_err(cannot("unpack", &root.join(PROFILE)))?;
    // Cargo rebuilds if the name or the modification time changes.
    let path = root.join(format!("target/toolchain/{}.profdata", &sha256(&bytes)[..16]));
    if fs::read(&path).ok().as_ref() != Some(&bytes) {
        fs::write(&path, bytes).map_err(cannot("write", &path))?;
    }
    Ok(Some(path))
}

fn inputs(root: &Path) -> TaskResult<String> {
    let rustc = ExternalProgram::new("rustc", LIMIT).arg("--version").current_dir(root);
    let crates = ExternalProgram::new(env!("CARGO"), LIMIT)
        .args(["tree", "--locked", "--package", "milena", "--edges", "no-dev"])
        .args(["--prefix", "depth", "--format", "{p} {f}", "--color", "never"])
        .current_dir(root)
        .run_for_stdout()?
        .replace(&*root.to_string_lossy(), "");
    let crates = sha256(crates.as_bytes());
    Ok(format!("{}{}\ndependencies {crates}\n", rustc.run_for_stdout()?, target()))
}
