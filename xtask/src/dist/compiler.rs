//! Compiles the binary with the Cargo profile of the packages.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;

use super::architecture::Architecture;
use super::failure::cannot;
use super::toolchain::{C_COMPILER, GLIBC_VERSION, Toolchain};

/// How long a build may take.
const LIMIT: Duration = Duration::from_secs(3 * 3600);
/// Loops over bytes have nearly all counts of a profile. With LLVM's default of 99 %, code that
/// runs once per request would not count as hot.
const HOT_CUTOFF: &str = "-Cllvm-args=-profile-summary-cutoff-hot=999500";

/// The sources, and the tools to compile them with.
#[derive(Debug)]
pub struct Compiler<'a> {
    pub root: &'a Path,
    pub toolchain: Toolchain,
}

impl<'a> Compiler<'a> {
    /// Installs the tools.
    pub fn install(root: &'a Path, architecture: Architecture) -> TaskResult<Self> {
        let toolchain = Toolchain::of(root, architecture);
        toolchain.prepare_builds()?;
        Ok(Self { root, toolchain })
    }

    /// Returns the path of a binary that counts what it runs.
    pub fn instrument(&self) -> TaskResult<PathBuf> {
        println!("building an instrumented binary");
        self.build(&["-Cprofile-generate"])
    }

    /// Returns the path of a binary that is optimized with a recorded profile.
    pub fn optimize(&self, profile: &Path) -> TaskResult<PathBuf> {
        println!("building the binary; this takes 25 to 50 CPU-minutes");
        // The compiler runs in a different directory for each dependency.
        let absolute = profile.canonicalize().map_err(cannot("read", profile))?;
        self.build(&[&format!("-Cprofile-use={}", absolute.display()), HOT_CUTOFF])
    }

    /// Builds the binary with extra compiler flags, and returns its path.
    pub fn build(&self, extra_flags: &[&str]) -> TaskResult<PathBuf> {
        let target = self.toolchain.architecture.rust_target();
        let local_paths = self.local_paths()?;
        let with = |flag: &str| -> Vec<String> {
            local_paths.iter().map(|mapping| format!("{flag}={mapping}")).collect()
        };
        let mut flags = with("--remap-path-prefix");
        flags.push(format!("-Clinker={C_COMPILER}"));
        flags.extend(extra_flags.iter().map(|&flag| flag.to_owned()));
        let c_flags: Vec<String> =
            with("-ffile-prefix-map").iter().map(|flag| format!("'{flag}'")).collect();
        let messages = self
            .toolchain
            .cargo_build(LIMIT)?
            .args(["--locked", "--package", "milena", "--bin", "milena"])
            .args(["--profile", "packaged", "--target", &target])
            .args(["--message-format", "json-render-diagnostics"])
            .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"))
            .env("PATH", self.toolchain.search_path())
            .env(&format!("CC_{}", target.replace('-', "_")), C_COMPILER)
            .env("CFLAGS", c_flags.join(" "))
            .env("CC_SHELL_ESCAPED_FLAGS", "1")
            .env("OPENSSL_DIR", self.toolchain.openssl())
            .env("OPENSSL_STATIC", "1")
            .current_dir(self.root)
            .run_for_stdout()?;
        let binary = executable(&messages)?;
        let versions = ExternalProgram::new("readelf", LIMIT).arg("--version-info").arg(&binary);
        match too_new_glibc(&versions.run_for_stdout()?) {
            Some(version) => Err(TaskError::new(format!(
                "the binary needs glibc {version}, not {GLIBC_VERSION}: `cc` ignored --sysroot"
            ))),
            None => Ok(binary),
        }
    }

    /// Returns `PATH=NAME` for each directory whose path would make two builds differ. The last
    /// match applies.
    fn local_paths(&self) -> TaskResult<Vec<String>> {
        let home = || Path::new(&std::env::var_os("HOME").unwrap_or_default()).join(".cargo");
        let cargo_home = std::env::var_os("CARGO_HOME").map_or_else(home, PathBuf::from);
        let registries = fs::read_dir(cargo_home.join("registry/src")).into_iter().flatten();
        let mut mappings: Vec<String> =
            registries.flatten().map(|it| format!("{}=crates", it.path().display())).collect();
        mappings.sort();
        mappings.insert(0, format!("{}=milena", self.root.display()));
        mappings.extend(self.standard_library_mapping()?);
        Ok(mappings)
    }

    /// With the component `rust-src`, the compiler records the local path of the standard library's
    /// sources. Returns the mapping to the path that it records otherwise.
    fn standard_library_mapping(&self) -> TaskResult<Option<String>> {
        let rustc = |argument| {
            ExternalProgram::new("rustc", LIMIT)
                .arg(argument)
                .current_dir(self.root)
                .run_for_stdout()
        };
        let sources = Path::new(rustc("--print=sysroot")?.trim()).join("lib/rustlib/src/rust");
        let version = rustc("-vV")?;
        let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: "));
        let mapping = commit.map(|commit| format!("{}=/rustc/{commit}", sources.display()));
        Ok(mapping.filter(|_| sources.exists()))
    }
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

/// Returns a version above [`GLIBC_VERSION`] from a binary's list of symbol versions.
fn too_new_glibc(listing: &str) -> Option<&str> {
    let numbers = |version: &str| -> Vec<u32> { version.split('.').flat_map(str::parse).collect() };
    let mut needed = listing.split_whitespace().filter_map(|word| word.strip_prefix("GLIBC_"));
    needed.find(|version| numbers(version) > numbers(GLIBC_VERSION))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glibc_versions_are_compared_as_numbers() {
        assert_eq!(too_new_glibc("Name: GLIBC_2.2.5  Name: GLIBC_2.9  Name: GLIBC_2.17"), None);
        assert_eq!(too_new_glibc("Name: GLIBC_2.3  Name: GLIBC_2.34  Flags: none"), Some("2.34"));
    }
}
