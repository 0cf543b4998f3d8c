//! The health rules: which conditions are problems, warnings or hints.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::QuorumStatus;
use milena_cluster::configs::SAFE_REPLICATION_FACTOR;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_storage::disk::DiskSpace;

use super::diagnosis::Diagnosis;
use super::finding::Finding;
use super::observations::{HeldLetters, NodeObservations, SlowFollower};
use super::partition::{PartitionHealth, ReplicaPlacement};
use super::quorum::of_quorum;
use super::unavailable::UnavailableBrokers;
use super::{clocks, damage, offline_storage, replica_losses};
use crate::format::counts::counted;
use crate::format::duration::format_duration;
use crate::format::names::{NameKind, rewrite_names};

/// The maximum number of stalls reported per node. Further ones are usually consequences of these.
const MAX_STALLS: usize = 3;
/// A node counts as hung once a stall lasts this long: its clients' requests time out.
const HANGS_AFTER: Duration = Duration::from_secs(30);
/// A transaction that stays open for longer than this blocks its consumers.
pub const LONG_TRANSACTION: Duration = Duration::from_secs(120);
/// Collects problems, partition by partition and disk by disk.
#[derive(Debug, Default)]
pub struct ClusterHealthCheck {
    offline: AffectedItems,
    under_min_isr: AffectedItems,
    under_replicated: AffectedItems,
    full_disks: AffectedItems,
    damage: damage::ClusterDamage,
    offline_storage: offline_storage::OfflineStorageCheck,
    /// For each broker, the number of under-replicated partitions in which it is out of sync.
    out_of_sync: BTreeMap<NodeId, usize>,
    moving: usize,
    few_copies: AffectedItems,
    not_preferred: AffectedItems,
    open_transactions: AffectedItems,
    held_readers: AffectedItems,
    restless_groups: AffectedItems,
    held_letters: AffectedItems,
    certificates: AffectedItems,
    /// All nodes report the same ones.
    ca_warnings: std::collections::BTreeSet<String>,
    troubled_nodes: AffectedItems,
    hanging_nodes: AffectedItems,
    losses: replica_losses::ClusterLosses,
    /// By follower and leader.
    slow_followers: BTreeMap<(NodeId, NodeId), SlowFollower>,
    /// How far each node's clock is ahead of the local one, in milliseconds.
    clocks: Vec<(NodeId, i64)>,
}

