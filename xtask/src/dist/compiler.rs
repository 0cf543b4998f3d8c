//! Compiles the binary with the Cargo profile of the packages.

use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::failure::cannot;
use super::training;

/// How long a build may take.
const LIMIT: Duration = Duration::from_secs(3600);
/// Loops over bytes have nearly all counts of a profile. With LLVM's default of 99 %, code that
/// runs once per request would not count as hot.
const HOT_CUTOFF: &str = "-Cllvm-args=-profile-summary-cutoff-hot=999500";

/// The sources, and the platform to compile them for.
#[derive(Debug)]
pub struct Compiler<'a> {
    root: &'a Path,
    target: String,
}

impl<'a> Compiler<'a> {
    /// Installs what a statically linked binary needs.
    pub fn for_packages(root: &'a Path) -> TaskResult<Self> {
        let target = static_target();
        packages::musl()?;
        ExternalProgram::new("rustup", LIMIT).args(["target", "add", &target]).run_for_stdout()?;
        Ok(Self { root, target })
    }

    /// Links with the libraries of this machine.
    pub fn for_host(root: &'a Path) -> TaskResult<Self> {
        let query = ExternalProgram::new("rustc", LIMIT).args(["--print", "host-tuple"]);
        Ok(Self { root, target: query.run_for_stdout()?.trim().to_owned() })
    }

    /// Records `milena.profdata` in `out`, and returns the path of a binary optimized with it.
    pub fn train_and_optimize(&self, out: &Path) -> TaskResult<PathBuf> {
        // Found first, because the instrumented build takes long.
        let (profdata, profile) = (training::find_profdata()?, out.join("milena.profdata"));
        training::record(&self.build("-Cprofile-generate")?, &profdata, &profile)?;
        self.optimize(&profile)
    }

    /// Returns the path of a binary that is optimized with a recorded profile.
    pub fn optimize(&self, profile: &Path) -> TaskResult<PathBuf> {
        // The compiler runs in a different directory for each dependency.
        let absolute = profile.canonicalize().map_err(cannot("read", profile))?;
        self.build(&format!("-Cprofile-use={} {HOT_CUTOFF}", absolute.display()))
    }

    /// Builds the binary with extra compiler flags, and returns its path.
    pub fn build(&self, extra_flags: &str) -> TaskResult<PathBuf> {
        let Self { root, target } = self;
        let variable =
            format!("CARGO_TARGET_{}_RUSTFLAGS", target.to_uppercase().replace('-', "_"));
        let cargo_home = std::env::var("CARGO_HOME")
            .unwrap_or_else(|_| format!("{}/.cargo", std::env::var("HOME").unwrap_or_default()));
        // Remap local paths, which would make the build non-reproducible.
        let flags = format!(
            "--remap-path-prefix={cargo_home}=cargo --remap-path-prefix={}=milena {extra_flags}",
            root.display()
        );
        let messages = ExternalProgram::new(env!("CARGO"), LIMIT)
            .args(["build", "--package", "milena", "--bin", "milena", "--profile", "packaged"])
            .args(["--target", target, "--message-format", "json-render-diagnostics"])
            .env(&variable, flags)
            .current_dir(root)
            .run_for_stdout()?;
        executable(&messages)
    }
}

/// The Rust target of the packages.
pub fn static_target() -> String {
    format!("{}-unknown-linux-musl", std::env::consts::ARCH)
}

/// Extracts the binary's path from Cargo's messages.
fn executable(messages: &str) -> TaskResult<PathBuf> {
    let path = |line: &str| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        Some(PathBuf::from(message["executable"].as_str()?))
    };
    let found = messages.lines().filter_map(path).next_back();
    found.ok_or_else(|| TaskError::new("Cargo names no program that it built"))
}
