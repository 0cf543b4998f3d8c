//! Starts, signals and watches the processes of the nodes, and responds to their queries.

use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::{Arc, Weak};

use milena_http::DevControl;
use milena_reports::dev::cluster::{DevCluster, DevNode, NodeAction, NodeState};
use milena_reports::dev::node_channel::{NodeMessage, encode_line};
use milena_reports::dev::rules::FaultRules;
use milena_runtime::system::tasks;
use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{Notify, mpsc};

use super::directory::ClusterDirectory;
use super::node::{self, Launch};
use super::settings::ignored_variables;

pub struct Supervisor {
    this: Weak<Self>,
    /// The addresses. The states are in `processes`.
    cluster: DevCluster,
    launches: Vec<Launch>,
    temporary: Option<PathBuf>,
    processes: Mutex<Vec<NodeProcess>>,
    rules: Mutex<FaultRules>,
    became_ready: Notify,
    failures: mpsc::Sender<String>,
}

/// A child that has not been reaped, so that its id cannot be another process's.
struct NodeProcess {
    child: Child,
    state: NodeState,
}

impl NodeProcess {
    fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Returns once all its threads have stopped.
    fn freeze(&self) -> io::Result<()> {
        self.signal(Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        Ok(waitid(WaitId::Pid(Pid::from_child(&self.child)), options).map(drop)?)
    }

    fn kill(mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.child.wait()
    }
}

impl Supervisor {
    /// Creates the processes, whose nodes are stopped. `failures` receives why a node has ended by
    /// itself.
    pub fn new(
        cluster: DevCluster,
        launches: Vec<Launch>,
        directory: &ClusterDirectory,
        failures: mpsc::Sender<String>,
    ) -> io::Result<Arc<Self>> {
        let supervisor = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            cluster,
            launches,
            temporary: directory.is_temporary.then(|| directory.path.clone()),
            processes: Mutex::default(),
            rules: Mutex::default(),
            became_ready: Notify::new(),
            failures,
        });
        for index in 0..supervisor.launches.len() {
            let process = supervisor.spawn(index)?;
            supervisor.processes.lock().push(process);
        }
        Ok(supervisor)
    }

    /// Starts all nodes, and waits until they serve.
    pub async fn start(&self) -> io::Result<()> {
        for (index, process) in self.processes.lock().iter_mut().enumerate() {
            self.launch(index, process)?;
        }
        while self.processes.lock().iter().any(|process| process.state != NodeState::Running) {
            self.became_ready.notified().await;
        }
        Ok(())
    }

    /// Ends all processes, and closes the directory. The runtime must run no task afterwards.
    pub fn stop(&self, directory: ClusterDirectory) -> io::Result<()> {
        let mut processes = std::mem::take(&mut *self.processes.lock());
        if !directory.is_temporary {
            for process in &mut processes {
                process.child.stdin = None;
                process.signal(Signal::CONT)?;
            }
            return processes.iter_mut().try_for_each(|process| process.child.wait().map(drop));
        }
        // It completes the removal if this process is killed meanwhile.
        let standby = self.spawn(0);
        // A frozen node cannot warn that the others are gone.
        for signal in [Signal::STOP, Signal::KILL] {
            let mut running = processes.iter().filter(|it| it.state == NodeState::Running);
            running.try_for_each(|process| process.signal(signal))?;
        }
        processes.into_iter().try_for_each(|process| process.kill().map(drop))?;
        directory.close();
        standby.map_or(Ok(()), |standby| standby.kill().map(drop))
    }

    fn spawn(&self, index: usize) -> io::Result<NodeProcess> {
        let (socket, theirs) = UnixStream::pair()?;
        let mut command = node::command(self.temporary.as_deref())?;
        for name in ignored_variables() {
            command.env_remove(name);
        }
        // In its own group, it misses the signals for the shell's job, and lives to clean up.
        command.process_group(0).stdin(Stdio::piped()).stdout(OwnedFd::from(theirs.into_std()?));
        let child = command.spawn()?;
        let this = self.this.upgrade().expect("the caller holds a reference");
        tasks::spawn(this.serve_process(index, child.id(), socket));
        Ok(NodeProcess { child, state: NodeState::Stopped })
    }

    fn launch(&self, index: usize, process: &mut NodeProcess) -> io::Result<()> {
        let input = process.child.stdin.as_mut().expect("standard input is a pipe");
        input.write_all(encode_line(&self.launches[index]).as_bytes())?;
        process.state = NodeState::Starting;
        Ok(())
    }

    /// Kills a node's process once its successor exists.
    fn replace(&self, index: usize, process: &mut NodeProcess) -> io::Result<ExitStatus> {
        std::mem::replace(process, self.spawn(index)?).kill()
    }

    async fn serve_process(self: Arc<Self>, index: usize, pid: u32, socket: UnixStream) {
        let mut lines = BufReader::new(socket).lines();
        loop {
            let line = lines.next_line().await.ok().flatten().unwrap_or_default();
            if self.processes.lock()[index].child.id() != pid {
                return;
            }
            match serde_json::from_str(&line) {
                Ok(NodeMessage::Request(request)) => {
                    let verdict = self.rules().decide(self.cluster.nodes[index].id, &request);
                    // The next read notices a closed socket.
                    let _ = lines.get_mut().write_all(encode_line(&verdict).as_bytes()).await;
                }
                Ok(NodeMessage::HasRule(id)) => {
                    let has_rule = self.rules().contains(id);
                    let _ = lines.get_mut().write_all(encode_line(&has_rule).as_bytes()).await;
                }
                Ok(NodeMessage::Ready) => {
                    self.processes.lock()[index].state = NodeState::Running;
                    self.became_ready.notify_one();
                }
                Ok(NodeMessage::Failed(reason)) => return self.note_failure(index, Some(reason)),
                Err(_) => return self.note_failure(index, None),
            }
        }
    }

    fn note_failure(&self, index: usize, reason: Option<String>) {
        let process = &mut self.processes.lock()[index];
        // A process that fails without a node would be replaced endlessly.
        if std::mem::replace(&mut process.state, NodeState::Stopped) == NodeState::Stopped {
            return;
        }
        let end =
            self.replace(index, process).map_or_else(|it| it.to_string(), |it| it.to_string());
        let (id, reason) = (self.cluster.nodes[index].id, reason.unwrap_or(end));
        // The queue is full only while standard error is not read.
        let _ = self.failures.try_send(format!("node {id} has stopped: {reason}"));
    }
}

impl DevControl for Supervisor {
    fn describe(&self) -> DevCluster {
        let mut cluster = self.cluster.clone();
        for (DevNode { state, pid, .. }, process) in
            cluster.nodes.iter_mut().zip(&*self.processes.lock())
        {
            *state = process.state;
            *pid = (process.state != NodeState::Stopped).then(|| process.child.id());
        }
        cluster
    }

    fn rules(&self) -> MutexGuard<'_, FaultRules> {
        self.rules.lock()
    }

    fn act(&self, index: usize, action: NodeAction) -> io::Result<()> {
        let process = &mut self.processes.lock()[index];
        match (action, process.state) {
            (NodeAction::Kill, _) => self.replace(index, process).map(drop),
            (NodeAction::Restart, _) => {
                self.replace(index, process)?;
                self.launch(index, process)
            }
            (_, NodeState::Stopped) => Err(io::Error::other("it is stopped; restart it first")),
            (_, NodeState::Starting) => Err(io::Error::other("it is starting; wait until it runs")),
            (NodeAction::Freeze, _) => process.freeze().map(|()| process.state = NodeState::Frozen),
            (NodeAction::Resume, _) => {
                process.signal(Signal::CONT).map(|()| process.state = NodeState::Running)
            }
        }
    }
}
