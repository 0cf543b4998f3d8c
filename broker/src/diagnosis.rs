//! Diagnoses a cluster: what is wrong with it, and what to do about it.
//!
//! HTTP and the metrics call it with a node's metadata, the command line with broker responses.
//! Only this module decides what counts as a problem.

mod clocks;
mod damage;
mod finding;
mod observations;
mod offline_storage;
mod replica_losses;
mod title;
mod unavailable;

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::QuorumStatus;
use milena_cluster::configs::{self, SAFE_REPLICATION_FACTOR};
use milena_cluster::metadata::image::PartitionImage;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_storage::disk::DiskSpace;
use serde::Serialize;
use utoipa::ToSchema;

use crate::text::counts::counted;
use crate::text::duration::format_duration;
use crate::text::names::{NameKind, rewrite_names};

pub use damage::DamageReport;
pub use finding::Finding;
pub use observations::{HeldLetters, NodeObservations, SlowFollower};
pub use offline_storage::OfflineStorage;
pub use replica_losses::ReplicaLosses;
pub use unavailable::{UnavailableBroker, UnavailableBrokers};

/// The maximum number of stalls reported per node. Further ones are usually consequences of these.
const MAX_STALLS: usize = 3;
/// A node counts as hung once a stall lasts this long: its clients' requests time out.
const HANGS_AFTER: Duration = Duration::from_secs(30);
/// A transaction that stays open for longer than this blocks its consumers.
pub const LONG_TRANSACTION: Duration = Duration::from_secs(120);
/// A voter counts as lagging once it has not been caught up for this long.
pub const LAGGING_VOTER_AFTER: Duration = Duration::from_secs(5);
/// A voter that has not fetched for this long does not count towards a majority. A running voter
/// fetches at least every half second.
const SILENT_VOTER_AFTER: Duration = Duration::from_secs(1);

/// The replicas of a partition, and how many are in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionHealth {
    /// Whether it has a leader.
    pub has_leader: bool,
    /// The number of replicas, including those that a reassignment adds.
    pub replicas: usize,
    /// How many replicas a reassignment is adding. They need not be in sync until it completes
    /// (KIP-455).
    pub adding: usize,
    /// The number of replicas in sync.
    pub in_sync: usize,
    /// `min.insync.replicas`.
    pub min_in_sync: usize,
    /// Whether it is being reassigned.
    pub is_moving: bool,
}

impl PartitionHealth {
    /// The health of a partition in the metadata.
    #[must_use]
    pub fn of(partition: &PartitionImage, min_in_sync: usize) -> Self {
        Self {
            has_leader: partition.leader != NodeId::NONE,
            replicas: partition.replicas.len(),
            adding: partition.adding_replicas.len(),
            in_sync: partition.isr.len(),
            min_in_sync,
            is_moving: partition.is_reassigning(),
        }
    }

    /// The number of replicas that should be in sync.
    #[must_use]
    pub fn expected_in_sync(&self) -> usize {
        self.replicas.saturating_sub(self.adding)
    }

    /// Whether fewer replicas are in sync than should be.
    #[must_use]
    pub fn is_under_replicated(&self) -> bool {
        self.in_sync < self.expected_in_sync()
    }

    /// Whether writes with acks=all are rejected.
    #[must_use]
    pub fn is_under_min_isr(&self) -> bool {
        self.in_sync < self.required_in_sync()
    }

    /// Whether writes with acks=all would be rejected after the loss of one more replica.
    #[must_use]
    pub fn is_at_min_isr(&self) -> bool {
        self.in_sync == self.required_in_sync()
    }

    /// The number of in-sync replicas that acks=all requires, capped at the number of replicas.
    fn required_in_sync(&self) -> usize {
        configs::min_in_sync(self.min_in_sync, self.replicas)
    }
}

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Diagnosis {
    /// Whether there are no problems.
    pub healthy: bool,
    /// The problems that make the cluster unhealthy.
    pub findings: Vec<Finding>,
    /// Conditions that need attention although the cluster works.
    pub warnings: Vec<Finding>,
    /// The number of partitions being reassigned, which is not a problem.
    pub reassignments: usize,
    /// Suggestions for improvement that are not problems.
    pub hints: Vec<Finding>,
}

