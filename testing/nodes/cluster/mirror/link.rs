//! A link as its operator sees it: commands and reports.

use milena_admin::brokers::query_all_brokers;
use milena_client::admin::Admin;
use milena_cluster::mirror::commands::{MirrorCommand, StoppedPartition};
use milena_cluster::mirror::progress::{PartitionProgress, StopReason};
use milena_cluster::mirror::settings::LinkSettings;
use milena_harness::client::connect;
use milena_harness::process::broker::{until, until_some};
use milena_harness::process::cluster::Cluster;
use milena_reports::command::{Command, execute};
use milena_reports::mirror::{
    CheckRequest, CheckScope, CoordinatorReport, MirrorsQuery, NodeLink, NodeTopic, SourceCheck,
    SourceCheckQuery,
};
use milena_reports::status;
use tokio::runtime::{Builder, Runtime};

pub const NAME: &str = "dr";

/// The link [`NAME`] of one destination. A failing test prints its report.
pub struct Link {
    admin: Admin,
    runtime: Runtime,
}

fn bootstrap(cluster: &Cluster) -> String {
    Vec::from_iter(cluster.brokers().map(|node| node.process().address.as_str())).join(",")
}

/// The default settings of a link from a cluster.
pub fn from(source: &Cluster) -> LinkSettings {
    LinkSettings { bootstrap: bootstrap(source), ..LinkSettings::default() }
}

