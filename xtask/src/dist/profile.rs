//! The profile for profile-guided optimization.
//!
//! No two training runs count the same, so the profile is kept with the sources. Every build of a
//! commit is then optimized alike, and compiles only once.

use std::fs;
use std::io::Read;
use std::path::PathBuf;
use std::time::Duration;

use flate2::read::GzDecoder;
use milena_programs::check::TaskResult;
use milena_programs::program::ExternalProgram;

use super::compiler::Compiler;
use super::failure::cannot;
use super::training;
use super::tree::{gzip, sha256};

const PROFILE: &str = "packaging/profile/milena.profdata.gz";
/// The compiler, target, dependencies and Cargo profiles that the profile was recorded with. The
/// names of all functions depend on them.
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
    for (name, content) in
        [(PROFILE, gzip(&bytes)?), (RECORDED_WITH, inputs(compiler)?.into_bytes())]
    {
        fs::write(root.join(name), content).map_err(cannot("write", &root.join(name)))?;
    }
    println!("recorded {PROFILE}; commit it");
    Ok(())
}

/// Unpacks the stored profile. Returns `None` if it was recorded for another build.
pub fn unpack(compiler: &Compiler<'_>) -> TaskResult<Option<PathBuf>> {
    let root = compiler.root;
    let read = |name| fs::read(root.join(name)).map_err(cannot("read", &root.join(name)));
    if read(RECORDED_WITH)? != inputs(compiler)?.as_bytes() {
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

fn inputs(compiler: &Compiler<'_>) -> TaskResult<String> {
    let (root, target) = (compiler.root, compiler.toolchain.architecture.rust_target());
    let rustc = ExternalProgram::new("rustc", LIMIT).arg("--version").current_dir(root);
    let crates = ExternalProgram::new(env!("CARGO"), LIMIT)
        .args(["tree", "--locked", "--package", "milena", "--edges", "no-dev"])
        .args(["--prefix", "depth", "--format", "{p} {f}", "--color", "never"])
        .current_dir(root)
        .run_for_stdout()?
        .replace(&*root.to_string_lossy(), "");
    let crates = sha256(crates.as_bytes());
    let path = root.join("Cargo.toml");
    let manifest = fs::read_to_string(&path).map_err(cannot("read", &path))?;
    let settings = sha256(build_settings(&manifest).join("\n").as_bytes());
    let version = rustc.run_for_stdout()?;
    Ok(format!("{version}{target}\ndependencies {crates}\nsettings {settings}\n"))
}

/// Returns the lines of the Cargo profiles that apply to the packages, without comments.
fn build_settings(manifest: &str) -> Vec<&str> {
    let mut applies = false;
    let lines = manifest.lines().filter(|line| {
        if line.starts_with('[') {
            applies = line.starts_with("[profile.release") || line.starts_with("[profile.packaged");
        }
        applies && !line.is_empty() && !line.starts_with('#')
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_settings_of_the_packages_outdate_a_profile() {
        let manifest = "[profile.release]\n# Why.\npanic = 'abort'\n\n\
                        [profile.dev]\ndebug = false\n\
                        [profile.packaged.package.milena]\nopt-level = 3\n";
        assert_eq!(
            build_settings(manifest),
            [
                "[profile.release]",
                "panic = 'abort'",
                "[profile.packaged.package.milena]",
                "opt-level = 3"
            ]
        );
    }
}
