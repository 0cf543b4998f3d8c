//! Installs what the packages are built and tested with, besides Rust and a C compiler.
//!
//! The binary is linked against an old glibc and contains OpenSSL, so that it runs on every
//! distribution with that glibc or a later one. Decision 0027 has the alternatives.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::architecture::Architecture;
use super::failure::cannot;

/// The oldest glibc that the binary runs with.
pub const GLIBC_VERSION: &str = "2.17";
/// The C compiler and linker. OpenSSL records this name, so it is not a path.
pub const C_COMPILER: &str = "milena-cc";
const LIMIT: Duration = Duration::from_secs(1800);
/// Only OpenSSL's ciphers and key formats are used. It must load no module or configuration of the
/// machine, which belong to another version.
const OPENSSL_OPTIONS: &str = "--prefix=/usr --libdir=lib --openssldir=/etc/ssl -O2 -fPIC \
    -ffunction-sections -fdata-sections no-shared no-module no-dso no-autoload-config no-apps \
    no-tests no-docs no-comp no-quic no-cmp no-http";

/// The tools in `target/toolchain`. Those for a foreign architecture are in a subdirectory.
#[derive(Debug)]
pub struct Toolchain {
    pub architecture: Architecture,
    directory: PathBuf,
}

impl Toolchain {
    /// Each tool is installed when it is first needed.
    pub fn of(root: &Path, architecture: Architecture) -> Self {
        let mut directory = root.join("target/toolchain");
        if !architecture.is_native() {
            directory.push(architecture.debian);
        }
        Self { architecture, directory }
    }

    /// Prepares `cargo build`. Unless `rustup target add` has installed the standard library for
    /// the architecture, the same release of Rust from conda-forge compiles that too.
    pub fn cargo_build(&self, timeout: Duration) -> TaskResult<ExternalProgram> {
        let cargo = ExternalProgram::new(env!("CARGO"), timeout).arg("build");
        let libraries = ExternalProgram::new("rustc", LIMIT)
            .args(["--print=target-libdir", "--target", &self.architecture.rust_target()])
            .run_for_stdout()?;
        if Path::new(libraries.trim()).exists() {
            return Ok(cargo);
        }
        let release = rustc_version("release")?;
        let advice = format!("run `rustup target add {}`", self.architecture.rust_target());
        let prefix = self.conda("rust", &format!("rust={release} rust-src={release}"));
        Ok(cargo
            .arg("-Zbuild-std=std,panic_abort")
            .env("RUSTC", prefix.map_err(TaskError::context(advice))?.join("bin/rustc"))
            // With the libraries of rustup on this path, it would look for the sources there.
            .env("LD_LIBRARY_PATH", "")
            .env("RUSTC_BOOTSTRAP", "1"))
    }

    /// Installs the C libraries and builds OpenSSL, unless an earlier run has done so.
    pub fn prepare_builds(&self) -> TaskResult {
        self.write_c_compiler()?;
        self.build_openssl()
    }

    /// Returns the root directory of the oldest supported glibc.
    pub fn sysroot(&self) -> TaskResult<PathBuf> {
        let Architecture { name, conda, .. } = self.architecture;
        let prefix = self.conda("sysroot", &format!("sysroot_{conda}={GLIBC_VERSION}"))?;
        Ok(prefix.join(format!("{name}-conda-linux-gnu/sysroot")))
    }

    /// Returns the directory of a `libgcc_s` that works with the oldest supported glibc.
    pub fn libgcc(&self) -> TaskResult<PathBuf> {
        let package = format!("--no-deps --platform {} libgcc=15.2.0", self.architecture.conda);
        Ok(self.conda("libgcc", &package)?.join("lib"))
    }

    /// Returns `PATH` with [`C_COMPILER`] on it.
    pub fn search_path(&self) -> String {
        let rest = std::env::var("PATH").unwrap_or_default();
        format!("{}:{rest}", self.directory.join("bin").display())
    }

    /// Returns the directory with OpenSSL's `include` and `lib`.
    pub fn openssl(&self) -> PathBuf {
        self.directory.join("openssl/usr")
    }

    /// Returns `LLVM_PROFDATA`, or else installs the `llvm-profdata` of the LLVM in `rustc`.
    pub fn profdata(&self) -> TaskResult<PathBuf> {
        if let Some(path) = std::env::var_os("LLVM_PROFDATA") {
            return Ok(path.into());
        }
        let version = rustc_version("LLVM version")?;
        let advice = format!(
            "set LLVM_PROFDATA to the llvm-profdata of LLVM {version}, which `rustup component \
             add llvm-tools` installs"
        );
        let prefix = self.conda("llvm", &format!("llvm-tools={version}"));
        Ok(prefix.map_err(TaskError::context(advice))?.join("bin/llvm-profdata"))
    }

