//! The node and the data directory that a disk fault hits, and what the node shows of it.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use crate::cluster::plan::{ClusterNode, NodeId};
use crate::cluster::process::ChildProcess;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::Hit;
use crate::retry::retry_for;
use crate::tool;
use crate::volume::Volume;
use crate::volume::space::Space;

/// Parts of what health and the log say about a disk.
pub const FULL: &str = "disk is full";
pub const OFFLINE: &str = "is offline, and";
const TIMEOUT_SECONDS: u64 = 90;
const POLL_PAUSE: Duration = Duration::from_millis(300);

pub struct VictimDisk<'a> {
    pub deployment: &'a mut Deployment,
    pub node: ClusterNode,
    /// Which of the node's data directories it is.
    pub index: usize,
    pub data: PathBuf,
    pub space: Space,
    log_start: u64,
}

impl<'a> VictimDisk<'a> {
    pub fn new(deployment: &'a mut Deployment, id: NodeId, index: usize) -> RunResult<Self> {
        let node = deployment.node(id)?.clone();
        let missing = || format!("node {} has no data directory {}", id.0, index + 1);
        let volume = deployment.volumes(id).get(index).ok_or_else(missing)?;
        let (data, space) = (volume.directory().to_owned(), volume.space());
        Ok(Self { log_start: node.log().metadata()?.len(), deployment, node, index, data, space })
    }

    /// Takes the option `directory`. A dedicated controller has only one.
    pub fn choose(deployment: &'a mut Deployment, hit: &mut Hit) -> RunResult<Self> {
        let drawn = hit.random.index(deployment.volumes(hit.victim).len()) + 1;
        let number = hit.options.take("directory", drawn)?;
        let number = if deployment.node(hit.victim)?.is_broker { number } else { 1 };
        hit.detail = format!("directory {number}");
        Self::new(deployment, hit.victim, number.checked_sub(1).ok_or("directories count from 1")?)
    }

    pub fn volume(&mut self) -> &mut Volume {
        &mut self.deployment.volumes(self.node.id)[self.index]
    }

    pub fn process(&mut self) -> RunResult<&mut ChildProcess> {
        Ok(self.deployment.members.process(self.node.id).ok_or("the node is not running")?)
    }

    pub fn exit_status(&mut self) -> RunResult<Option<ExitStatus>> {
        Ok(self.process()?.ended()?)
    }

    pub fn check_alive(&mut self) -> RunResult {
        self.exit_status()?.map_or(Ok(()), |it| Err(format!("the node has ended: {it}").into()))
    }

    pub fn while_paused<T>(&mut self, action: impl FnOnce(&Self) -> io::Result<T>) -> RunResult<T> {
        self.process()?.pause()?;
        let outcome = action(self);
        self.process()?.resume()?;
        Ok(outcome?)
    }

    /// Kills the node, which may have exited already.
    pub fn end(&mut self) -> RunResult {
        self.deployment.kill(self.node.id)?;
        self.deployment.members.forget(self.node.id);
        Ok(())
    }

    pub fn start(&mut self) -> RunResult {
        Ok(self.deployment.restart(self.node.id)?)
    }

    /// Kills the node, which must still be running, and starts it.
    pub fn restart(&mut self) -> RunResult {
        self.check_alive()?;
        self.end()?;
        self.start()
    }

    /// Returns the lines with a text that the node has logged since the fault began.
    pub fn logged(&self, text: &str) -> io::Result<Vec<String>> {
        let (mut log, mut bytes) = (File::open(self.node.log())?, Vec::new());
        log.seek(SeekFrom::Start(self.log_start))?;
        log.read_to_end(&mut bytes)?;
        let lines = String::from_utf8_lossy(&bytes);
        Ok(lines.lines().filter(|line| line.contains(text)).map(str::to_owned).collect())
    }

    /// Returns whether `milena cluster health` prints a text. Fails if the node has ended.
    pub fn reports(&mut self, text: &str) -> RunResult<bool> {
        self.check_alive()?;
        let output = self.deployment.access().command(&["cluster", "health"])?.output()?;
        Ok(String::from_utf8_lossy(&output.stdout).contains(text))
    }

    pub fn await_report(&mut self, text: &str) -> RunResult {
        until(&format!("health reports `{text}`"), || self.reports(text))
    }

    pub fn await_health(&mut self) -> RunResult {
        let is_healthy = || self.check_alive().map(|()| self.deployment.check_health().is_ok());
        until("the cluster is healthy", is_healthy)
            .map_err(|error| format!("{error}: {:?}", self.deployment.check_health().err()).into())
    }

    pub fn await_file(&self, name: &str) -> RunResult {
        until(&format!("the node has the file {name}"), || Ok(self.data.join(name).exists()))
    }
}

/// Attaches `strace` to a process. The kernel releases the process when the tracer is dropped.
pub fn trace(process: &mut ChildProcess, options: &[String]) -> RunResult<ChildProcess> {
    let mut strace = tool::find("strace");
    strace.args(["--follow-forks", "--quiet=all", "-o", "/dev/null"]).args(options);
    strace.arg(format!("--attach={}", process.id()));
    let mut tracer = ChildProcess::start(&strace, Path::new("/dev/null"))?;
    until("strace attaches", || {
        if process.ended()?.is_some() {
            return Ok(true);
        }
        require(tracer.ended()?.is_none(), "strace is not installed, or may not attach")?;
        Ok(!fs::read_to_string(format!("/proc/{}/status", process.id()))?.contains("TracerPid:\t0"))
    })?;
    Ok(tracer)
}

pub fn require(holds: bool, violation: &str) -> RunResult {
    if holds { Ok(()) } else { Err(violation.into()) }
}

pub fn until(what: &str, holds: impl FnMut() -> RunResult<bool>) -> RunResult {
    within(TIMEOUT_SECONDS, what, holds)
}

/// Polls a condition. An error ends the wait.
pub fn within(seconds: u64, what: &str, mut holds: impl FnMut() -> RunResult<bool>) -> RunResult {
    retry_for(Duration::from_secs(seconds), POLL_PAUSE, || match holds() {
        Ok(false) => Err(format!("timed out waiting until {what}")),
        ended => Ok(ended.map(drop)),
    })?
}

/// Lists a directory, sorted by name.
pub fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

pub fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
