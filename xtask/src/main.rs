//! `cargo xtask`: development commands.

use std::fmt::Display;
use std::path::Path;
use std::process::{Command, ExitCode};

use milena_programs::check::{TaskError, TaskResult};
use xtask::{dist, elections, long_build, mutants, sim, tidy};

const USAGE: &str = "usage: cargo xtask COMMAND

  test-long  all tests with all their seeds, crash points and models, and with librdkafka
             [ARGUMENTS OF cargo test]
  tool       a program of the long tests, optimized and with assertions
             simulate-brokers|milena-fuzz|nemesis [ARGUMENTS]
  tidy       rules of the source tree that a program can check
  models     all models at their larger scope, as a table
             [--small] [--only TEXT] [--threads N] [--json] [--paths]
  interop    foreign clients and tools against the broker
             [--list] [--on milena|cluster|production|combined|kafka] [--at-a-time N] [NAME…]
  dist       packages in target/dist: tarball, Debian package, container image, Helm chart
             [--binary FILE | --train] [--try]
             --try-source
  nemesis    real nodes under faults
             list | run [ROW] [--help] | up [--help]
  mutants    in how many schedules the simulations find each planted bug
             [--seeds N] [--first S] [--suite NAME] [--json]
  sim        all simulations of the machines, as a table, or one seed again
             [--seeds N] [--first S] [--seconds N] [--suite NAME] [--json]
             --seed S [--suite NAME]
  elections  how many elections need a second round, with the common coin and without
             [--elections N] [--json]";

fn main() -> ExitCode {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("."));
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (command, rest) = match arguments.split_first() {
        Some((command, rest)) => (command.as_str(), rest),
        None => ("", [].as_slice()),
    };
    match command {
        "test-long" => exit_code(test_long(root, rest)),
        "tidy" => tidy(root),
        "models" => exit_code(tool(root, "milena-models").and_then(|mut it| run(it.args(rest)))),
        "tool" => exit_code(run_tool(root, rest)),
        "interop" => exit_code(interop(root, rest)),
        "mutants" => exit_code(mutants::command(root, rest)),
        "sim" => exit_code(sim::command(root, rest)),
        "elections" => exit_code(elections::command(root, rest)),
        "dist" => exit_code(dist::command::command(root, rest)),
        "nemesis" => exit_code(nemesis(root, rest)),
        _ => exit_code(Err::<(), _>(USAGE)),
    }
}

fn tidy(root: &Path) -> ExitCode {
    match tidy::find_violations(root) {
        Ok(faults) if faults.is_empty() => {
            println!("{}", tidy::report(root).unwrap_or_default());
            ExitCode::SUCCESS
        }
        Ok(faults) => {
            faults.iter().for_each(|fault| eprintln!("{fault}"));
            ExitCode::FAILURE
        }
        Err(error) => exit_code(Err::<(), _>(format!("cannot read the sources: {error}"))),
    }
}

/// Builds a program of the long tests, and returns a command that runs it.
fn tool(root: &Path, name: &str) -> Result<Command, TaskError> {
    // With a test among the targets, Cargo selects the features of the tests. This one is small.
    run(long_build::cargo(root, "build").args(["--bin", name, "--test", "golden"]))?;
    let xtask = std::env::current_exe().map_err(TaskError::context("cannot find xtask"))?;
    let mut command = Command::new(xtask.with_file_name("..").join(long_build::PROFILE).join(name));
    command.current_dir(root);
    Ok(command)
}

fn run_tool(root: &Path, arguments: &[String]) -> TaskResult {
    let (name, arguments) = arguments.split_first().ok_or_else(|| TaskError::new(USAGE))?;
    run(tool(root, name)?.args(arguments))
}

fn interop(root: &Path, arguments: &[String]) -> TaskResult {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(root).args(["run", "--quiet", "-p", "milena-interop"]);
    cargo.args(["--features", "long", "--"]);
    run(cargo.args(arguments))
}

/// Runs the nemesis unoptimized, which reuses the build of the quick tests.
fn nemesis(root: &Path, arguments: &[String]) -> TaskResult {
    let build = "build --workspace --features librdkafka --bin nemesis --test golden";
    run(long_build::plain_cargo(root).args(build.split(' ')))?;
    let xtask = std::env::current_exe().map_err(TaskError::context("cannot find xtask"))?;
    run(Command::new(xtask.with_file_name("nemesis")).current_dir(root).args(arguments))
}

/// Runs the whole of every test of which `cargo test` runs a sample, and those that it leaves out.
fn test_long(root: &Path, arguments: &[String]) -> TaskResult {
    run(long_build::cargo(root, "test").env("MILENA_LONG_TESTS", "1").args(arguments))
}

fn run(command: &mut Command) -> TaskResult {
    let status = command.status().map_err(TaskError::context("cannot run the command"))?;
    if status.success() { Ok(()) } else { Err(TaskError::new(format!("failed: {status}"))) }
}

fn exit_code<E: Display>(outcome: Result<(), E>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