    /// Returns the program `helm`.
    pub fn helm(&self) -> TaskResult<PathBuf> {
        Ok(self.conda("helm", "kubernetes-helm=4.2.0")?.join("bin/helm"))
    }

    /// Returns the root directory of a minimal Debian system that can boot.
    pub fn debian(&self) -> TaskResult<PathBuf> {
        const OPTIONS: [&str; 3] =
            ["--variant=minbase", "--include=systemd,systemd-sysv,procps", "bookworm"];
        let directory = self.directory.join("debian");
        let root = directory.join("root");
        packages::install_unless_marked(&directory, OPTIONS.concat().as_bytes(), || {
            ExternalProgram::new("debootstrap", LIMIT).args(OPTIONS).arg(&root).run_for_stdout()
        })?;
        Ok(root)
    }

    fn conda(&self, name: &str, package: &str) -> TaskResult<PathBuf> {
        packages::conda(&self.directory.join(name), package)
    }

    fn write_c_compiler(&self) -> TaskResult {
        let (sysroot, libgcc) = (self.sysroot()?, self.libgcc()?);
        let (sysroot, libgcc) = (sysroot.display(), libgcc.display());
        let mut compiler = "cc".to_owned();
        if !self.architecture.is_native() {
            let triple = format!("{}-linux-gnu", self.architecture.name);
            let package = format!("gcc-{}", triple.replace('_', "-"));
            packages::ensure_program(&format!("{triple}-gcc"), &package)?;
            // A cross compiler prefers the headers of the distribution's newer glibc.
            compiler = format!("{triple}-gcc -isystem '{sysroot}/usr/include'");
        }
        // Despite --sysroot, GCC searches the directory of the machine's own libraries first.
        let script = format!(
            "#!/bin/sh\nexec {compiler} --sysroot='{sysroot}' -B'{sysroot}/usr/lib64' \
             -L'{sysroot}/usr/lib64' -L'{sysroot}/lib64' -L'{libgcc}' \"$@\"\n"
        );
        let (directory, mode) = (self.directory.join("bin"), Permissions::from_mode(0o755));
        let path = directory.join(C_COMPILER);
        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(&path, script))
            .and_then(|()| fs::set_permissions(&path, mode))
            .map_err(cannot("write", &path))
    }

    /// Builds OpenSSL outside Cargo, whose build would record its directory in the binary.
    fn build_openssl(&self) -> TaskResult {
        let directory = self.directory.join("openssl");
        let wanted = format!("{} {GLIBC_VERSION} {OPENSSL_OPTIONS}", openssl_src::version());
        packages::install_unless_marked(&directory, wanted.as_bytes(), || {
            println!("building OpenSSL {}", openssl_version());
            let build = directory.join("build");
            fs::create_dir_all(&build).map_err(cannot("create", &build))?;
            // A build beside the sources records only relative file names.
            let sources = openssl_src::source_dir().join(".");
            let copy = ExternalProgram::new("cp", LIMIT).arg("-R").arg(sources).arg(&build);
            copy.run_for_stdout()?;
            let tool = |name| {
                ExternalProgram::new(name, LIMIT)
                    .env("PATH", self.search_path())
                    .env("CC", C_COMPILER)
                    .env("SOURCE_DATE_EPOCH", "1")
                    .current_dir(&build)
            };
            let configure =
                tool("perl").args(["Configure", &format!("linux-{}", self.architecture.name)]);
            configure.args(OPENSSL_OPTIONS.split_whitespace()).run_for_stdout()?;
            let jobs = std::thread::available_parallelism().map_or(1, usize::from);
            tool("make").args([&format!("--jobs={jobs}"), "build_libs"]).run_for_stdout()?;
            let destination = format!("DESTDIR={}", directory.display());
            tool("make").args(["install_dev", &destination]).run_for_stdout()
        })
    }
}

/// Returns a field of `rustc -vV`.
fn rustc_version(field: &str) -> TaskResult<String> {
    let fields = ExternalProgram::new("rustc", LIMIT).arg("-vV").run_for_stdout()?;
    let value = fields.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(": "));
    value.map(str::to_owned).ok_or_else(|| TaskError::new(format!("rustc names no {field}")))
}

/// Returns the version of the OpenSSL in the binary.
pub fn openssl_version() -> &'static str {
    openssl_src::version().rsplit('+').next().unwrap_or_default()
}
