//! The operator's commands about links. Any of them may fail; the run goes on from what it finds.

use std::rc::Rc;
use std::time::Duration;

use milena_client::admin::{Admin, NewTopic};
use milena_client::error::ClientError;
use milena_cluster::mirror::commands::{MirrorCommand, StoppedPartition};
use milena_cluster::mirror::ledger::{FenceMethod, ReadOnlyFence};
use milena_cluster::mirror::progress::StopReason;
use milena_cluster::mirror::settings::LinkSettings;
use milena_protocol::ids::NodeId;
use milena_reports::command::{Command, execute};
use milena_reports::mirror::{CheckRequest, CheckScope, MirrorsQuery, NodeLink, SourceCheckQuery};
use milena_reports::status::query;
use tokio::time::sleep;

use super::observer::{CLUSTER_NAMES, EVENTS};
use super::offsets::GROUPS;
use super::site::{LOCAL, Site, now};
use crate::host::CLUSTER_IDS;
use crate::layout::{COPIES, PARTITIONS, TOPIC};
use crate::progress::REST;

/// The link of each cluster.
const LINKS: [&str; 2] = ["from-b", "from-a"];
/// How long a command is retried, and how long its effect is awaited.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(6);
/// Two epochs for each are more than a mirror is ahead of its source.
const FOREIGN_FENCES: usize = 52;

/// The fence of a cluster that does not exist.
fn foreign_fence() -> ReadOnlyFence {
    ReadOnlyFence { cluster_id: "foreign".to_owned(), ..ReadOnlyFence::default() }
}

pub(super) fn link(cluster: usize) -> String {
    LINKS[cluster].to_owned()
}

pub(super) struct Commands {
    site: Rc<Site>,
    pub(super) admins: [Admin; 2],
    /// All commands so far, each with its cluster.
    pub(super) sent: Vec<(usize, MirrorCommand)>,
}

impl Commands {
    pub(super) async fn connect(site: &Rc<Site>) -> Self {
        let admins = [Admin::new(site.connect(0).await), Admin::new(site.connect(1).await)];
        Self { site: Rc::clone(site), admins, sent: Vec::new() }
    }

    /// Returns whether the cluster has accepted the command.
    pub(super) async fn send(&mut self, cluster: usize, command: MirrorCommand) -> bool {
        self.sent.push((cluster, command.clone()));
        self.site.note(format_args!("{} gets {command:?}", CLUSTER_NAMES[cluster]));
        self.execute(cluster, command).await
    }

    async fn execute(&self, cluster: usize, command: MirrorCommand) -> bool {
        let (command, deadline) = (Command::Mirror(command), now() + COMMAND_TIMEOUT);
        loop {
            match execute(&self.admins[cluster], &command).await {
                Ok(_) => return true,
                Err(error) if error.is_retriable() && now() < deadline => sleep(REST).await,
                Err(error) => {
                    self.site.note(format_args!("the command fails: {error}"));
                    return false;
                }
            }
        }
    }

    /// The settings of a cluster's link.
    pub(super) fn settings(&self, cluster: usize) -> LinkSettings {
        LinkSettings {
            bootstrap: self.site.client_options(1 - cluster).bootstrap.join(","),
            excluded_topics: vec![LOCAL.to_owned()],
            connections: 1 + (self.site.plan.seed % 2) as u16,
            ..LinkSettings::default()
        }
    }

    /// The command that creates a cluster's link.
    pub(super) fn creation(&self, cluster: usize) -> MirrorCommand {
        let source_cluster_id = CLUSTER_IDS[1 - cluster].to_owned();
        let settings = self.settings(cluster);
        MirrorCommand::Create {
            link: link(cluster),
            settings,
            source_cluster_id,
            access_rank: None,
        }
    }

    pub(super) async fn limit_rate(&mut self, bytes_per_second: Option<u64>) {
        let cluster = self.site.secondary();
        let settings = LinkSettings { bytes_per_second, ..self.settings(cluster) };
        let command = MirrorCommand::Alter { link: link(cluster), settings, access_rank: None };
        self.send(cluster, command).await;
    }

    pub(super) async fn pause(&mut self, cluster: usize, topics: Vec<String>) {
        self.send(cluster, MirrorCommand::Pause { link: link(cluster), topics }).await;
    }

    pub(super) async fn resume(&mut self, cluster: usize) {
        self.send(cluster, MirrorCommand::Resume { link: link(cluster), topics: Vec::new() }).await;
    }

