//! Runs commands against the cluster. A guard kills all that a command has started, when the
//! command or `milena dev` ends.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use milena_reports::dev::cluster::DevCluster;
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::announcement;
use super::settings::ignored_variables;
use crate::lock::guard::Guard;
use crate::lock::signals::{Signals, is_from_keyboard, signal_exit_code};
use crate::output::{CliError, CliResult};
use crate::platform;

const NO_DEADLINE: Duration = Duration::from_secs(u32::MAX as u64);

/// Runs the user's command, passes signals on to it, and returns its exit code.
pub async fn run(line: &[OsString], cluster: &DevCluster, signals: &mut Signals) -> CliResult<u8> {
    let (guard, mut child) = start(line, &|command| {
        // These are for another cluster.
        command.env_remove("MILENA_COMMAND_CONFIG").env_remove("MILENA_JOIN");
        for name in ignored_variables() {
            if name.as_encoded_bytes().starts_with(b"MILENA_CLIENT_") {
                command.env_remove(name);
            }
        }
        command.envs(announcement::variables(cluster));
    })?;
    let status = loop {
        tokio::select! {
            status = child.wait() => break status?,
            signal = signals.next() => {
                if !is_from_keyboard(signal, File::open("/dev/tty").ok().as_ref()) {
                    guard.forward(signal);
                }
            }
        }
    };
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.or(status.signal().map(signal_exit_code)).unwrap_or(1))
}

/// Runs `milena WORDS FILE`, which prints its own errors.
pub async fn load_file(words: &[&str], file: &Path, bootstrap: &str) -> CliResult {
    let mut line = vec![platform::own_executable()?.into_os_string()];
    line.extend(words.iter().map(OsString::from));
    line.push(file.into());
    let (_guard, mut child) = start(&line, &|command| {
        command.stdout(Stdio::null());
        for name in ignored_variables() {
            command.env_remove(name);
        }
        command.env("MILENA_BOOTSTRAP", bootstrap);
    })?;
    match child.wait().await?.success() {
        true => Ok(()),
        false => Err(CliError::PartialFailure),
    }
}

fn start(line: &[OsString], configure: &dyn Fn(&mut Command)) -> io::Result<(Guard, Child)> {
    let (guard, child) = Guard::start(line, File::open("/dev/tty").is_ok(), configure)?;
    guard.extend(Instant::now() + NO_DEADLINE);
    Ok((guard, child))
}
