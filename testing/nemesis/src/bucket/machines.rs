//! The processes of a run: nodes that are started again whenever they have ended, and two stores.

use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use milena_tier::backup::RestorePlan;
use milena_tier::store::Store;
use tokio::time::sleep;

use crate::cluster::plan::free_port;
use crate::cluster::process::ChildProcess;
use crate::cluster::store::{ObjectStore, StoreProxy, access_settings};
use crate::operator::{CopyKind, Failure, Plan, Site, StoreFault, Transcript, operate};
use crate::tool;

const POLL_PAUSE: Duration = Duration::from_millis(20);
/// The pause before a node that has exited by itself is started again.
const RESTART_PAUSE: Duration = Duration::from_millis(500);
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// Carries out a plan with the files of all processes in a new directory, and prints each step.
/// Every process that it started has exited when it returns.
///
/// # Errors
/// The first violation, or why this machine cannot run the plan.
pub fn run(plan: &Plan, milena: &Path, minio: &Path, directory: &Path) -> Result<(), Failure> {
    let mut bucket = ObjectStore::prepare(minio, directory, Ipv4Addr::LOCALHOST)?;
    let mut empty =
        ObjectStore::prepare(minio, &directory.join("mount-point"), Ipv4Addr::LOCALHOST)?;
    bucket.start()?;
    empty.start()?;
    // The last one is for the copy of a node.
    let machines = (0..=plan.nodes).map(|_| Machine::new(milena, &bucket).map(RefCell::new));
    let machines = machines.collect::<io::Result<Vec<_>>>()?;
    let site = RealSite {
        plan,
        milena,
        machines: &machines,
        bucket,
        empty,
        mounted_at: Instant::now(),
        below: directory,
        directories: 0,
        restored: PathBuf::new(),
    };
    let began = Instant::now();
    let write = Rc::new(move |line| println!("{:>7} {line}", began.elapsed().as_millis()));
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    let supervise = async {
        loop {
            machines.iter().try_for_each(|machine| machine.borrow_mut().supervise())?;
            sleep(POLL_PAUSE).await;
        }
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        tokio::select! {
            result = operate(plan, site, Transcript { now, write }) => result,
            failure = supervise => failure,
        }
    })
}

struct Machine {
    milena: PathBuf,
    /// For clients and for the quorum.
    ports: [u16; 2],
    proxy: StoreProxy,
    /// The data directory of its node, if it has one.
    root: Option<PathBuf>,
    process: Option<ChildProcess>,
    start_at: Instant,
}

impl Machine {
    fn new(milena: &Path, bucket: &ObjectStore) -> io::Result<Self> {
        Ok(Self {
            milena: milena.to_owned(),
            ports: [free_port()?, free_port()?],
            proxy: bucket.add_proxy()?,
            root: None,
            process: None,
            start_at: Instant::now(),
        })
    }

    fn addresses(&self) -> [String; 2] {
        self.ports.map(|port| format!("127.0.0.1:{port}"))
    }

    fn kill(&mut self, downtime: Duration) {
        (self.process, self.start_at) = (None, Instant::now() + downtime);
    }

    fn install(&mut self, root: Option<PathBuf>) {
        self.kill(Duration::ZERO);
        self.root = root;
        self.proxy.divert(&self.proxy, Duration::ZERO);
    }

    fn supervise(&mut self) -> Result<(), Failure> {
        let Some(root) = &self.root else { return Ok(()) };
        let log = root.with_extension("log");
        match self.process.as_mut().map(ChildProcess::ended).transpose()? {
            // A node exits with 1 if the store fails during a restore.
            Some(Some(status)) if fs::read_to_string(&log)?.contains("panicked") => {
                return Err(format!("a node has panicked ({status}): {}", log.display()).into());
            }
            Some(Some(_)) => self.kill(RESTART_PAUSE),
            None if Instant::now() >= self.start_at => {
                let mut command = Command::new(&self.milena);
                command.args(["serve", "--config"]).arg(root.with_extension("properties"));
                self.process = Some(ChildProcess::start(&command, &log)?);
            }
            _ => {}
        }
        Ok(())
    }
}

struct RealSite<'a> {
    plan: &'a Plan,
    milena: &'a Path,
    machines: &'a [RefCell<Machine>],
    bucket: ObjectStore,
    /// It stands for an empty mount point.
    empty: ObjectStore,
    mounted_at: Instant,
    below: &'a Path,
    /// The number of data directories so far.
    directories: usize,
    /// The directory of the last restore.
    restored: PathBuf,
}

