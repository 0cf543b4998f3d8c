//! Installs every package into a clean root and tests it there.

use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

/// How long one package may take.
const LIMIT: Duration = Duration::from_secs(120);
const LINT_LIMIT: Duration = Duration::from_secs(600);

/// Tests packages, each given with the name of its trial, in separate namespaces. The kernel
/// removes their mounts, networks and processes afterwards.
pub fn run(root: &Path, packages: &[(&str, PathBuf)]) -> TaskResult {
    packages::container_tools()?;
    for (kind, package) in packages {
        println!("== {kind}");
        let mut checks = CheckReporter::default();
        if *kind == "debian" {
            lint(package)?;
            checks.pass("lintian reports no error and no warning");
        }
        ExternalProgram::new("unshare", LIMIT)
            .args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"])
            .arg(root.join("packaging/trial/run"))
            .arg(kind)
            .arg(package)
            .display_name(kind)
            .run_checks(&mut checks)?;
    }
    Ok(())
}

fn lint(package: &Path) -> TaskResult {
    packages::ensure_program("lintian", "lintian")?;
    let lintian = ExternalProgram::new("lintian", LINT_LIMIT).args(["--fail-on", "error,warning"]);
    lintian.arg(package).run_for_stdout().map(drop)
}
