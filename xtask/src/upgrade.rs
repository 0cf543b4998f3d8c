//! `cargo xtask upgrade`: upgrades five brokers from each release under load, rolls them back,
//! upgrades them again and raises the feature levels. The trial itself is in `testing/upgrade`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;

/// The commits that were released, oldest first.
const RELEASES: [&str; 4] = ["132bc03", "48073fed", "9afe7236", "e879711d"];
/// The releases without fast writes and tiered storage.
const EARLY_RELEASES: [&str; 2] = ["132bc03", "48073fed"];

const USAGE: &str = "usage: cargo xtask upgrade [--binary COMMIT=FILE]… [--python FILE] \
                     [--rate RECORDS_PER_SECOND] [COMMIT…]";

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    /// The releases to upgrade from.
    releases: Vec<String>,
    /// Binaries of releases that need not be built.
    binaries: BTreeMap<String, PathBuf>,
    /// A Python that has confluent-kafka, instead of the environment of the interop suites.
    python: Option<PathBuf>,
    rate: Option<String>,
}

impl Options {
    fn parse(arguments: &[String]) -> Option<Self> {
        let mut options = Self::default();
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--binary" => {
                    let (commit, file) = arguments.next()?.split_once('=')?;
                    let commit = RELEASES.into_iter().find(|release| *release == commit)?;
                    options.binaries.insert(commit.to_owned(), file.into());
                }
                "--python" => options.python = Some(arguments.next()?.into()),
                "--rate" => options.rate = Some(arguments.next()?.clone()),
                commit if RELEASES.contains(&commit) => options.releases.push(commit.to_owned()),
                _ => return None,
            }
        }
        if options.releases.is_empty() {
            options.releases = RELEASES.map(str::to_owned).to_vec();
        }
        Some(options)
    }
}

/// Runs the trial from each release to the release build, or to `MILENA_BIN`.
pub fn command(root: &Path, arguments: &[String]) -> TaskResult {
    let usage = || TaskError::new(format!("{USAGE}\nreleases: {}", RELEASES.join(", ")));
    let options = Options::parse(arguments).ok_or_else(usage)?;
    let place = TestEnvironment::of(root)?;
    let python = options.python.map_or_else(|| packages::python(&place), Ok)?;
    for commit in &options.releases {
        let release = options.binaries.get(commit).cloned();
        let release = release.map_or_else(|| build_release(root, commit), Ok)?;
        let is_early = EARLY_RELEASES.contains(&commit.as_str());
        for flag in [None, Some(if is_early { "--fast-writes" } else { "--all-features" })] {
            println!("from {commit} {}", flag.unwrap_or_default());
            let mut trial = Command::new(&python);
            trial.arg("-B").arg(root.join("testing/upgrade/rolling_upgrade.py"));
            trial.arg(&release).arg(&place.binary).args(flag);
            run(trial.args(options.rate.iter().flat_map(|rate| ["--rate", rate])))?;
        }
    }
    Ok(())
}

/// Builds a commit into `target/upgrade/COMMIT/milena`, unless that file exists.
fn build_release(root: &Path, commit: &str) -> TaskResult<PathBuf> {
    let directory = root.join("target/upgrade").join(commit);
    let binary = directory.join("milena");
    if binary.exists() {
        return Ok(binary);
    }
    println!("building {commit}");
    let (sources, archive) = (directory.join("sources"), directory.join("sources.tar"));
    let failed = || TaskError::context(format!("cannot build {commit} in {}", directory.display()));
    fs::create_dir_all(&sources).map_err(failed())?;
    let mut git = Command::new("git");
    run(git.current_dir(root).args(["archive", "--output"]).arg(&archive).arg(commit))?;
    let unpacked = fs::File::open(&archive).and_then(|it| tar::Archive::new(it).unpack(&sources));
    unpacked.map_err(failed())?;
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(&sources).env("CARGO_TARGET_DIR", sources.join("target"));
    run(cargo.args(["build", "--quiet", "--locked", "--release", "-p", "milena"]))?;
    fs::rename(sources.join("target/release/milena"), &binary).map_err(failed())?;
    fs::remove_dir_all(&sources).and_then(|()| fs::remove_file(&archive)).map_err(failed())?;
    Ok(binary)
}

fn run(command: &mut Command) -> TaskResult {
    let program = command.get_program().to_string_lossy().into_owned();
    let status = command.status().map_err(TaskError::context(format!("cannot run {program}")))?;
    if status.success() { Ok(()) } else { Err(TaskError::new(format!("{program}: {status}"))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Options> {
        Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn every_release_is_tried_unless_one_is_named() {
        assert_eq!(parse("--rate 5").unwrap().releases, RELEASES);
        assert_eq!(parse("48073fed").unwrap().releases, ["48073fed"]);
    }

    #[test]
    fn a_commit_that_is_no_release_is_rejected() {
        for line in ["abc1234", "--binary abc1234=file", "--binary 132bc03", "--rate"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
