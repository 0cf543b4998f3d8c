//! Tests of the health rules, and of how findings are grouped by cause.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_client::admin::{Listener, QuorumReplica};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp};

use super::*;
use crate::format::names::{Name, NameKind};
use crate::health::catalog::MISSING_VOTERS;
use crate::health::directory::DirectoryReport;
use crate::health::hidden_partition::HiddenPartition;
use crate::health::observations::{DegradedDisk, HeldLetters, NodeObservations, SlowFollower};
use crate::health::problem::{Problem, ProblemKind};
use crate::health::report::BrokerReport;
use crate::health::unavailable::UnavailableBroker;

/// A partition's leader (-1 for none), replicas, in-sync replicas and adding replicas.
type Placement<'a> = (i32, &'a [i32], &'a [i32], &'a [i32]);

/// Three brokers that are also the voters, with a topic `t` that needs two in-sync replicas.
struct Cluster {
    survey: BrokerSurvey,
    quorum: Option<QuorumStatus>,
}

impl Cluster {
    fn healthy() -> Self {
        let reports = (1..=3).map(|id| (NodeId(id), Arc::default())).collect();
        let survey = BrokerSurvey { unfenced: 3, reports, ..BrokerSurvey::default() };
        Self { survey, quorum: None }.with_voters([0; 3], [0; 3])
    }

    /// Sets how many milliseconds ago each voter last fetched, and was last caught up.
    fn with_voters(mut self, fetched: [i64; 3], caught_up: [i64; 3]) -> Self {
        let voter = |(id, (fetched, caught_up)): (i32, (i64, i64))| {
            let mut voter = QuorumReplica::default();
            (voter.node_id, voter.log_end_offset) = (NodeId(id), Offset(10));
            voter.last_fetch = Timestamp(1_000_000 - fetched);
            voter.last_caught_up = Timestamp(1_000_000 - caught_up);
            voter
        };
        let quorum = self.quorum.insert(QuorumStatus::default());
        (quorum.leader_id, quorum.leader_epoch) = (NodeId(1), LeaderEpoch(4));
        quorum.high_watermark = Offset(10);
        quorum.voters = (1..).zip(fetched.into_iter().zip(caught_up)).map(voter).collect();
        self
    }

    fn with_report(mut self, id: usize, report: BrokerReport) -> Self {
        self.survey.reports[id - 1].1 = Arc::new(report);
        self
    }

    fn remove_broker(&mut self, id: i32, takes_connections: bool) -> UnavailableBroker {
        self.survey.reports.retain(|(node, _)| node.0 != id);
        let address = format!("host{id}:9092");
        UnavailableBroker { node_id: NodeId(id), address, silent_for: None, takes_connections }
    }

    fn with_fenced(mut self, id: i32) -> Self {
        let broker = self.remove_broker(id, false);
        self.survey.unavailable.fenced.push(broker);
        self.survey.unfenced -= 1;
        self
    }

    fn with_silent(mut self, id: i32, takes_connections: bool) -> Self {
        let broker = self.remove_broker(id, takes_connections);
        self.survey.unavailable.silent.push(broker);
        self
    }