impl RealSite<'_> {
    fn next_root(&mut self, name: &str) -> PathBuf {
        self.directories += 1;
        self.below.join(format!("{}-{name}", self.directories))
    }

    fn install(&self, index: usize, root: PathBuf) -> Result<(), Failure> {
        let is_copy = index == self.plan.nodes;
        let (node, controller) = if is_copy { (0, index) } else { (index, 0) };
        let [_, voter] = self.machines[controller].borrow().addresses();
        let mut machine = self.machines[index].borrow_mut();
        let addresses = machine.addresses();
        let mut settings = self.plan.node_settings(node, [&addresses, &addresses], &voter, &root);
        settings.extend(access_settings(&machine.proxy));
        fs::write(root.with_extension("properties"), settings.join("\n"))?;
        machine.install(Some(root));
        Ok(())
    }

    /// Stops the first node. The caller runs before the node is started again.
    async fn wait_for_stop(&mut self) -> Result<(), Failure> {
        self.stop(0);
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.machines[0].borrow().process.is_some() {
            if Instant::now() > deadline {
                return Err("the node does not stop".into());
            }
            sleep(POLL_PAUSE).await;
        }
        Ok(())
    }
}

impl Site for RealSite<'_> {
    const HIDES_TOKENS: bool = false;
    const PROPAGATION: Duration = Duration::from_millis(500);

    fn bootstrap(&self) -> String {
        self.machines[0].borrow().addresses()[0].clone()
    }

    fn start_new(&mut self, node: usize) -> Result<(), Failure> {
        let root = self.next_root(&format!("node-{}", node + 1));
        self.install(node, root)
    }

    fn kill(&mut self, node: usize, downtime: Duration) {
        self.machines[node].borrow_mut().kill(downtime);
    }

    fn stop(&mut self, node: usize) {
        // It may have exited already.
        let _ = self.machines[node].borrow_mut().process.as_mut().map(ChildProcess::terminate);
    }

    fn restart_unmounted(&mut self, node: usize, duration: Duration) {
        self.kill(node, Duration::ZERO);
        self.machines[node].borrow().proxy.divert(&self.empty.proxy, duration);
        self.mounted_at = self.mounted_at.max(Instant::now() + duration);
    }

    fn destroy_cluster(&mut self) {
        self.machines.iter().for_each(|machine| machine.borrow_mut().install(None));
    }

    async fn start_copy(
        &mut self,
        stops_original: bool,
        kind: CopyKind,
    ) -> Result<String, Failure> {
        if stops_original {
            self.wait_for_stop().await?;
        }
        let (root, index) = (self.next_root("copy"), self.plan.nodes);
        let mut original = self.machines[0].borrow_mut();
        let from = original.root.clone().ok_or("there is no node to copy")?;
        // It may have exited meanwhile.
        let _ = original.process.as_mut().map(ChildProcess::pause);
        tool::run(tool::find("cp").arg("-a").args([&from, &root]), "")?;
        let _ = original.process.as_mut().map(ChildProcess::resume);
        kind.imitate(&root)?;
        self.install(index, root)?;
        Ok(self.machines[index].borrow().addresses()[0].clone())
    }

    fn destroy_copy(&mut self) {
        self.machines[self.plan.nodes].borrow_mut().install(None);
    }

    fn inject(&mut self, fault: StoreFault, duration: Duration) {
        self.bucket.inject(fault, Some(duration));
    }

    fn heal(&mut self) -> Duration {
        self.bucket.heal();
        self.mounted_at.saturating_duration_since(Instant::now())
    }

    fn store(&self) -> Result<Arc<dyn Store>, Failure> {
        Ok(self.bucket.open()?)
    }

    async fn prepare_restore(&mut self) -> Result<RestorePlan, Failure> {
        self.restored = self.next_root("node-1");
        fs::create_dir(&self.restored)?;
        self.bucket.restore(self.milena, &self.restored)?;
        Ok(RestorePlan::decode(&fs::read(self.restored.join(RestorePlan::FILE_NAME))?.into())?)
    }

    fn start_restored(&mut self) -> Result<(), Failure> {
        self.install(0, self.restored.clone())
    }
}