    /// Cancels the promotion after `timeout`. Returns whether it has completed.
    pub(super) async fn promote(&mut self, timeout: Duration) -> bool {
        let (cluster, fence) = (self.site.secondary(), FenceMethod::ReadOnly);
        let command = MirrorCommand::Promote { link: link(cluster), topics: Vec::new(), fence };
        self.send(cluster, command).await;
        let deadline = now() + timeout;
        while self.site.primary() != cluster && now() < deadline {
            sleep(REST / 4).await;
        }
        if self.site.primary() != cluster {
            self.site.note(format_args!("not promoted: {}", self.describe(cluster).await));
            self.resume(cluster).await;
        }
        self.site.primary() == cluster
    }

    pub(super) async fn fail_over(&mut self) {
        let (cluster, topics, lags) = (self.site.secondary(), Vec::new(), Default::default());
        self.send(
            cluster,
            MirrorCommand::Failover { link: link(cluster), topics, lags, is_forced: false },
        )
        .await;
        sleep(REST).await;
    }

    /// After a switch, stops the applications of the former primary, and makes it a mirror.
    pub(super) async fn reverse(&mut self) {
        let (cluster, deadline) = (self.site.secondary(), now() + COMMAND_TIMEOUT * 2);
        self.site.is_split.set(false);
        while self.site.is_switched() && now() < deadline {
            if self.is_idle(cluster).await && self.delete_unmoved_groups(cluster).await.is_ok() {
                self.try_reverse(cluster).await;
            }
            sleep(REST).await;
        }
    }

    async fn is_idle(&self, cluster: usize) -> bool {
        if self.site.workload.borrow().running[cluster] > 0 {
            return false;
        }
        let Ok(listed) = self.admins[cluster].list_groups().await else { return false };
        for group in GROUPS.into_iter().filter(|group| listed.iter().any(|it| it.group == *group)) {
            let described = self.admins[cluster].describe_group(group).await;
            if !described.is_ok_and(|group| group.members.is_empty()) {
                return false;
            }
        }
        true
    }

