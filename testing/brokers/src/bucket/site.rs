//! The simulated site of a run: its machines with their data directories, and the bucket.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::backup::UndatedOffsets;
use milena_nemesis::operator::{CopyKind, Failure, Plan, Site, StoreFault};
use milena_runtime::config::{Config, ConfigSources, Secret};
use milena_runtime::system::entropy::new_uuid;
use milena_storage::disk::FaultDisk;
use milena_tier::backup::{RestoreMode, RestorePlan, prepare_restore};
use milena_tier::store::Store;
use tokio::time::sleep;
use turmoil::Sim;

use super::bugs::BucketBug;
use super::machine::{Installation, Machine};
use super::store::{Bucket, elapsed};
use crate::disk::SimulatedDisk;
use crate::history::RunHistory;
use crate::host::{self, CLUSTER_IDS, PORT};

const COPY_HOST: &str = "copy";
/// Each node's store is replaced with the simulated one.
const URL_SETTING: &str = "milena.tier.url=file:///nonexistent";
/// Shorter than the pause before a node that has stopped is started again.
const POLL_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct SimulatedSite {
    plan: Plan,
    bug: Option<BucketBug>,
    /// The last one is for the copy of a node.
    pub(super) machines: Vec<Rc<Machine>>,
    bucket: Arc<Bucket>,
    below: PathBuf,
    /// The number of data directories so far.
    directories: u64,
    /// The data directory of the first node.
    first_root: PathBuf,
    /// The file that the last restore has prepared.
    restore_plan: Bytes,
}

impl SimulatedSite {
    /// Adds machines without nodes.
    pub(super) fn new(
        sim: &mut Sim<'_>,
        below: &Path,
        (plan, bug): (Plan, Option<BucketBug>),
        bucket: Arc<Bucket>,
        history: &RunHistory,
    ) -> Self {
        let names = (0..plan.nodes).map(host::name).chain([COPY_HOST.to_owned()]);
        Self {
            machines: names.map(|name| Machine::new(sim, name, &bucket, history)).collect(),
            plan,
            bug,
            bucket,
            below: below.to_owned(),
            directories: 0,
            first_root: PathBuf::new(),
            restore_plan: Bytes::new(),
        }
    }

    fn next_root(&mut self, index: usize) -> PathBuf {
        self.directories += 1;
        self.below.join(format!("{}-{}", self.directories, self.machines[index].name))
    }

    fn install(&self, index: usize, root: &Path, disk: FaultDisk) -> Result<(), Failure> {
        let is_copy = index == self.plan.nodes;
        let (node, controller) = if is_copy { (0, index) } else { (index, 0) };
        let machine = &self.machines[index];
        let addresses = |host: &str| [PORT, PORT + 1].map(|port| format!("{host}:{port}"));
        let [_, voter] = addresses(&self.machines[controller].name);
        let (bound, advertised) = (addresses("0.0.0.0"), addresses(&machine.name));
        let mut settings = self.plan.node_settings(node, [&bound, &advertised], &voter, root);
        let own = [URL_SETTING, "milena.tier.new.topics=false"]
            .iter()
            .chain(self.bug.into_iter().flat_map(BucketBug::settings));
        settings.extend(own.map(ToString::to_string));
        let set = settings.into_iter().map(Secret::new).collect();
        let config = Config::load(&ConfigSources { set, ..ConfigSources::default() })?;
        let disk = Arc::new(SimulatedDisk::new(disk, None));
        machine.install(Some(Installation { config, disk }));
        Ok(())
    }
}

impl Site for SimulatedSite {
    const HIDES_TOKENS: bool = true;
    const PROPAGATION: Duration = Duration::from_millis(100);

    fn bootstrap(&self) -> String {
        format!("{}:{PORT}", host::name(0))
    }

    fn start_new(&mut self, node: usize) -> Result<(), Failure> {
        let (root, disk) = (self.next_root(node), FaultDisk::new());
        host::format(&disk, &root, CLUSTER_IDS[0], node, self.directories)?;
        disk.cache_syncs(0);
        self.install(node, &root, disk)?;
        if node == 0 {
            self.first_root = root;
        }
        Ok(())
    }

    fn kill(&mut self, node: usize, downtime: Duration) {
        self.machines[node].kill(downtime);
    }

    fn stop(&mut self, node: usize) {
        self.machines[node].stop();
    }

    fn restart_unmounted(&mut self, node: usize, duration: Duration) {
        self.machines[node].mounted_at.set(elapsed() + duration);
        self.kill(node, Duration::ZERO);
    }

    fn destroy_cluster(&mut self) {
        self.machines.iter().for_each(|machine| machine.install(None));
    }

    async fn start_copy(
        &mut self,
        stops_original: bool,
        kind: CopyKind,
    ) -> Result<String, Failure> {
        if stops_original {
            self.stop(0);
            while self.machines[0].is_serving.get() {
                sleep(POLL_PAUSE).await;
            }
        }
        let (root, disk) = (self.next_root(self.plan.nodes), FaultDisk::new());
        copy_tree(&self.first_root, &root)?;
        self.machines[self.plan.nodes].has_own_tokens.set(kind == CopyKind::Unannounced);
        disk.reboot(&root)?;
        kind.imitate(&root)?;
        self.install(self.plan.nodes, &root, disk)?;
        Ok(format!("{COPY_HOST}:{PORT}"))
    }

    fn destroy_copy(&mut self) {
        self.machines[self.plan.nodes].install(None);
    }

    fn inject(&mut self, fault: StoreFault, duration: Duration) {
        self.bucket.inject(fault, duration);
    }

    fn heal(&mut self) -> Duration {
        self.bucket.heal();
        let mounted_at = self.machines.iter().map(|machine| machine.mounted_at.get()).max();
        mounted_at.unwrap_or_default().saturating_sub(elapsed())
    }

    fn store(&self) -> Result<Arc<dyn Store>, Failure> {
        Ok(self.bucket.for_command())
    }

    async fn prepare_restore(&mut self) -> Result<RestorePlan, Failure> {
        let (mode, undated) = (RestoreMode::Fence(new_uuid()), Some(UndatedOffsets::Rewind));
        let (plan, _) = prepare_restore(&self.store()?, mode, undated).await?;
        self.restore_plan = plan.encode()?;
        Ok(plan)
    }

    fn start_restored(&mut self) -> Result<(), Failure> {
        // The process starts in the next tick.
        self.start_new(0)?;
        Ok(std::fs::write(self.first_root.join(RestorePlan::FILE_NAME), &self.restore_plan)?)
    }
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
