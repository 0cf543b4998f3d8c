//! Builds the static binary that all packages contain, and collects its version and licences.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;

use super::compiler::{Compiler, static_target};
use super::failure::cannot;
use super::notices;

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(120);

/// Where the binary comes from.
#[derive(Clone, Copy, Debug)]
pub enum BinarySource<'a> {
    /// An existing static binary.
    File(&'a Path),
    /// A build without a profile.
    Plain,
    /// A build that is optimized with this profile.
    Profile(&'a Path),
    /// A build that is optimized with a new profile, which is kept beside the packages.
    Training,
}

/// The binary to package, and its metadata.
#[derive(Debug)]
pub struct ReleaseBuild {
    /// The root of the sources.
    pub root: PathBuf,
    /// The output directory for the packages.
    pub out: PathBuf,
    pub version: String,
    /// The contents of the static binary.
    pub binary: Vec<u8>,
    /// The licences of all crates in the binary.
    pub notices: String,
    /// The modification time of all files, in seconds since the Unix epoch: `SOURCE_DATE_EPOCH`, or
    /// else the time of the last commit.
    pub changed_at: u64,
}

impl ReleaseBuild {
    /// Uses the given static binary, or builds one.
    pub fn of(root: &Path, source: BinarySource<'_>) -> TaskResult<Self> {
        let out = root.join("target/dist");
        fs::create_dir_all(&out).map_err(cannot("make", &out))?;
        let binary = match source {
            BinarySource::File(path) => path.to_owned(),
            BinarySource::Plain => Compiler::for_packages(root)?.build("")?,
            BinarySource::Profile(profile) => Compiler::for_packages(root)?.optimize(profile)?,
            BinarySource::Training => Compiler::for_packages(root)?.train_and_optimize(&out)?,
        };
        let binary = fs::read(&binary).map_err(cannot("read", &binary))?;
        let program = out.join("milena");
        fs::write(&program, &binary)
            .and_then(|()| fs::set_permissions(&program, Permissions::from_mode(0o755)))
            .map_err(cannot("write", &program))?;
        Ok(Self {
            root: root.to_owned(),
            out,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            binary,
            notices: notices::of(root, &static_target())?,
            changed_at: changed_at(root)?,
        })
    }

    /// Reads a source file as text.
    pub fn text(&self, path: &str) -> TaskResult<String> {
        fs::read_to_string(self.root.join(path))
            .map_err(TaskError::context(format!("cannot read {path}")))
    }

    /// Writes a package and returns its path.
    pub fn write(&self, name: &str, bytes: &[u8]) -> TaskResult<PathBuf> {
        let path = self.out.join(name);
        fs::write(&path, bytes).map_err(cannot("write", &path))?;
        Ok(path)
    }
}

/// Returns the architecture name used in Debian packages and images.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn changed_at(root: &Path) -> TaskResult<u64> {
    let seconds = match std::env::var("SOURCE_DATE_EPOCH") {
        Ok(seconds) => seconds,
        Err(_) => ExternalProgram::new("git", LIMIT)
            .args(["log", "-1", "--format=%ct"])
            .current_dir(root)
            .run_for_stdout()
            .map_err(TaskError::context("set SOURCE_DATE_EPOCH, or build from a clone"))?,
    };
    seconds.trim().parse().map_err(TaskError::context("the time of the sources is not a number"))
}