/// A minimum count that the caller expects.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedCount {
    /// The name of the problem if there are fewer.
    pub kind: &'static str,
    /// The expected number.
    pub count: usize,
    /// The actual number.
    pub there: usize,
    /// What to do if the count is too low.
    pub advice: &'static str,
}

/// The brokers of a partition.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaPlacement<'a> {
    /// All replicas, including those that a reassignment adds.
    pub all: &'a [NodeId],
    /// The replicas that a reassignment adds.
    pub adding: &'a [NodeId],
    /// The replicas in sync.
    pub in_sync: &'a [NodeId],
    /// The leader; [`NodeId::NONE`] if there is none.
    pub leader: NodeId,
}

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

impl Diagnosis {
    /// Adds a problem if a count is lower than expected.
    pub fn require_count(&mut self, expected: &ExpectedCount) {
        let ExpectedCount { kind, count, there, advice } = *expected;
        if there < count {
            let which = Vec::new();
            self.findings.push(Finding { kind, count: count - there, which, advice });
            self.healthy = false;
        }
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

/// Returns the number of voters that are not lagging.
#[must_use]
pub fn active_voters(quorum: &QuorumStatus) -> usize {
    quorum.voters.len() - quorum.behind(LAGGING_VOTER_AFTER).len()
}

/// The advice for a quorum without a majority.
const NO_MAJORITY: &str =
    "start voters until a majority runs; `milena quorum recover` is the last resort";

fn of_quorum(quorum: Option<&QuorumStatus>) -> Finding {
    let Some(quorum) = quorum else {
        return Finding::of(
            "the metadata quorum",
            vec!["no leader answers".to_owned()],
            NO_MAJORITY,
        );
    };
    let silent = quorum.silent(SILENT_VOTER_AFTER);
    if silent.len() * 2 >= quorum.voters.len().max(1) {
        let silent: Vec<String> = silent.iter().map(ToString::to_string).collect();
        let what = format!("a majority does not answer its leader: voters {}", silent.join(", "));
        return Finding::of("the metadata quorum", vec![what], NO_MAJORITY);
    }
    Finding::of(
        "voters behind",
        quorum.behind(LAGGING_VOTER_AFTER).iter().map(ToString::to_string).collect(),
        "start them, or where one is gone for good take its vote with `milena cluster voters \
         remove NODE`: without a majority nothing can be changed",
    )
}

#[cfg(test)]
mod tests {
    use milena_client::admin::QuorumReplica;
    use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};

    use super::*;
    use crate::text::names::Name;

    const WELL: PartitionHealth = PartitionHealth {
        has_leader: true,
        replicas: 3,
        adding: 0,
        in_sync: 3,
        min_in_sync: 2,
        is_moving: false,
    };

    fn quorum(caught_up: [i64; 3]) -> QuorumStatus {
        quorum_that_fetched([9_000; 3], caught_up)
    }

    fn quorum_that_fetched(fetched: [i64; 3], caught_up: [i64; 3]) -> QuorumStatus {
        let voter = |(id, (fetched, caught_up)): (i32, (i64, i64))| QuorumReplica {
            node_id: NodeId(id),
            directory_id: Uuid::ZERO,
            log_end_offset: Offset(10),
            last_fetch: Timestamp(fetched),
            last_caught_up: Timestamp(caught_up),
        };
        QuorumStatus {
            leader_id: NodeId(1),
            leader_epoch: LeaderEpoch(4),
            high_watermark: Offset(10),
            voters: (1..).zip(fetched.into_iter().zip(caught_up)).map(voter).collect(),
            observers: Vec::new(),
            listeners: std::collections::BTreeMap::new(),
        }
    }

    fn kinds(diagnosis: &Diagnosis) -> Vec<(&'static str, Vec<&str>)> {
        let which = |finding: &Finding| finding.kind;
        let findings = diagnosis.findings.iter();
        findings.map(|it| (which(it), it.which.iter().map(String::as_str).collect())).collect()
    }

    /// An operator would see one partition in three findings, or only in the least important one.
    #[test]
    fn a_partition_is_in_its_worst_finding_only() {
        let mut seen = ClusterHealthCheck::default();
        let standings = [
            WELL,
            PartitionHealth { in_sync: 2, ..WELL },
            PartitionHealth { in_sync: 1, ..WELL },
            PartitionHealth { in_sync: 0, has_leader: false, ..WELL },
        ];
        for (index, standing) in (0..).zip(standings) {
            seen.check_partition(Some("t"), PartitionIndex(index), &standing);
        }
        let diagnosis =
            seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000, 9_000, 8_000])));
        let expected = [
            ("partitions without a leader", vec!["t-3"]),
            ("partitions under min.insync.replicas", vec!["t-2"]),
            ("under-replicated partitions", vec!["t-1"]),
        ];
        assert_eq!(kinds(&diagnosis), expected);
        assert!(!diagnosis.healthy);
    }

    /// A caller without permission learns that topics have problems, but not their names.
    #[test]
    fn hidden_topics_are_counted_without_names() {
        let mut seen = ClusterHealthCheck::default();
        let lost = PartitionHealth { has_leader: false, ..WELL };
        seen.check_partition(None, PartitionIndex(0), &lost);
        seen.check_partition(Some("t"), PartitionIndex(1), &lost);
        let diagnosis = seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])));
        let finding = &diagnosis.findings[0];
        assert_eq!((finding.count, finding.which.as_slice()), (2, &["t-1".to_owned()][..]));
    }

    /// A cluster without a controller, or with dead brokers or voters, is not healthy.
    #[test]
    fn missing_brokers_and_voters_are_reported() {
        let missed = |id, host: &str| UnavailableBroker {
            node_id: NodeId(id),
            address: host.to_owned(),
            silent_for: (id == 2).then_some(Duration::from_secs(90)),
            takes_connections: false,
        };
        let (fenced, silent) = (vec![missed(3, "c:9092")], vec![missed(2, "b:9092")]);
        let diagnosis =
            ClusterHealthCheck::default().diagnose(&UnavailableBrokers { fenced, silent }, None);
        let expected = [
            ("fenced brokers", vec!["3 at c:9092"]),
            ("brokers that do not answer", vec!["2 at b:9092 for 1 min"]),
            ("the metadata quorum", vec!["no leader answers"]),
        ];
        assert_eq!(kinds(&diagnosis), expected);
        let told = |caught_up| {
            let quorum = quorum(caught_up);
            ClusterHealthCheck::default()
                .diagnose(&UnavailableBrokers::default(), Some(&quorum))
                .findings
        };
        assert_eq!(told([9_000, 9_000, 4_000]), []);
        assert_eq!(told([9_000, -1, 3_999])[0].which, ["2", "3"]);
    }

    /// Voters that have just died are reported without waiting for the leader to resign.
    #[test]
    fn a_silent_majority_is_reported() {
        let told = |fetched| {
            let quorum = quorum_that_fetched(fetched, [9_000; 3]);
            let diagnosis = ClusterHealthCheck::default()
                .diagnose(&UnavailableBrokers::default(), Some(&quorum));
            diagnosis.findings.into_iter().flat_map(|finding| finding.which).collect::<Vec<_>>()
        };
        assert_eq!(told([9_000, 8_000, 7_999]), [""; 0], "one voter may be late");
        let silent = "a majority does not answer its leader: voters 2, 3";
        assert_eq!(told([9_000, 7_999, 7_999]), [silent]);
    }

    /// A low replication factor is reported, but does not block a script that waits for a healthy
    /// cluster.
    #[test]
    fn hints_are_no_problems() {
        let mut seen = ClusterHealthCheck::default();
        for (fewest, brokers) in [(1, 1), (1, 2), (2, 2), (2, 3), (3, 5)] {
            seen.check_replication_factor(Some(&format!("{fewest}-on-{brokers}")), fewest, brokers);
        }
        let all = [1, 2].map(NodeId);
        let leaders = [(1, &all[..]), (2, &all[..]), (2, &all[1..]), (-1, &all[..])];
        for (index, (leader, in_sync)) in (0..).zip(leaders) {
            let replicas =
                ReplicaPlacement { all: &all, adding: &[], in_sync, leader: NodeId(leader) };
            seen.check_replicas(Some("t"), PartitionIndex(index), &replicas);
        }
        seen.out_of_sync.clear();
        let diagnosis = seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])));
        assert!(diagnosis.healthy && diagnosis.findings.is_empty());
        let hints: Vec<_> = diagnosis.hints.iter().map(|hint| hint.which.join(" ")).collect();
        assert_eq!(hints, ["1-on-2 2-on-3", "t-1"]);
    }

    /// Conditions such as expiring certificates are reported without making the cluster unhealthy
    /// or revealing names that the caller may not see.
    #[test]
    fn what_nodes_notice_is_a_warning() {
        let noticed = NodeObservations {
            restless_groups: BTreeMap::from([("billing".to_owned(), 46), ("secret".to_owned(), 9)]),
            held_readers: BTreeMap::from([("my-orders-3".to_owned(), 300)]),
            certificates: BTreeMap::from([("/a.pem".to_owned(), "to 2027-01-14".to_owned())]),
            held_letters: BTreeMap::from([(
                "billing".to_owned(),
                HeldLetters { records: 3, why: "topic dlq.b does not exist".to_owned() },
            )]),
            stalls: ["my-orders", "secret"]
                .map(|topic| format!("{}-0 hangs", Name(NameKind::Topic, topic)))
                .to_vec(),
            slow_followers: BTreeMap::from([(
                3,
                SlowFollower { partitions: 6, records: 455, seconds: 47 },
            )]),
            ..NodeObservations::default()
        };
        let mut seen = ClusterHealthCheck::default();
        seen.note_observations(NodeId(2), &noticed, |name| {
            matches!(name, ObservedName::Topic("my-orders") | ObservedName::Group("billing"))
        });
        let diagnosis = seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])));
        assert!(diagnosis.healthy);
        let warnings: Vec<_> =
            diagnosis.warnings.iter().map(|one| (one.count, one.which.join(" "))).collect();
        let expected = [
            (1, "node 2: my-orders-0 hangs; also a topic-0 hangs"),
            (1, "node 3 lacks up to 455 records of 6 partitions that node 2 leads, for 47 s"),
            (1, "/a.pem of node 2, valid to 2027-01-14"),
            (1, "my-orders-3 for 5 min"),
            (1, "3 records of billing: topic dlq.b does not exist"),
            (2, "billing, 46 times in two minutes"),
        ];
        assert_eq!(warnings, expected.map(|(count, which)| (count, which.to_owned())));
    }

    /// A cluster with a partition that cannot be written to must not stay healthy.
    #[test]
    fn a_stall_that_lasts_is_a_problem() {
        let diagnose = |stalled_seconds| {
            let stalls = vec!["orders-0 hangs".to_owned()];
            let noticed = NodeObservations { stalls, stalled_seconds, ..Default::default() };
            let mut seen = ClusterHealthCheck::default();
            seen.note_observations(NodeId(2), &noticed, |_| true);
            seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])))
        };
        assert!(diagnose(29).healthy);
        let diagnosis = diagnose(30);
        assert_eq!(kinds(&diagnosis), [("nodes that hang", vec!["node 2: orders-0 hangs"])]);
        assert_eq!((diagnosis.healthy, diagnosis.warnings), (false, Vec::new()));
    }

    /// The finding names the lagging brokers, but not one that a reassignment has only started to
    /// fill.
    #[test]
    fn brokers_out_of_sync_are_named() {
        let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let mut seen = ClusterHealthCheck::default();
        let placed = [
            (ids(&[1, 2, 3]), ids(&[]), ids(&[1, 3])),
            (ids(&[3, 2, 1]), ids(&[]), ids(&[3])),
            (ids(&[1, 3]), ids(&[]), ids(&[3, 1])),
            (ids(&[1, 2]), ids(&[2]), ids(&[1])),
        ];
        for (index, (all, adding, in_sync)) in (0..).zip(&placed) {
            let replicas = ReplicaPlacement { all, adding, in_sync, leader: in_sync[0] };
            seen.check_replicas(Some("t"), PartitionIndex(index), &replicas);
        }
        let diagnosis = seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])));
        let expected = [("brokers out of sync", vec!["1 in 1 partition", "2 in 2 partitions"])];
        assert_eq!(kinds(&diagnosis), expected);
    }

    /// A broker that refuses every record would be reported as healthy, or one that takes them as
    /// full.
    #[test]
    fn a_disk_is_full_when_storage_refuses_records() {
        let space = |total_bytes, usable_bytes| DiskSpace { total_bytes, usable_bytes };
        let mut seen = ClusterHealthCheck::default();
        seen.check_disk(NodeId(1), "/large", space(1 << 40, 70 << 20));
        seen.check_disk(NodeId(1), "/small", space(64 << 20, 3 << 20));
        assert_eq!(seen.full_disks(), None);
        let mut seen = ClusterHealthCheck::default();
        seen.check_disk(NodeId(1), "/large", space(1 << 40, 65 << 20));
        seen.check_disk(NodeId(2), "/small", space(64 << 20, 1 << 20));
        let diagnosis = seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])));
        let which =
            ["/large of node 1 (68157440 bytes free)", "/small of node 2 (1048576 bytes free)"];
        assert_eq!(kinds(&diagnosis), [("full disks", which.to_vec())]);
        assert!(!diagnosis.healthy);
    }

    /// A script that waits for a cluster to form must not continue after the first node.
    #[test]
    fn fewer_than_expected_is_a_problem() {
        let mut diagnosis = ClusterHealthCheck::default()
            .diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])));
        let quorum = quorum([9_000, 9_000, 3_999]);
        let expected = |count| ExpectedCount {
            kind: "missing voters",
            count,
            there: active_voters(&quorum),
            advice: "wait",
        };
        diagnosis.require_count(&expected(2));
        assert!(diagnosis.healthy);
        diagnosis.require_count(&expected(4));
        assert_eq!((diagnosis.healthy, diagnosis.findings[0].count), (false, 2));
    }

    /// A reassignment must not raise the alarm for a lost replica.
    #[test]
    fn a_reassignment_is_no_problem() {
        let mut seen = ClusterHealthCheck::default();
        let moved = PartitionHealth { replicas: 4, adding: 1, is_moving: true, ..WELL };
        seen.check_partition(Some("t"), PartitionIndex(0), &moved);
        let diagnosis = seen.diagnose(&UnavailableBrokers::default(), Some(&quorum([9_000; 3])));
        assert_eq!((diagnosis.healthy, diagnosis.reassignments), (true, 1));
    }

    /// A topic stays writable even if its `min.insync.replicas` exceeds its replication factor.
    #[test]
    fn all_replicas_are_enough() {
        let single = PartitionHealth { replicas: 1, in_sync: 1, min_in_sync: 3, ..WELL };
        assert!(!single.is_under_min_isr() && single.is_at_min_isr());
        assert!(!single.is_under_replicated());
        let emptied = PartitionHealth { in_sync: 0, min_in_sync: 0, ..single };
        assert!(emptied.is_under_min_isr() && !emptied.is_at_min_isr());
    }
}
