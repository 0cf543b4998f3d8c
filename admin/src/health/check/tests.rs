//! Tests of the health rules.

use milena_client::admin::QuorumReplica;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};

use super::*;
use crate::format::names::Name;
use crate::health::{ExpectedCount, UnavailableBroker, active_voters};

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
        let diagnosis =
            ClusterHealthCheck::default().diagnose(&UnavailableBrokers::default(), Some(&quorum));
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
        let replicas = ReplicaPlacement { all: &all, adding: &[], in_sync, leader: NodeId(leader) };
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
    let which = ["/large of node 1 (68157440 bytes free)", "/small of node 2 (1048576 bytes free)"];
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