    /// A reversal keeps the offsets that the primary lacks, even if it removes their output. Its
    /// plan says so, and this operator lets those groups start again.
    async fn delete_unmoved_groups(&self, cluster: usize) -> Result<(), ClientError> {
        for group in GROUPS {
            let moved = self.admins[1 - cluster].group_offsets(group).await?;
            let own = self.admins[cluster].group_offsets(group).await?;
            if own.keys().any(|at| !moved.contains_key(at)) {
                self.site.note(format_args!("{} deletes {group}", CLUSTER_NAMES[cluster]));
                self.admins[cluster].delete_group(group).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn try_reverse(&mut self, cluster: usize) {
        let (link, settings) = (link(cluster), self.settings(cluster));
        let scope = CheckScope::Reversal;
        let request = CheckRequest { link: link.clone(), settings: settings.clone(), scope };
        let (node, request) = (NodeId(1), SourceCheckQuery::new(&request));
        let Ok(Some(check)) = query(&self.admins[cluster], node, &request).await else { return };
        let is_reversible = |topic| check.topics.get(topic).is_some_and(|it| it.reversed.is_some());
        let problems: Vec<_> = check.topics.values().map(|topic| &topic.problem).collect();
        let is_early = problems.iter().copied().flatten().any(|it| it.ends_with("try again"));
        if is_early || !is_reversible(TOPIC) || !is_reversible(COPIES) {
            return self.site.note(format_args!("not reversible: {:?} {problems:?}", check.error));
        }
        let topics = check.topics.into_values().filter_map(|topic| topic.reversed).collect();
        let (source_cluster_id, access_rank) = (check.cluster_id, check.access_rank);
        let command =
            MirrorCommand::Reverse { link, settings, source_cluster_id, access_rank, topics };
        self.send(cluster, command).await;
    }

    /// Fences and releases the primary's orders many times, which is faster than elections.
    pub(super) async fn raise_epochs(&self) {
        let cluster = self.site.primary();
        let id = self.site.observer.borrow().topic(cluster, TOPIC).map(|it| it.id().to_string());
        let topic_ids = id.into_iter().collect();
        let fence = MirrorCommand::Fence { topic_ids, fence: foreign_fence() };
        for _ in 0..FOREIGN_FENCES {
            let is_fenced = self.execute(cluster, fence.clone()).await;
            if !self.release_foreign_fence().await || !is_fenced {
                return;
            }
        }
    }

    pub(super) async fn release_foreign_fence(&self) -> bool {
        let release = MirrorCommand::Release { topics: Vec::new(), only: Some(foreign_fence()) };
        self.execute(self.site.primary(), release).await
    }

    /// With three nodes, it has two replicas, so that a quorum remains for an unclean election.
    pub(super) async fn create_events(&self, cluster: usize) {
        let replicas = self.site.plan.sizes[cluster].min(2) as i16;
        let topic = NewTopic::new(EVENTS).partitions(PARTITIONS).replication_factor(replicas);
        let topics = [topic.config("min.insync.replicas", "1")];
        // The metadata shows whether it exists.
        let _ = self.admins[cluster].create_topics(&topics, false).await;
    }

    pub(super) async fn delete_events(&self, cluster: usize) {
        self.site.note(format_args!("{} deletes {EVENTS}", CLUSTER_NAMES[cluster]));
        let _ = self.admins[cluster].delete_topics(&[EVENTS]).await;
    }

    /// Applies the remedies for `events`, if it has lost records. No other stop may need one.
    pub(super) async fn repair(&mut self) {
        let cluster = self.site.secondary();
        if self.site.observer.borrow().topic(1 - cluster, EVENTS).is_none() {
            self.create_events(1 - cluster).await;
        }
        if self.site.is_switched() || !self.site.has_lost_events.get() {
            return;
        }
        // A promotion leaves its fence on a topic that no reversal has included.
        let is_fenced = self.site.observer.borrow().is_fenced_by_switch(EVENTS);
        if is_fenced {
            let release = MirrorCommand::Release { topics: vec![EVENTS.to_owned()], only: None };
            self.site.note(format_args!("{} releases {EVENTS}", CLUSTER_NAMES[1 - cluster]));
            self.site.observer.borrow_mut().unseal(EVENTS);
            self.execute(1 - cluster, release).await;
        }
        let is_left_over = {
            let observer = self.site.observer.borrow();
            observer.topic(cluster, EVENTS).is_some() && !observer.is_mirror(cluster, EVENTS)
        };
        if is_left_over {
            return self.delete_events(cluster).await;
        }
        let reports = self.reports(cluster).await;
        for topic in reports.iter().filter_map(|report| report.topics.get(EVENTS)) {
            for progress in &topic.partitions {
                let Some(stop) = &progress.stop else { continue };
                self.site
                    .note(format_args!("{EVENTS}-{} has stopped: {stop:?}", progress.partition));
                let (link, end_offset) = (link(cluster), progress.log_end_offset);
                let at = |offset| {
                    let (partition, leader_epoch) = (progress.partition, progress.leader_epoch);
                    let topic_id = topic.topic_id.clone();
                    vec![StoppedPartition { topic_id, partition, leader_epoch, offset, end_offset }]
                };
                // A reversal cuts this cluster's own records by itself.
                let is_own_tail = topic.entry.reversed_epoch > Some(progress.last_epoch);
                let command = match stop {
                    StopReason::Diverged { .. } if is_own_tail => continue,
                    StopReason::Diverged { offset } => {
                        MirrorCommand::Truncate { link, partitions: at(*offset) }
                    }
                    _ if stop.is_skippable() => {
                        MirrorCommand::Skip { link, partitions: at(end_offset) }
                    }
                    StopReason::Replaced | StopReason::Gap { .. } | StopReason::SourceRecreated => {
                        return self.delete_events(cluster).await;
                    }
                    _ => continue,
                };
                self.send(cluster, command).await;
            }
        }
    }

    /// The reports of the nodes that respond.
    async fn reports(&self, cluster: usize) -> Vec<NodeLink> {
        let mut reports = Vec::new();
        for node in (1..=self.site.plan.sizes[cluster] as i32).map(NodeId) {
            let report = query(&self.admins[cluster], node, &MirrorsQuery(LINKS[cluster])).await;
            reports.extend(report.into_iter().flatten().flat_map(|it| it.links.into_values()));
        }
        reports
    }

    /// Says what a cluster's link waits for.
    pub(super) async fn describe(&self, cluster: usize) -> String {
        let mut lines = Vec::new();
        let reports = self.reports(cluster).await;
        let mut coordinators = reports.iter().filter_map(|report| report.coordinator.as_ref());
        let offsets_wait = coordinators.find_map(|it| it.offsets_wait.clone()).unwrap_or_default();
        for report in reports {
            lines.extend(report.fetch_error);
            if let Some(it) = report.coordinator {
                lines.extend([it.error, it.promotion_wait, it.offsets_wait].into_iter().flatten());
                lines
                    .extend(it.skipped_topics.into_values().chain(it.skipped_groups.into_values()));
            }
            for (name, topic) in &report.topics {
                let lagging = topic.partitions.iter().filter(|it| {
                    it.lag() != Some(0)
                        || it.stop.is_some()
                        || it.stable_offset < it.log_end_offset
                        || offsets_wait.ends_with(&format!("{name}-{}", it.partition))
                });
                lines.extend(lagging.map(|progress| format!("{name}: {progress:?}")));
            }
        }
        lines.join("; ")
    }
}