    fn check(&self, topic: Option<&str>, placements: &[Placement<'_>]) -> ClusterHealthCheck<'_> {
        let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let placements: Vec<_> =
            placements.iter().map(|it| (it.0, ids(it.1), ids(it.2), ids(it.3))).collect();
        let partitions = (0..).zip(&placements).map(|(index, it)| PartitionState {
            index: PartitionIndex(index),
            leader: (it.0 >= 0).then_some(NodeId(it.0)),
            replicas: &it.1,
            in_sync: &it.2,
            adding: &it.3,
            is_reassigning: !it.3.is_empty(),
        });
        let mut check = ClusterHealthCheck::new(&self.survey);
        check.check_topic(topic, 2, partitions);
        check
    }

    fn diagnose(&self, placements: &[Placement<'_>]) -> Diagnosis {
        self.check(Some("t"), placements).diagnose(self.quorum.as_ref())
    }
}

fn findings(diagnosis: &Diagnosis) -> Vec<String> {
    diagnosis.findings.iter().map(|it| format!("{}: {}", it.kind, it.which.join(", "))).collect()
}

fn titles(diagnosis: &Diagnosis) -> Vec<&str> {
    diagnosis.causes.iter().map(|cause| cause.title.as_str()).collect()
}

fn observing(observations: NodeObservations) -> BrokerReport {
    BrokerReport { observations, ..BrokerReport::default() }
}

fn with_disk(total_bytes: u64, free_bytes: u64) -> BrokerReport {
    let directory = DirectoryReport {
        path: "/data".to_owned(),
        total_bytes: Some(total_bytes),
        free_bytes: Some(free_bytes),
        ..DirectoryReport::default()
    };
    BrokerReport { directories: vec![directory], ..BrokerReport::default() }
}

const ALL: &[i32] = &[1, 2, 3];

#[test]
fn a_partition_is_only_in_its_most_severe_finding() {
    let diagnosis = Cluster::healthy().diagnose(&[
        (1, ALL, ALL, &[]),
        (1, ALL, &[1, 3], &[]),
        (1, ALL, &[1], &[]),
        (-1, &[1], &[1], &[]),
    ]);
    let expected = [
        "partitions without a leader: t-3",
        "partitions under min.insync.replicas: t-2",
        "under-replicated partitions: t-1",
        "brokers out of sync: 2 in 2 partitions, 3 in 1 partition",
    ];
    assert_eq!(findings(&diagnosis), expected);
    let causes = [
        "1 partition has no leader and cannot be read or written",
        "2 brokers have replicas that are out of sync",
    ];
    assert_eq!(titles(&diagnosis), causes);
}

#[test]
fn a_dead_node_is_one_cause_with_consequences_and_a_next_step() {
    let cluster = Cluster::healthy().with_fenced(2).with_voters([0, 12_000, 0], [0, 12_000, 0]);
    let diagnosis =
        cluster.diagnose(&[(1, ALL, &[1, 3], &[]), (1, &[1, 2], &[1], &[]), (-1, &[2], &[2], &[])]);
    assert_eq!(diagnosis.findings.len(), 6, "{:?}", findings(&diagnosis));
    let [cause] = &diagnosis.causes[..] else { panic!("{:?}", diagnosis.causes) };
    assert_eq!(cause.title, "Node 2 is down or unreachable");
    let detail = "Node 2 at host2:9092 does not accept connections (last contact 12 s ago)";
    assert_eq!(cause.details, [detail]);
    let consequences = [
        "1 partition has no leader and cannot be read or written: t-2",
        "1 partition is below min.insync.replicas and rejects writes with acks=all: t-1",
        "1 partition has fewer in-sync replicas than its replication factor: t-0",
        "The metadata quorum has 2 of 3 voters and cannot lose another",
    ];
    assert_eq!(cause.consequences, consequences);
    assert!(cause.next_step.starts_with("Start node 2."), "{}", cause.next_step);
    assert_eq!(cause.command.as_deref(), Some("milena cluster remove 2"));
}

#[test]
fn a_dead_node_does_not_hide_an_unrelated_problem() {
    let cluster = Cluster::healthy().with_fenced(2).with_report(1, with_disk(1 << 40, 1 << 20));
    let diagnosis = cluster.diagnose(&[(3, &[3, 2], &[3], &[]), (3, &[3, 1], &[3], &[])]);
    assert_eq!(titles(&diagnosis), ["Node 2 is down or unreachable", "1 disk is full"]);
    assert!(diagnosis.causes[0].consequences[0].ends_with(": t-0"));
    assert!(diagnosis.causes[1].consequences[0].ends_with(": t-1"));
}

#[test]
fn a_hung_node_leads_no_partition_and_is_not_to_be_started() {
    let diagnosis = Cluster::healthy().with_silent(2, true).diagnose(&[(2, ALL, ALL, &[])]);
    assert_eq!(findings(&diagnosis)[1], "partitions without a leader: t-0");
    assert_eq!(titles(&diagnosis), ["Node 2 does not respond"]);
    assert_eq!(diagnosis.causes[0].command.as_deref(), Some("milena debug"));
    assert!(diagnosis.hints.is_empty(), "{:?}", diagnosis.hints);
}

#[test]
fn a_node_is_running_only_if_it_has_fetched_since_it_became_unreachable() {
    for (silent_ms, fetched_ms, step) in
        [(100, 200, "Start node 2"), (2000, 2100, "Start node 2"), (2000, 200, "Set advertised")]
    {
        let mut cluster =
            Cluster::healthy().with_silent(2, false).with_voters([0, fetched_ms, 0], [0; 3]);
        cluster.survey.unavailable.silent[0].silent_for =
            Some(std::time::Duration::from_millis(silent_ms));
        let cause = &cluster.diagnose(&[]).causes[0];
        assert!(cause.next_step.starts_with(step), "{cause:?}");
    }
}

#[test]
fn a_lost_majority_follows_from_the_dead_nodes() {
    let cluster = Cluster::healthy().with_silent(2, false).with_silent(3, false);
    let diagnosis = Cluster { quorum: None, ..cluster }.diagnose(&[]);
    assert_eq!(titles(&diagnosis), ["Nodes 2, 3 are unavailable"]);
    assert!(diagnosis.causes[0].consequences[0].starts_with("The metadata quorum is unavailable"));
    assert_eq!(findings(&diagnosis)[1], "the metadata quorum: no leader responds");
}

#[test]
fn a_lost_quorum_is_blamed_on_the_network_only_if_all_brokers_respond() {
    let without_quorum = || {
        let problems = vec![Problem {
            kind: ProblemKind::FaultyPath,
            source: "replication".to_owned(),
            resource: None,
            cause: "connections from node 1 to node 2 carry no data".to_owned(),
        }];
        let report = observing(NodeObservations { problems, ..NodeObservations::default() });
        Cluster { quorum: None, ..Cluster::healthy().with_report(1, report) }
    };
    let dead = without_quorum().with_silent(2, false).with_silent(3, false);
    assert_eq!(titles(&dead.diagnose(&[])), ["Nodes 2, 3 are unavailable"]);
    let cut_off = without_quorum().diagnose(&[]);
    assert!(titles(&cut_off).contains(&"1 node has a faulty network path to another"));
}

#[test]
fn a_voter_with_a_new_disk_is_one_cause() {
    let joining = NodeObservations { is_joining_voters: true, ..NodeObservations::default() };
    let cluster = Cluster::healthy().with_voters([0, 0, 9_000], [0, 0, 9_000]);
    let diagnosis = cluster.with_report(3, observing(joining)).diagnose(&[]);
    assert_eq!(titles(&diagnosis), ["1 node is waiting to become a voter"]);
}

#[test]
fn a_cluster_is_not_healthy_before_every_broker_has_responded() {
    let mut cluster = Cluster::healthy();
    cluster.survey.pending.push(NodeId(3));
    let diagnosis = cluster.diagnose(&[]);
    assert!(!diagnosis.healthy);
    assert_eq!(titles(&diagnosis), ["Waiting for node 3 to respond"]);
}

#[test]
fn a_slow_controller_is_not_a_lost_quorum() {
    let mut cluster = Cluster { quorum: None, ..Cluster::healthy() };
    cluster.survey.is_controller_pending = true;
    let diagnosis = cluster.diagnose(&[]);
    assert!(!diagnosis.healthy && diagnosis.findings.is_empty(), "{diagnosis:?}");
    assert_eq!(titles(&diagnosis), ["Waiting for the active controller to respond"]);
}

#[test]
fn a_silent_controller_is_unavailable_before_it_lags() {
    let mut cluster = Cluster::healthy().with_voters([0, 0, 2_001], [0, 0, 2_001]);
    cluster.survey.reports.pop();
    let diagnosis = cluster.diagnose(&[]);
    assert!(!diagnosis.healthy);
    assert_eq!(titles(&diagnosis), ["Node 3 does not respond"]);
}

#[test]
fn lagging_voters_and_a_silent_majority_are_reported() {
    let diagnose =
        |fetched, caught_up| Cluster::healthy().with_voters(fetched, caught_up).diagnose(&[]);
    assert!(diagnose([0, 1_000, 1_001], [0, 1_000, 5_000]).healthy, "one voter may be late");
    let lagging = diagnose([0; 3], [0, 0, 5_001]);
    assert_eq!(findings(&lagging), ["voters behind: 3"]);
    assert_eq!(lagging.causes[0].details, ["Node 3 has not caught up with the leader"]);
    let silent = "the metadata quorum: the leader has lost its majority: voters 2, 3";
    assert_eq!(findings(&diagnose([0, 1_001, 1_001], [0; 3])), [silent]);
}

#[test]
fn a_loopback_voter_is_a_problem_if_another_voter_is_remote() {
    let diagnose = |hosts: [&str; 3]| {
        let listener = |host: &str| Listener { name: "A".to_owned(), host: host.into(), port: 1 };
        let listeners = (1..).map(NodeId).zip(hosts.map(|host| vec![listener(host)]));
        let mut cluster = Cluster::healthy();
        cluster.quorum.as_mut().unwrap().listeners.extend(listeners);
        findings(&cluster.diagnose(&[]))
    };
    let expected = "voters that advertise a loopback address: node 1 at 127.0.0.1:1";
    assert_eq!(diagnose(["127.0.0.1", "203.0.113.2", "node3"]), [expected]);
    assert!(diagnose(["127.0.0.1", "localhost", "node3"]).is_empty());
    assert!(diagnose(["203.0.113.1", "203.0.113.2", "node3"]).is_empty());
}

#[test]
fn hidden_topics_are_counted_without_names() {
    let cluster = Cluster::healthy().with_fenced(2);
    let diagnosis = cluster.check(None, &[(-1, &[2], &[2], &[])]).diagnose(cluster.quorum.as_ref());
    assert_eq!((diagnosis.findings[1].count, diagnosis.findings[1].which.len()), (1, 0));
    let consequence = "1 partition has no leader and cannot be read or written";
    assert_eq!(diagnosis.causes[0].consequences[0], consequence);
}

#[test]
fn hints_and_reassignments_are_not_problems() {
    let diagnosis = Cluster::healthy().diagnose(&[
        (1, &[1, 2], &[1, 2], &[]),
        (2, ALL, ALL, &[]),
        (1, ALL, &[1, 2], &[3]),
    ]);
    assert!(diagnosis.healthy && diagnosis.causes.is_empty());
    let hints: Vec<_> = diagnosis.hints.iter().map(|hint| hint.which.join(" ")).collect();
    assert_eq!(hints, ["t", "t-1"]);
    assert_eq!(diagnosis.reassignments, 1);
}

#[test]
fn observations_are_warnings_without_hidden_names() {
    let held = HeldLetters { records: 3, why: "topic dlq.b does not exist".to_owned() };
    let stall = |topic| format!("{}-0 hangs", Name(NameKind::Topic, topic));
    let report = observing(NodeObservations {
        restless_groups: BTreeMap::from([("billing".to_owned(), 46), ("secret".to_owned(), 9)]),
        held_readers: BTreeMap::from([("my-orders-3".to_owned(), 300)]),
        certificates: BTreeMap::from([("/a.pem".to_owned(), "to 2027-01-14".to_owned())]),
        held_letters: BTreeMap::from([("billing".to_owned(), held)]),
        stalls: vec![stall("my-orders"), stall("secret")],
        slow_followers: [(3, SlowFollower { partitions: 6, records: 455, seconds: 47 })].into(),
        ..NodeObservations::default()
    });
    let report = BrokerReport { long_transactions: vec!["secret".to_owned()], ..report };
    let cluster = Cluster::healthy().with_report(2, report);
    let diagnosis = cluster.check(None, &[]).diagnose_for(
        cluster.quorum.as_ref(),
        &|name| matches!(name, ObservedName::Topic("my-orders") | ObservedName::Group("billing")),
        &mut |text| text.replace("dlq.b", "(hidden 1)"),
    );
    assert!(diagnosis.healthy);
    let warnings: Vec<_> = diagnosis
        .warnings
        .iter()
        .map(|it| format!("{} {}", it.count, it.which.join(" ")))
        .collect();
    let expected = [
        "1 node 2: my-orders-0 hangs; also a topic-0 hangs",
        "1 node 3 has lagged behind node 2 for 47 s, by up to 455 records in 6 partitions",
        "1 /a.pem of node 2, valid to 2027-01-14",
        "1 my-orders-3 for 5 min",
        "1 3 records of billing: topic (hidden 1) does not exist",
        "2 billing, 46 times in two minutes",
    ];
    assert_eq!(warnings, expected);
}

/// A cluster whose second node reports one problem, with its kind as it is sent.
fn with_problem(kind: &str) -> Cluster {
    let problem = serde_json::json!({
        "kind": kind,
        "source": "retention",
        "resource": { "topic": "orders", "partition": 0 },
        "cause": "no space",
    });
    let problems = vec![serde_json::from_value(problem).unwrap()];
    let report = observing(NodeObservations { problems, ..Default::default() });
    Cluster::healthy().with_report(2, report)
}

#[test]
fn a_problem_of_a_hidden_topic_is_reported_without_details() {
    let cluster = with_problem("failing_job");
    let check = cluster.check(None, &[]);
    let diagnosis = check.diagnose_for(cluster.quorum.as_ref(), &|_| false, &mut str::to_owned);
    let expected = "failing background jobs: retention on node 2: it affects a hidden topic";
    assert_eq!(findings(&diagnosis), [expected]);
}

#[test]
fn a_problem_of_an_unknown_kind_is_not_healthy() {
    let diagnosis = with_problem("of_a_later_release").diagnose(&[]);
    let expected = "other problems: retention on node 2, for orders-0: no space";
    assert_eq!(findings(&diagnosis), [expected]);
}

#[test]
fn a_lasting_stall_is_a_problem() {
    let diagnose = |stall: Duration| {
        let (stalls, stalled_seconds) = (vec!["orders-0 hangs".to_owned()], stall.as_secs());
        let report = observing(NodeObservations { stalls, stalled_seconds, ..Default::default() });
        Cluster::healthy().with_report(2, report).diagnose(&[])
    };
    assert!(diagnose(Duration::from_secs(29)).healthy);
    let diagnosis = diagnose(Duration::from_secs(30));
    assert_eq!(findings(&diagnosis), ["nodes that hang: node 2: orders-0 hangs"]);
    assert_eq!((diagnosis.healthy, diagnosis.warnings), (false, Vec::new()));
}

#[test]
fn a_disk_is_full_when_storage_rejects_records() {
    let diagnose = |total, free| {
        findings(&Cluster::healthy().with_report(1, with_disk(total, free)).diagnose(&[]))
    };
    assert!(diagnose(1 << 40, 70 << 20).is_empty() && diagnose(64 << 20, 3 << 20).is_empty());
    assert_eq!(diagnose(1 << 40, 65 << 20), ["full disks: /data of node 1 (68157440 bytes free)"]);
    assert_eq!(diagnose(64 << 20, 1 << 20), ["full disks: /data of node 1 (1048576 bytes free)"]);
}

#[test]
fn fewer_nodes_than_expected_is_a_problem() {
    let mut diagnosis = Cluster::healthy().diagnose(&[]);
    diagnosis.require(&MISSING_VOTERS, 3, 3);
    assert!(diagnosis.healthy);
    diagnosis.require(&MISSING_VOTERS, 5, 3);
    assert!(!diagnosis.healthy);
    assert_eq!(titles(&diagnosis), ["2 expected voters are missing"]);
}

#[test]
fn a_degraded_partition_of_a_hidden_topic_counts_once() {
    let (replicas, in_sync) = (vec![1, 2, 3], vec![1, 2]);
    let hidden = HiddenPartition { leader: Some(1), replicas, in_sync, adding: Vec::new() };
    let report = BrokerReport { hidden_partitions: vec![hidden], ..BrokerReport::default() };
    let cluster = Cluster::healthy().with_report(1, report.clone()).with_report(2, report);
    let diagnosis = ClusterHealthCheck::new(&cluster.survey).diagnose(cluster.quorum.as_ref());
    assert!(!diagnosis.healthy);
    let finding = &diagnosis.findings[0];
    assert_eq!((finding.kind, finding.count), ("under-replicated partitions", 1));
}

#[test]
fn the_balancers_mode_is_advised_only_while_it_is_not_on() {
    for is_automatic in [false, true] {
        let mut observations = NodeObservations::default();
        observations.balance.plan = Some("2 moves".to_owned());
        observations.balance.is_automatic = is_automatic;
        let hints = Cluster::healthy().with_report(1, observing(observations)).diagnose(&[]).hints;
        let hint = hints.iter().find(|hint| hint.kind == "unbalanced cluster").unwrap();
        assert_eq!(hint.advice.contains("mode=on"), !is_automatic);
    }
}

#[test]
fn a_degraded_disk_is_named_once_whichever_brokers_report_it() {
    let disk = DegradedDisk { node_id: 3, path: "/data".to_owned(), state: "slow".to_owned() };
    let report =
        || observing(NodeObservations { degraded_disks: vec![disk.clone()], ..Default::default() });
    let cluster = Cluster::healthy().with_report(1, report()).with_report(2, report());
    let diagnosis =
        cluster
            .check(None, &[])
            .diagnose_for(cluster.quorum.as_ref(), &|_| false, &mut |text| text.to_owned());
    assert!(!diagnosis.healthy);
    assert_eq!(diagnosis.findings[0].which, ["/data of node 3: slow"]);
}

#[test]
fn a_cluster_without_brokers_is_not_healthy() {
    let diagnosis = Cluster { survey: BrokerSurvey::default(), ..Cluster::healthy() }.diagnose(&[]);
    assert_eq!(findings(&diagnosis), ["no brokers: "]);
}

#[test]
fn a_symptom_is_a_finding_only_without_a_known_cause() {
    for kind in ["unready_node", "blocked_writes"] {
        assert!(!with_problem(kind).diagnose(&[]).healthy, "{kind}");
        let diagnosis = with_problem(kind).with_fenced(3).diagnose(&[]);
        assert_eq!(titles(&diagnosis), ["Node 3 is down or unreachable"]);
    }
}
