//! Installs every package into a clean root and tests it there.

use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::architecture::Architecture;
use super::toolchain::Toolchain;

/// How long one package may take, with the installation of Python or Node.js.
const LIMIT: Duration = Duration::from_secs(900);
/// The trial of the sources builds them twice and runs all tests.
const SOURCE_LIMIT: Duration = Duration::from_secs(3 * 3600);
const LINT_LIMIT: Duration = Duration::from_secs(600);

/// Tests packages, each given with the name of its trial, in separate namespaces. The kernel
/// removes their mounts, networks and processes afterwards.
pub fn run(root: &Path, architecture: Architecture, packages: &[(&str, PathBuf)]) -> TaskResult {
    packages::container_tools()?;
    packages::ensure_program("skopeo", "skopeo")?;
    let toolchain = Toolchain::of(root, architecture);
    for (kind, package) in packages {
        println!("== {kind} for {}", architecture.debian);
        let mut checks = CheckReporter::default();
        if *kind == "debian" {
            lint(package)?;
            checks.pass("lintian reports no error and no warning");
        }
        ExternalProgram::new("unshare", if *kind == "source" { SOURCE_LIMIT } else { LIMIT })
            .args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"])
            .arg(root.join("packaging/trial/run"))
            .arg(kind)
            .arg(package)
            .args(tools(root, &toolchain, kind)?)
            .env("EMULATED", if architecture.is_native() { "" } else { "1" })
            .display_name(kind)
            .run_checks(&mut checks)?;
    }
    Ok(())
}

/// Returns the clean root, or the tools, that a trial starts from.
fn tools(root: &Path, toolchain: &Toolchain, kind: &str) -> TaskResult<Vec<PathBuf>> {
    Ok(match kind {
        "tarball" => vec![toolchain.sysroot()?, toolchain.libgcc()?],
        "debian" | "source" if toolchain.architecture.is_native() => vec![toolchain.debian()?],
        // Only the binary is emulated, not Python or Node.js.
        "wheel" | "npm" => vec![Toolchain::of(root, Architecture::native()?).debian()?],
        "chart" => vec![toolchain.helm()?],
        _ => Vec::new(),
    })
}

fn lint(package: &Path) -> TaskResult {
    packages::ensure_program("lintian", "lintian")?;
    let lintian = ExternalProgram::new("lintian", LINT_LIMIT).args(["--fail-on", "error,warning"]);
    lintian.arg(package).run_for_stdout().map(drop)
}