/// A name in the observations of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObservedName<'a> {
    /// A topic.
    Topic(&'a str),
    /// A group.
    Group(&'a str),
}

/// The items that one finding affects.
#[derive(Debug, Default)]
struct AffectedItems {
    which: Vec<String>,
    /// The number of items whose names the caller is not authorized to see.
    unnamed: usize,
}

impl ClusterHealthCheck {
    /// Records the ids of transactions that have been open for minutes.
    pub fn note_open_transactions(&mut self, ids: Vec<String>) {
        self.open_transactions.which = ids;
    }

    /// Records a node's own observations. Items whose names the caller is not authorized to see are
    /// only counted.
    pub fn note_observations(
        &mut self,
        node: NodeId,
        noticed: &NodeObservations,
        may_know: impl Fn(ObservedName<'_>) -> bool,
    ) {
        let may_describe = |topic: &str| may_know(ObservedName::Topic(topic));
        self.offline_storage.note(node, &noticed.offline_storage, may_describe);
        for (partition, seconds) in &noticed.held_readers {
            let topic = partition.rsplit_once('-').map_or(&**partition, |(topic, _)| topic);
            let time = format_duration(Duration::from_secs(*seconds));
            let is_known = may_know(ObservedName::Topic(topic));
            self.held_readers.add(is_known.then(|| format!("{partition} for {time}")));
        }
        self.losses.add(node, &noticed.replica_losses, |name| may_know(ObservedName::Topic(name)));
        for (group, times) in &noticed.restless_groups {
            let is_known = may_know(ObservedName::Group(group));
            let times = format!("{group}, {times} times in two minutes");
            self.restless_groups.add(is_known.then_some(times));
        }
        for (group, HeldLetters { records, why }) in &noticed.held_letters {
            let records = counted(usize::try_from(*records).unwrap_or(0), "record");
            let told = format!("{records} of {group}: {why}");
            self.held_letters.add(may_know(ObservedName::Group(group)).then_some(told));
        }
        let known = |kind, name: &str| match kind {
            NameKind::Topic if !may_know(ObservedName::Topic(name)) => "a topic".to_owned(),
            NameKind::Group if !may_know(ObservedName::Group(name)) => "a group".to_owned(),
            _ => name.to_owned(),
        };
        let stalls = noticed.stalls.iter().map(|stall| rewrite_names(stall, known));
        // The causes come first.
        let mut stalls: Vec<String> = stalls.collect();
        let surplus = stalls.len().saturating_sub(MAX_STALLS);
        if surplus > 0 {
            stalls.truncate(MAX_STALLS);
            stalls.push(format!("{surplus} more"));
        }
        if !stalls.is_empty() {
            let hangs = Duration::from_secs(noticed.stalled_seconds) >= HANGS_AFTER;
            let nodes = if hangs { &mut self.hanging_nodes } else { &mut self.troubled_nodes };
            nodes.add(Some(format!("node {node}: {}", stalls.join("; also "))));
        }
        for report in &noticed.damaged_ranges {
            self.damage.add(node, report, may_know(ObservedName::Topic(&report.topic)));
        }
        for (follower, slow) in &noticed.slow_followers {
            self.slow_followers.insert((NodeId(*follower), node), *slow);
        }
        self.clocks.extend(noticed.clock_ahead_ms.map(|ahead| (node, ahead)));
        self.ca_warnings.extend(noticed.ca_warnings.iter().cloned());
        for (file, validity) in &noticed.certificates {
            self.certificates.add(Some(format!("{file} of node {node}, valid {validity}")));
        }
    }

    /// Checks a partition. `topic` is `None` if the caller is not authorized to see the name. Each
    /// partition appears only in its most severe finding.
    pub fn check_partition(
        &mut self,
        topic: Option<&str>,
        index: PartitionIndex,
        standing: &PartitionHealth,
    ) {
        self.moving += usize::from(standing.is_moving);
        let found = if !standing.has_leader {
            &mut self.offline
        } else if standing.is_under_min_isr() {
            &mut self.under_min_isr
        } else if standing.is_under_replicated() {
            &mut self.under_replicated
        } else {
            return;
        };
        found.add(topic.map(|topic| format!("{topic}-{index}")));
    }

    /// Checks whether a topic has fewer replicas than the active brokers could hold. `fewest` is
    /// the lowest replica count among its partitions.
    pub fn check_replication_factor(
        &mut self,
        topic: Option<&str>,
        fewest: usize,
        active_brokers: usize,
    ) {
        if fewest < active_brokers.min(SAFE_REPLICATION_FACTOR) {
            self.few_copies.add(topic.map(str::to_owned));
        }
    }

    /// Records which brokers are out of sync in an under-replicated partition, and whether its
    /// preferred leader could lead but does not.
    pub fn check_replicas(
        &mut self,
        topic: Option<&str>,
        index: PartitionIndex,
        replicas: &ReplicaPlacement<'_>,
    ) {
        let ReplicaPlacement { all, adding, in_sync, leader } = replicas;
        let preferred = all.first().filter(|id| adding.is_empty() && in_sync.contains(id));
        if *leader != NodeId::NONE && preferred.is_some_and(|id| id != leader) {
            self.not_preferred.add(topic.map(|topic| format!("{topic}-{index}")));
        }
        if in_sync.len() + adding.len() >= all.len() {
            return;
        }
        for id in all.iter().filter(|id| !in_sync.contains(id) && !adding.contains(id)) {
            *self.out_of_sync.entry(*id).or_default() += 1;
        }
    }

    /// Checks the disk of a data directory.
    pub fn check_disk(&mut self, node: NodeId, path: &str, space: DiskSpace) {
        if space.is_full() {
            let free_bytes = space.usable_bytes;
            self.full_disks.which.push(format!("{path} of node {node} ({free_bytes} bytes free)"));
        }
    }

    /// Notes a data directory that DescribeLogDirs reports as offline. The cause comes with the
    /// node's observations.
    pub fn note_offline_directory(&mut self, node: NodeId, path: &str) {
        self.offline_storage.note_directory(node, path);
    }

    /// The finding about full disks, if there are any.
    #[must_use]
    pub fn full_disks(self) -> Option<Finding> {
        Some(of_disks(self.full_disks)).filter(|finding| finding.count > 0)
    }

    /// Builds the diagnosis from the checks so far, the brokers and the metadata quorum. `quorum`
    /// is `None` if no leader responds.
    #[must_use]
    pub fn diagnose(self, missed: &UnavailableBrokers, quorum: Option<&QuorumStatus>) -> Diagnosis {
        let mut findings = Vec::from(missed.findings(quorum));
        findings.extend(self.damage.findings());
        findings.extend(self.offline_storage.findings());
        findings.extend([
            self.hanging_nodes.finding(
                "nodes that hang",
                "`milena debug` on the machine of the node shows what its threads wait for. Keep \
                 that report, then kill the node and start it again: other replicas take over",
            ),
            self.offline.finding(
                "partitions without a leader",
                "nothing can be written or read until a broker runs that was in sync last: start \
                 all replicas that `milena topic describe NAME` lists",
            ),
            self.under_min_isr.finding(
                "partitions under min.insync.replicas",
                "writes with acks=all are refused until more replicas are in sync",
            ),
            self.under_replicated.finding(
                "under-replicated partitions",
                "fewer brokers have everything than shall: they catch up, or are missing",
            ),
            out_of_sync(&self.out_of_sync),
            of_disks(self.full_disks),
            of_quorum(quorum),
        ]);
        findings.extend(self.losses.findings());
        let is_missed = |id: &NodeId| {
            missed.fenced.iter().chain(&missed.silent).any(|broker| broker.node_id == *id)
        };
        let slow = self.slow_followers.iter().filter(|((id, _), _)| !is_missed(id));
        let slow = slow.map(|((id, leader), slow)| slow.told(*id, *leader));
        let mut warnings = vec![
            self.troubled_nodes.finding(
                "nodes in trouble",
                "`milena debug` on the machine of the node shows its threads, locks, disks and \
                 last requests",
            ),
            Finding::of(
                "clocks that differ from the others",
                clocks::apart(self.clocks),
                "look at the time sync of the machine: with a wrong time, lags in seconds are \
                 wrong, retention deletes records too soon or too late, searches by time miss \
                 some, and certificates and tokens may count as expired",
            ),
            Finding::of(
                "followers that do not keep up",
                slow.collect(),
                "they get records more slowly than producers write them: look at the network \
                 between the two, then at the follower's disk and processor. Writes with acks=all \
                 wait for it until it has been behind for replica.lag.time.max.ms",
            ),
            Finding::of(
                "warnings about the CA",
                self.ca_warnings.into_iter().collect(),
                "`milena cluster ca status` shows the CAs and the certificate of each node",
            ),
            self.certificates.finding(
                "certificates that others refuse or soon will",
                "write a new one into the file: it is used within ten seconds. Nodes with --secure \
                 renew theirs, unless their logs say why not",
            ),
            self.open_transactions.finding(
                "transactions that have been open for minutes",
                "consumers with isolation.level=read_committed get no record behind them: if the \
                 producer is gone, `milena txn abort ID` lets them go on",
            ),
            self.held_readers.finding(
                "partitions whose readers wait for an open transaction",
                "`milena txn list` shows it; if no coordinator knows it any more, `milena txn list \
                 --hanging` does",
            ),
            self.held_letters.finding(
                "share groups whose dead letters cannot be written",
                "records that were rejected or delivered too often wait for them. Mend the topic, \
                 or unset errors.deadletterqueue.topic.name of the group to archive them without",
            ),
            self.restless_groups.finding(
                "groups that rebalance without end",
                "they hardly read, because their members come and go. Their logs say why: crashes, \
                 or records that take longer than max.poll.interval.ms",
            ),
        ];
        let mut hints = vec![
            self.few_copies.finding(
                "topics with fewer copies than the cluster can keep",
                "the loss of a broker may stop or lose them: `milena topic alter NAME --replicas \
                 3` gives them more",
            ),
            self.not_preferred.finding(
                "partitions that are not led by their preferred leader",
                "leaders go back by themselves, at the latest \
                 leader.imbalance.check.interval.seconds (30) after a broker has caught up, unless \
                 auto.leader.rebalance.enable is false",
            ),
        ];
        findings.retain(|finding| finding.count > 0);
        warnings.retain(|warning| warning.count > 0);
        hints.retain(|hint| hint.count > 0);
        let (healthy, reassignments) = (findings.is_empty(), self.moving);
        Diagnosis { healthy, findings, warnings, reassignments, hints }
    }
}

impl AffectedItems {
    /// Adds an item; `name` is `None` if the caller is not authorized to see it.
    fn add(&mut self, name: Option<String>) {
        match name {
            Some(name) => self.which.push(name),
            None => self.unnamed += 1,
        }
    }

    fn finding(self, kind: &'static str, advice: &'static str) -> Finding {
        let count = self.which.len() + self.unnamed;
        Finding { count, ..Finding::of(kind, self.which, advice) }
    }
}

fn out_of_sync(missed: &BTreeMap<NodeId, usize>) -> Finding {
    let shown = |(id, partitions): (&NodeId, &usize)| {
        format!("{id} in {}", counted(*partitions, "partition"))
    };
    Finding::of(
        "brokers out of sync",
        missed.iter().map(shown).collect(),
        "start those that do not run; the others catch up, or their logs say what stops them",
    )
}

fn of_disks(full: AffectedItems) -> Finding {
    full.finding(
        "full disks",
        "records that do not fit are refused until there is room: free space, enlarge the disk, \
         or keep less (retention.ms, retention.bytes, `milena topic trim`, `milena topic delete`)",
    )
}

#[cfg(test)]
mod tests;
