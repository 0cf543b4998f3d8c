//! The faults of nodes, of the network, and of the primary's records. Each ends by itself.

use std::rc::Rc;
use std::time::Duration;

use milena_client::admin::Election;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_seeds::Rng;
use tokio::time::sleep;

use super::commands::Commands;
use super::observer::EVENTS;
use super::site::{Ambush, Site, now};
use crate::plan::{Fault, Mount, PowerCut};
use crate::progress::REST;

const AT_ONCE: Duration = Duration::ZERO;
/// The time in which the writers add some records.
const WRITING_TIME: Duration = Duration::from_millis(800);

pub(super) struct Mishaps {
    pub(super) site: Rc<Site>,
    pub(super) rng: Rng,
}

impl Mishaps {
    fn duration(&mut self) -> Duration {
        Duration::from_millis(if self.rng.one_in(4) { 20 } else { self.rng.within(100, 4_000) })
    }

    fn host(&mut self) -> usize {
        let hosts = self.site.hosts(self.rng.index(2));
        hosts.start + self.rng.index(hosts.len())
    }

    fn cluster_of(&self, host: usize) -> usize {
        usize::from(self.site.hosts(1).contains(&host))
    }

    fn inflict(&self, duration: Duration, fault: Fault, repair: Fault) {
        self.site.inflict(AT_ONCE, fault);
        self.site.inflict(duration, repair);
    }

    /// Takes a node down with a kill or a stop.
    pub(super) fn restart(&mut self, fault: fn(usize) -> Fault) {
        let (host, duration) = (self.host(), self.duration());
        // A single node can commit a batch and exit within one tick, unseen by the observer.
        let is_single = self.site.plan.sizes[self.cluster_of(host)] == 1;
        let fault = if is_single { Fault::Kill(host) } else { fault(host) };
        self.inflict(duration, fault, Fault::Start(host, Mount::Same));
    }

    pub(super) fn cut_power(&mut self) {
        let (host, duration) = (self.host(), self.duration());
        let cluster = self.cluster_of(host);
        let is_survived = self.site.plan.sizes[cluster] > 1
            && self.site.is_serving.get()[cluster]
            && self.site.observer.borrow().is_in_sync(cluster);
        let fault =
            if is_survived { Fault::CutPower(host, PowerCut::Tears) } else { Fault::Kill(host) };
        self.inflict(duration, fault, Fault::Start(host, Mount::Same));
    }

    pub(super) fn freeze(&mut self) {
        let (host, duration) = (self.host(), self.duration());
        self.inflict(duration, Fault::Isolate(host), Fault::Rejoin(host));
    }

    pub(super) fn partition(&mut self) {
        let (one, count) = (self.host(), self.site.hosts(1).end);
        let other = (one + 1 + self.rng.index(count - 1)) % count;
        self.separate(&[(one, other)]);
    }

    pub(super) fn sever(&mut self) {
        let with_all = |one| self.site.hosts(1).map(move |other| (one, other));
        let pairs: Vec<_> = self.site.hosts(0).flat_map(with_all).collect();
        self.separate(&pairs);
    }

    fn separate(&mut self, pairs: &[(usize, usize)]) {
        let (duration, kind) = (self.duration(), self.rng.below(3));
        for &(one, other) in pairs {
            let (fault, repair) = match kind {
                0 => (Fault::Hold(one, other), Fault::Release(one, other)),
                1 => (Fault::Drop(one, other), Fault::Repair(one, other)),
                _ => (Fault::DropOneWay(one, other), Fault::Repair(one, other)),
            };
            self.inflict(duration, fault, repair);
        }
    }

    pub(super) fn cause_outage(&mut self) {
        for host in self.site.hosts(self.site.primary()) {
            let duration = self.duration();
            self.inflict(duration, Fault::Kill(host), Fault::Start(host, Mount::Same));
        }
    }

    pub(super) fn lay_ambush(&mut self) {
        let change = self.site.observer.borrow().ledger_changes + self.rng.within(1, 4);
        // The first node coordinates the link.
        let node = if self.rng.one_in(2) { 0 } else { self.rng.index(3) };
        let (is_in_same_cluster, downtime) = (!self.rng.one_in(3), self.duration());
        self.site.ambush.set(Some(Ambush { change, is_in_same_cluster, node, downtime }));
    }

    /// Elects a replica of `events` that was frozen while the mirror copied from the other one.
    pub(super) async fn elect_unclean(&self, commands: &Commands) {
        let (site, cluster, index) = (&self.site, self.site.primary(), PartitionIndex(0));
        let state = || site.observer.borrow().topic(cluster, EVENTS)?.partition(index).cloned();
        let Some(before) = state().filter(|it| it.replicas.len() == 2) else { return };
        let Some(&stale) = before.replicas.iter().find(|it| **it != before.leader) else { return };
        let Some(&leader) = before.replicas.iter().find(|it| **it != stale) else { return };
        let host = |node: NodeId| site.hosts(cluster).start + node.0 as usize - 1;
        site.has_lost_events.set(true);
        {
            let mut observer = site.observer.borrow_mut();
            let key = observer.key(cluster, EVENTS, index.0);
            let history = key.and_then(|key| observer.histories.get_mut(&key));
            history.into_iter().for_each(|history| history.is_lossy = true);
        }
        // After a restart, it would hand the partition back to a longer log.
        site.inflict(AT_ONCE, Fault::Isolate(host(stale)));
        let deadline = now() + Duration::from_secs(16);
        while state().is_some_and(|it| it.isr.contains(&stale)) && now() < deadline {
            sleep(REST).await;
        }
        let end = |cluster| site.observer.borrow().history(cluster, EVENTS, 0).map(|it| it.end());
        let (stale_end, mirrored_by) = (end(cluster), now() + WRITING_TIME * 4);
        while end(1 - cluster) <= stale_end && now() < mirrored_by {
            sleep(REST).await;
        }
        site.inflict(AT_ONCE, Fault::Kill(host(leader)));
        site.inflict(AT_ONCE, Fault::Rejoin(host(stale)));
        let partitions = [(EVENTS.to_owned(), index)];
        while state().is_some_and(|it| it.leader != stale) && now() < deadline {
            sleep(REST).await;
            let _ =
                commands.admins[cluster].elect_leaders(Election::Unclean, Some(&partitions)).await;
        }
        site.inflict(WRITING_TIME, Fault::Start(host(leader), Mount::Same));
    }

    /// Deletes the primary's `events` up to their end, mostly while their mirror is paused.
    pub(super) async fn overtake(&mut self, commands: &mut Commands) {
        let cluster = self.site.primary();
        self.site.has_lost_events.set(true);
        let is_paused = !self.rng.one_in(4) && !self.site.is_switched();
        if is_paused {
            commands.pause(1 - cluster, vec![EVENTS.to_owned()]).await;
            sleep(WRITING_TIME).await;
        }
        let end = self.site.observer.borrow().history(cluster, EVENTS, 0).map_or(0, |it| it.end());
        let admin = &commands.admins[cluster];
        let start = admin.delete_records(EVENTS, PartitionIndex(0), Some(Offset(end))).await;
        self.site.note(format_args!("{EVENTS}-0 starts at {start:?}"));
        if is_paused {
            commands.resume(1 - cluster).await;
        }
    }

    pub(super) async fn recreate(&self, commands: &Commands) {
        let cluster = self.site.primary();
        self.site.has_lost_events.set(true);
        commands.delete_events(cluster).await;
        self.site.has_recreated_events.set(true);
        commands.create_events(cluster).await;
    }
}
