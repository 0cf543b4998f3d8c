//! Builds the binary that all packages contain, and collects its version and components.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::architecture::Architecture;
use super::compiler::Compiler;
use super::components::{self, Component};
use super::failure::cannot;
use super::image_packages::ImagePackages;
use super::profile;

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(120);

/// Where the binary comes from.
#[derive(Clone, Copy, Debug)]
pub enum BinarySource<'a> {
    /// An earlier build.
    File(&'a Path),
    /// A build that is optimized with the profile in the sources.
    Sources(Architecture),
    /// A build that is optimized with a new profile, which replaces that in the sources.
    Training,
}

impl BinarySource<'_> {
    /// Returns the binary's architecture, without building it.
    pub fn architecture(self) -> TaskResult<Architecture> {
        match self {
            Self::File(path) => {
                Architecture::of_binary(&fs::read(path).map_err(cannot("read", path))?)
                    .map_err(TaskError::context(path.display().to_string()))
            }
            Self::Sources(architecture) => Ok(architecture),
            Self::Training => Architecture::native(),
        }
    }
}

/// The binary to package, and its metadata.
#[derive(Debug)]
pub struct ReleaseBuild {
    /// The root of the sources.
    pub root: PathBuf,
    /// The output directory for the packages.
    pub out: PathBuf,
    pub version: String,
    pub architecture: Architecture,
    /// The contents of the binary.
    pub binary: Vec<u8>,
    /// The works of others that the binary contains.
    pub components: Vec<Component>,
    /// What the image contains besides the binary.
    pub image_packages: ImagePackages,
    /// The modification time of all files, in seconds since the Unix epoch: `SOURCE_DATE_EPOCH`, or
    /// else the time of the last commit.
    pub changed_at: u64,
}

impl ReleaseBuild {
    /// Uses the given binary, or builds one.
    pub fn of(root: &Path, source: BinarySource<'_>) -> TaskResult<Self> {
        let architecture = source.architecture()?;
        let mut out = root.join("target/dist");
        if !architecture.is_native() {
            out.push(architecture.debian);
            packages::ensure_program(&architecture.emulator(), "qemu-user-static")?;
        }
        fs::create_dir_all(&out).map_err(cannot("make", &out))?;
        let binary = match source {
            BinarySource::File(path) => path.to_owned(),
            BinarySource::Sources(_) => compile(&Compiler::install(root, architecture)?)?,
            BinarySource::Training => {
                let compiler = Compiler::install(root, architecture)?;
                profile::record(&compiler)?;
                compile(&compiler)?
            }
        };
        let binary = fs::read(&binary).map_err(cannot("read", &binary))?;
        let program = out.join("milena");
        fs::write(&program, &binary)
            .and_then(|()| fs::set_permissions(&program, Permissions::from_mode(0o755)))
            .map_err(cannot("write", &program))?;
        let image_packages = ImagePackages::download(&out, architecture)?;
        Ok(Self {
            root: root.to_owned(),
            version: version(&program, &image_packages)?,
            architecture,
            image_packages,
            out,
            binary,
            components: components::of(root, &architecture.rust_target())?,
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

fn compile(compiler: &Compiler<'_>) -> TaskResult<PathBuf> {
    if let Some(profile) = profile::unpack(compiler)? {
        return compiler.optimize(&profile);
    }
    println!(
        "building for {} without profile-guided optimization: the profile is for another \
         compiler, architecture or set of dependencies; --train records a new one",
        compiler.toolchain.architecture.debian
    );
    compiler.build(&[])
}

fn version(binary: &Path, libraries: &ImagePackages) -> TaskResult<String> {
    let line = libraries.program(binary).arg("--version").run_for_stdout()?;
    let version = line.trim().strip_prefix("milena ").map(str::to_owned);
    version.ok_or_else(|| TaskError::new(format!("{} is not milena", binary.display())))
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