impl Link {
    /// Connects to a destination, whose link may not exist.
    pub fn at(address: &str) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        Self { admin: Admin::new(runtime.block_on(connect(address))), runtime }
    }

    pub fn create(destination: &Cluster, settings: LinkSettings) -> Self {
        Self::create_at(&bootstrap(destination), settings)
    }

    pub fn create_at(address: &str, settings: LinkSettings) -> Self {
        let link = Self::at(address);
        let check = link.check(&settings, CheckScope::Connection);
        assert_eq!(check.error, None);
        let source_cluster_id = check.cluster_id;
        link.execute(MirrorCommand::Create {
            link: NAME.into(),
            settings,
            source_cluster_id,
            access_rank: None,
        });
        link
    }

    /// Makes a former source follow, and waits until it has caught up with `t`.
    pub fn reverse(former_source: &Cluster, promoted: &Cluster) -> Self {
        Self::reverse_after(former_source, promoted, || ())
    }

    /// Does the same, with a fault between the check and the command.
    pub fn reverse_after(former_source: &Cluster, promoted: &Cluster, fault: impl Fn()) -> Self {
        let (link, settings) = (Self::at(&bootstrap(former_source)), from(promoted));
        let check = link.check(&settings, CheckScope::Reversal);
        let topics = Vec::from_iter(check.topics.values().filter_map(|it| it.reversed.clone()));
        assert!(!topics.is_empty(), "nothing can be reversed: {check:?}");
        fault();
        let source_cluster_id = check.cluster_id;
        link.execute(MirrorCommand::Reverse {
            link: NAME.into(),
            settings,
            source_cluster_id,
            access_rank: check.access_rank,
            topics,
        });
        until("the reversal has caught up", || {
            link.topic("t").is_some_and(|it| it.entry.reversed_epoch.is_none())
        });
        link
    }

    pub fn check(&self, settings: &LinkSettings, scope: CheckScope) -> SourceCheck {
        let request = CheckRequest { link: NAME.into(), settings: settings.clone(), scope };
        let (query, metadata) = (SourceCheckQuery::new(&request), self.admin.client().metadata());
        // The metadata may list a broker that has just stopped.
        let check = |node| self.runtime.block_on(status::query(&self.admin, node, &query)).ok()?;
        metadata.brokers.keys().copied().find_map(check).expect("no broker responds")
    }

    #[track_caller]
    pub fn execute(&self, command: MirrorCommand) {
        self.runtime.block_on(execute(&self.admin, &Command::Mirror(command))).unwrap();
    }

    /// Returns once the leader of the topic copies nothing.
    pub fn pause(&self, topic: &str) {
        self.execute(MirrorCommand::Pause { link: NAME.into(), topics: Vec::new() });
        self.until_progress(topic, "the pause", |it| it.source_epoch.is_none());
    }

    pub fn resume(&self) {
        self.execute(MirrorCommand::Resume { link: NAME.into(), topics: Vec::new() });
    }

    /// Returns once a broker reports the topic as writable.
    pub fn fail_over(&self, topic: &str) {
        let (topics, lags) = (Vec::new(), Default::default());
        self.execute(MirrorCommand::Failover { link: NAME.into(), topics, lags, is_forced: false });
        until("the failover", || self.topic(topic).is_some_and(|it| !it.entry.is_mirror()));
    }

    /// Lets the stopped partition 0 continue without what the source lacks.
    pub fn skip(&self, topic: &str) {
        let partitions = vec![self.stopped(topic)];
        self.execute(MirrorCommand::Skip { link: NAME.into(), partitions });
    }

    /// Cuts the diverged tail of partition 0.
    pub fn truncate(&self, topic: &str) {
        let partitions = vec![self.stopped(topic)];
        self.execute(MirrorCommand::Truncate { link: NAME.into(), partitions });
    }

    fn stopped(&self, topic: &str) -> StoppedPartition {
        let progress = self.until_progress(topic, "a stop", |it| it.stop.is_some());
        let offset = match progress.stop {
            Some(StopReason::Diverged { offset }) => offset,
            _ => progress.log_end_offset,
        };
        StoppedPartition {
            topic_id: self.topic(topic).unwrap().topic_id,
            partition: 0,
            leader_epoch: progress.leader_epoch,
            offset,
            end_offset: progress.log_end_offset,
        }
    }

    /// The reports of the brokers that respond.
    pub fn reports(&self) -> Vec<NodeLink> {
        let query = async |node| status::query(&self.admin, node, &MirrorsQuery(NAME)).await;
        let reports = self.runtime.block_on(query_all_brokers(&self.admin, query));
        let reports = reports.into_iter().flat_map(|it| it.responses);
        reports.filter_map(|(_, report)| report?.links.remove(NAME)).collect()
    }

    /// A topic as the leader of partition 0 reports it.
    pub fn topic(&self, name: &str) -> Option<NodeTopic> {
        let mut topics = self.reports().into_iter().filter_map(|mut it| it.topics.remove(name));
        topics.find(|topic| topic.partitions.iter().any(|it| it.partition == 0))
    }

    /// Waits until partition 0 meets a condition.
    pub fn until_progress(
        &self,
        topic: &str,
        what: &str,
        holds: impl Fn(&PartitionProgress) -> bool,
    ) -> PartitionProgress {
        until_some(&format!("{what} of {topic}"), || {
            self.topic(topic)?.partitions.into_iter().find(|it| it.partition == 0 && holds(it))
        })
    }

    /// Waits until partition 0 has committed the records below `end`, and goes on copying.
    pub fn until_copied(&self, topic: &str, end: i64) {
        let what = format!("offset {end}");
        self.until_progress(topic, &what, |it| it.committed_offset == end && it.stop.is_none());
    }

    /// Waits until partition 0 stops for the reason of this name.
    pub fn until_stopped(&self, topic: &str, reason: &str) -> StopReason {
        let has_stopped =
            |it: &PartitionProgress| it.stop.as_ref().is_some_and(|stop| stop.name() == reason);
        self.until_progress(topic, &format!("the stop `{reason}`"), has_stopped).stop.unwrap()
    }

    pub fn until_coordinator(
        &self,
        what: &str,
        holds: impl Fn(&CoordinatorReport) -> bool,
    ) -> CoordinatorReport {
        until_some(what, || self.reports().into_iter().filter_map(|it| it.coordinator).find(&holds))
    }

    /// Waits until the coordinator has completed a round that began after this call.
    pub fn until_next_round(&self) {
        let mut last = self.until_coordinator("a coordinator", |_| true).contacted_at;
        for _ in 0..3 {
            last = self.until_coordinator("a round", |it| it.contacted_at > last).contacted_at;
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:?}", self.reports());
        }
    }
}
