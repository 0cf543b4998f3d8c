//! Keeps a queue's clients in one cluster, or moves them between two with the manual's commands.
//! At the end, they may move to a restored one.
//!
//! The queue has its own link, so that the other workloads stay where they are.

use milena_seeds::Rng;

use super::clients::{Queue, RunningClients};
use super::setup;
use crate::cluster::access::ClusterAccess;
use crate::cluster::needs::ClusterNeeds;
use crate::cluster::store::ObjectStore;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::retry::retry;
use crate::workload::operator::prepare_on_loopback;
use crate::workload::threads::ClientThreads;

pub(super) const SWITCHES: &str = "switches of regions";

pub(super) struct Regions {
    queue: Queue,
    pub clients: RunningClients,
    home: ClusterAccess,
    standby: Option<ClusterAccess>,
    /// They read the counts of dropped jobs in all clusters.
    monitors: ClientThreads,
    switches: usize,
    random: Rng,
}

impl Regions {
    pub fn start(queue: Queue) -> RunResult<Self> {
        let (home, mut random) = (queue.context.cluster.clone(), Rng::new(queue.context.seed));
        let standby = queue.options.roaming.and(queue.context.mirror.clone());
        if let Some(standby) = &standby {
            let (name, from) = (&queue.options.plan.name, origin(&home));
            insist(standby, &format!("mirror create {name}-0 {from} --topics (dlq.)?{name}-.*"))?;
        }
        let mut monitors = ClientThreads::default();
        standby.iter().chain([&home]).for_each(|it| queue.follow_drops(it, &mut monitors));
        let clients = queue.start(&home, &mut random)?;
        Ok(Self { queue, clients, home, standby, monitors, switches: 0, random })
    }

    /// Leaves scheduled and blocked jobs behind, which the other cluster must deliver.
    pub fn switch(&mut self) -> RunResult {
        let (old, old_link) = (self.home.clone(), self.link());
        let new = self.standby.clone().ok_or("there is no second cluster")?;
        self.clients.producers.stop()?;
        self.clients.consumers.stop()?;
        if self.queue.options.plan.grows {
            self.queue.leave_jobs(&old, &mut self.random)?;
        }
        insist(&new, &format!("mirror promote {old_link} --yes"))?;
        (self.home, self.standby) = (new.clone(), Some(old.clone()));
        self.switches += 1;
        self.clients = self.queue.start(&new, &mut self.random)?;
        let said = insist(&old, &format!("mirror reverse {} {} --yes", self.link(), origin(&new)))?;
        if said.contains("Not copied") {
            return Err(format!("a reversal has left out topics: {said}").into());
        }
        insist(&old, &format!("mirror status {} --wait --timeout 1m", self.link()))?;
        insist(&new, &format!("mirror delete {old_link} --yes"))?;
        self.queue.recorder.count(SWITCHES, 1);
        Ok(())
    }

    /// Leaves jobs in the queue, and moves its consumers to a node restored from the bucket.
    fn restore(&mut self, store: &ObjectStore) -> RunResult<Deployment> {
        self.clients.consumers.stop()?;
        self.queue.leave_jobs(&self.home, &mut self.random)?;
        insist(&self.home, "tier flush")?;
        let mut needs = ClusterNeeds { settings: store.node_settings(), ..ClusterNeeds::default() };
        setup::declare(&self.queue.options, &mut needs);
        needs.store = false;
        let name = format!("restored-{}", self.queue.options.plan.name);
        let mut restored = prepare_on_loopback(&self.queue.context, &name, 1, needs)?;
        let data = restored.members.nodes()[0].data();
        // It fails if the cluster saves its metadata at the same time, and can be repeated.
        retry("restore a queue", || Ok(store.restore(self.home.binary()?, &data)?))?;
        restored.start_missing()?;
        self.home = restored.access();
        self.queue.follow_drops(&self.home, &mut self.monitors);
        self.clients = self.queue.start(&self.home, &mut self.random)?;
        self.clients.producers.stop()?;
        Ok(restored)
    }

    /// Lets the workers empty the queue, stops them, and compares the two clusters.
    pub fn finish(&mut self, store: Option<&ObjectStore>) -> RunResult {
        let store = store.filter(|_| self.queue.options.is_restored);
        let _restored = store.map(|store| self.restore(store)).transpose()?;
        self.queue.drain(&self.home)?;
        self.clients.consumers.stop()?;
        if self.queue.options.plan.is_trimmed {
            self.queue.leave_jobs(&self.home, &mut self.random)?;
            self.queue.expire(&self.home)?;
            self.queue.drain(&self.home)?;
        }
        self.monitors.stop()?;
        let Some(standby) = &self.standby else { return Ok(()) };
        let (link, file) = (self.link(), self.home.properties_file().display().to_string());
        let verify = ["mirror", "verify", &link, "--source-command-config", &file];
        retry("verify the link of a queue", || Ok(standby.administer(&verify)?)).map(drop)
    }

    fn link(&self) -> String {
        format!("{}-{}", self.queue.options.plan.name, self.switches)
    }
}

fn origin(source: &ClusterAccess) -> String {
    let file = source.properties_file();
    let name = file.file_name().unwrap_or_default().display();
    format!("--from {} --source-config {name}", source.bootstrap())
}

fn insist(cluster: &ClusterAccess, line: &str) -> RunResult<String> {
    let words: Vec<&str> = line.split(' ').collect();
    retry(&format!("run `milena {line}`"), || Ok(cluster.administer(&words)?))
}
