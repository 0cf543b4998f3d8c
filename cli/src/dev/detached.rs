//! `milena dev --detach` and `--stop`.
//!
//! A detached cluster is a second `milena dev`, in a session of its own. It locks a temporary
//! directory with its log and its [`Record`], and runs until the record is removed. So `--stop`
//! needs no process id, which may be another process's by then.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, mem};

use milena_reports::dev::cluster::DevCluster;
use serde::{Deserialize, Serialize};

use super::announcement;
use super::directory::{self, ClusterDirectory};
use crate::output::{CliError, CliResult, print_stderr};

/// Gives the second process its directory.
const DIRECTORY_VARIABLE: &str = "MILENA_DEV_DETACHED";
const LOG_FILE: &str = "log";
const RECORD_FILE: &str = "detached.json";
const RECORD_CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Deserialize, Serialize)]
struct Record {
    control_url: String,
    working_directory: String,
}

/// The role of the second process.
pub struct Detached {
    record: PathBuf,
}

impl Detached {
    /// Leaves the terminal and the job of the first process, if this is the second.
    pub fn enter() -> io::Result<Option<Self>> {
        let Some(path) = env::var_os(DIRECTORY_VARIABLE).map(PathBuf::from) else {
            return Ok(None);
        };
        rustix::process::setsid()?;
        // Held until the exit, for which `--stop` waits.
        mem::forget(directory::lock_shared(&path)?);
        Ok(Some(Self { record: path.join(RECORD_FILE) }))
    }

    /// Lets `--stop` find the cluster.
    pub fn register(&self, cluster: &DevCluster) -> io::Result<()> {
        let control_url = cluster.control_url.clone();
        let record = Record { control_url, working_directory: working_directory() };
        fs::write(&self.record, serde_json::to_vec(&record)?)
    }

    /// Completes when `--stop` has selected the cluster.
    pub async fn stopped(&self) {
        while self.record.try_exists().unwrap_or(true) {
            tokio::time::sleep(RECORD_CHECK_INTERVAL).await;
        }
    }
}

/// Starts the second process with the same arguments, and prints the addresses once it is ready.
/// Returns the exit code.
pub fn start(is_json: bool) -> CliResult<u8> {
    let mut directory = ClusterDirectory::temporary(None)?;
    directory.create_temporary()?;
    let log = directory.path.join(LOG_FILE);
    let mut command = Command::new(env::current_exe()?);
    command.args(env::args_os().skip(1)).env(DIRECTORY_VARIABLE, &directory.path);
    // A CI step or a shell would wait for the end of any stream that it inherits.
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(&log)?);
    let mut child = command.spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().expect("standard output is a pipe")).read_line(&mut line)?;
    let Ok(cluster) = serde_json::from_str::<DevCluster>(&line) else {
        let code = child.wait()?.code().and_then(|code| u8::try_from(code).ok());
        io::copy(&mut File::open(&log)?, &mut io::stderr())?;
        directory.close();
        return Ok(code.unwrap_or(1).max(1));
    };
    print_stderr(format_args!(
        "milena: ready at {}, console {}, log {}; `milena dev --stop` stops it",
        cluster.bootstrap_servers,
        cluster.console_url,
        log.display()
    ));
    if !is_json {
        let variables = announcement::variables(&cluster);
        line = variables.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    }
    io::stdout().write_all(line.as_bytes())?;
    Ok(0)
}

/// Stops the selected clusters, waits for their cleanup, and copies their logs to standard error.
pub fn stop(url: Option<&str>) -> CliResult {
    let variable = env::var("MILENA_CONTROL_URL").ok();
    let url = url.or(variable.as_deref()).filter(|url| !url.is_empty());
    let (mut has_stopped, mut others) = (false, Vec::new());
    for path in directory::temporary_directories() {
        let text = fs::read(path.join(RECORD_FILE)).unwrap_or_default();
        let Ok(record) = serde_json::from_slice::<Record>(&text) else { continue };
        let is_selected = match url {
            Some(url) => record.control_url == url.trim_end_matches('/'),
            None => record.working_directory == working_directory(),
        };
        if is_selected {
            stop_one(&path)?;
            print_stderr(format_args!("milena: stopped the cluster of {}", record.control_url));
            has_stopped = true;
        } else if directory::is_in_use(&path) {
            others.push(format!(
                "\n  {}, started in {}",
                record.control_url, record.working_directory
            ));
        }
    }
    if has_stopped {
        return Ok(());
    }
    // A cleanup step also runs after a failed start.
    if others.is_empty() {
        print_stderr(format_args!("milena: no detached cluster is running"));
        return Ok(());
    }
    let selection = url.map_or("was started here".to_owned(), |url| format!("has the URL {url}"));
    Err(CliError::Cannot(format!(
        "no detached cluster {selection}; pass one of these URLs to --stop:{}",
        others.concat()
    )))
}

fn stop_one(path: &Path) -> io::Result<()> {
    let mut log = File::open(path.join(LOG_FILE))?;
    fs::remove_file(path.join(RECORD_FILE))?;
    directory::remove_temporary(path);
    io::copy(&mut log, &mut io::stderr()).map(drop)
}

fn working_directory() -> String {
    env::current_dir().unwrap_or_default().display().to_string()
}
