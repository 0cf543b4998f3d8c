//! The controller's decisions for one partition on three brokers, given their reports.

use std::time::Duration;

use milena_protocol::ids::{BrokerEpoch, PartitionIndex};
use milena_protocol::metadata_record::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

use super::*;
use crate::configs::StaticValues;
use crate::controller::fixture::healthy_partition;
use crate::controller::heartbeats::BrokerHeartbeat;
use crate::controller::sessions::BrokerSessions;
use crate::liveness::{DegradedDirectory, DiskCondition, NetworkHold, PathCondition};
use crate::metadata::image::MetadataImage;
use crate::time::MonotonicTime;

const TOPIC: Uuid = Uuid::from_u128(4711);
const EPOCH: BrokerEpoch = BrokerEpoch(0);
const IDS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
const LEADER: NodeId = IDS[0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Member {
    InSync,
    Lagging,
    Fenced,
    Offline,
}

/// From the best disk for a leader to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Disk {
    Fine,
    Slow,
    Full,
    Hung,
}

fn directory(id: NodeId) -> Uuid {
    Uuid::from_u128(1000 + id.0 as u128)
}

fn heartbeat(id: NodeId, disk: Disk) -> BrokerHeartbeat {
    let degraded = |condition| DegradedDirectory {
        id: directory(id),
        path: "/data".into(),
        condition,
        latency: Duration::ZERO,
    };
    let mut beat = BrokerHeartbeat::of(id, EPOCH);
    match disk {
        Disk::Fine => {}
        Disk::Slow => beat.report.degraded.push(degraded(DiskCondition::Slow)),
        Disk::Full => beat.report.full.push(directory(id)),
        Disk::Hung => beat.report.degraded.push(degraded(DiskCondition::Hung)),
    }
    beat
}

/// `min.insync.replicas` is 2. Only a lagging replica is outside the ISR.
fn controller(members: [Member; 3], leader: NodeId) -> Controller {
    let member = |id: NodeId| members[id.0 as usize];
    let broker = |id: NodeId| RegisterBrokerRecord {
        broker_id: id,
        broker_epoch: EPOCH,
        log_dirs: vec![directory(if member(id) == Member::Offline { NodeId(9) } else { id })],
        fenced: member(id) == Member::Fenced,
        ..Default::default()
    };
    let partition = PartitionRecord {
        directories: IDS.map(directory).to_vec(),
        isr: IDS.into_iter().filter(|id| member(*id) != Member::Lagging).collect(),
        leader,
        ..healthy_partition(TOPIC, &IDS)
    };
    let values = StaticValues::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
    let mut controller = Controller::new(NodeId(9), values, MetadataImage::default());
    controller.replay_next(&IDS.map(|id| MetadataRecord::from(broker(id))));
    let topic = TopicRecord { name: "t".into(), topic_id: TOPIC };
    controller.replay_next(&[topic.into(), partition.into()]);
    controller
}

/// The sessions after two heartbeats of each broker.
fn sessions(controller: &Controller, disks: [Disk; 3]) -> BrokerSessions {
    let timeout = Duration::from_secs(9);
    let mut sessions = BrokerSessions::begin(MonotonicTime(0), timeout, controller.image());
    for now in [0, 2000].map(MonotonicTime) {
        for (id, disk) in IDS.into_iter().zip(disks) {
            controller.record_heartbeat(now, &heartbeat(id, disk), &mut sessions);
        }
    }
    sessions
}

fn after(controller: &Controller, records: &[MetadataRecord]) -> PartitionImage {
    let before = controller.image().partition(TOPIC, PartitionIndex(0)).unwrap().clone();
    records.iter().fold(before, |partition, record| match record {
        MetadataRecord::PartitionChange(change) => partition.changed(change),
        _ => partition,
    })
}

fn triples<T: Copy>(values: [T; 4]) -> impl Iterator<Item = [T; 3]> {
    (0..64_usize).map(move |case| [case % 4, case / 4 % 4, case / 16].map(|index| values[index]))
}

/// Calls `check` for every state of the three replicas in which the leader is in sync.
fn for_each_state(leader: NodeId, check: fn(&Controller, [Member; 3], [Disk; 3])) {
    let all = triples([Member::InSync, Member::Lagging, Member::Fenced, Member::Offline]);
    for members in all.filter(|members| members[leader.0 as usize] == Member::InSync) {
        let controller = controller(members, leader);
        for disks in triples([Disk::Fine, Disk::Slow, Disk::Full, Disk::Hung]) {
            check(&controller, members, disks);
        }
    }
}

fn best_follower(members: [Member; 3], disks: [Disk; 3]) -> Option<NodeId> {
    let in_sync = IDS.into_iter().skip(1).filter(|id| members[id.0 as usize] == Member::InSync);
    in_sync.min_by_key(|id| disks[id.0 as usize])
}

#[test]
fn every_failover_elects_the_in_sync_replica_with_the_best_disk() {
    for_each_state(LEADER, |controller, members, disks| {
        let mut sessions = sessions(controller, disks);
        let stop = BrokerHeartbeat { wants_shut_down: true, ..heartbeat(LEADER, disks[0]) };
        let stopped = controller.heartbeat(&stop, &sessions).records;
        sessions.expire(LEADER);
        let fenced = controller.fence_expired_broker(MonotonicTime(2000), &sessions).records;
        let view = controller.with_reports(&sessions);
        let best = best_follower(members, disks);
        for records in [stopped, fenced, view.after_lossless_restart(LEADER)] {
            let leader = after(controller, &records).leader;
            assert_eq!(leader, best.unwrap_or(NodeId::NONE), "{members:?} {disks:?}");
        }
        let leader = after(controller, &view.demote_broker(LEADER).records).leader;
        let expected = best.filter(|_| !members.contains(&Member::Lagging)).unwrap_or(LEADER);
        assert_eq!(leader, expected, "demotion with {members:?} {disks:?}");
    });
}

#[test]
fn a_running_leader_yields_only_to_the_best_follower_if_that_is_no_worse() {
    for_each_state(LEADER, |controller, members, disks| {
        let beat = heartbeat(LEADER, disks[0]);
        let records = controller.heartbeat(&beat, &sessions(controller, disks)).records;
        let leader = after(controller, &records).leader;
        let best = best_follower(members, disks).filter(|id| disks[id.0 as usize] <= disks[0]);
        assert!(leader == LEADER || Some(leader) == best, "{leader} with {members:?} {disks:?}");
    });
}

#[test]
fn only_a_healthy_preferred_replica_displaces_a_leader() {
    for_each_state(IDS[1], |controller, members, disks| {
        let view = controller.with_reports(&sessions(controller, disks));
        let is_healthy = (members[0], disks[0]) == (Member::InSync, Disk::Fine);
        for records in [view.elect_leaders(None, false).records, view.balance_leaders(0, 1).records]
        {
            assert_eq!(
                after(controller, &records).leader == IDS[0],
                is_healthy,
                "{members:?} {disks:?}"
            );
        }
    });
}

#[test]
fn a_slow_replica_stays_in_an_isr_that_a_full_one_is_about_to_leave() {
    let controller = controller([Member::InSync; 3], LEADER);
    let sessions = sessions(&controller, [Disk::Fine, Disk::Full, Disk::Slow]);
    assert!(controller.heartbeat(&heartbeat(IDS[2], Disk::Slow), &sessions).records.is_empty());
}

/// A new controller may have to elect a leader before it has any report.
#[test]
fn a_full_leader_that_its_isr_needs_becomes_a_follower() {
    let controller = controller([Member::Lagging, Member::InSync, Member::InSync], IDS[1]);
    let sessions = sessions(&controller, [Disk::Fine, Disk::Full, Disk::Fine]);
    let records = controller.heartbeat(&heartbeat(IDS[1], Disk::Full), &sessions).records;
    let partition = after(&controller, &records);
    assert_eq!((partition.leader, partition.isr), (IDS[2], IDS[1..].to_vec()));
}

#[test]
fn a_new_partition_gets_a_slow_broker_rather_than_a_fenced_one() {
    let controller = controller([Member::InSync, Member::InSync, Member::Fenced], LEADER);
    let sessions = sessions(&controller, [Disk::Fine, Disk::Slow, Disk::Fine]);
    let placed = controller.with_reports(&sessions).place("new", 2, 2, 0).unwrap();
    assert_eq!(placed, [[IDS[0], IDS[1]]; 2]);
}

/// Returns the leader and the ISR after the followers have reported the first leader for 3 s, with
/// a preferred election after each heartbeat.
fn report_leader(third: Member, condition: PathCondition) -> (NodeId, Vec<NodeId>) {
    let mut controller = controller([Member::InSync, Member::InSync, third], LEADER);
    let mut sessions = sessions(&controller, [Disk::Fine; 3]);
    for (now, id) in [(3000, IDS[1]), (3000, IDS[2]), (6000, IDS[1]), (6000, IDS[2])] {
        let mut beat = heartbeat(id, Disk::Fine);
        beat.report.paths.push((LEADER, condition));
        controller.record_heartbeat(MonotonicTime(now), &beat, &mut sessions);
        let records = controller.heartbeat(&beat, &sessions).records;
        controller.replay_next(&records);
        let records = controller.with_reports(&sessions).run_maintenance().records;
        controller.replay_next(&records);
    }
    let partition = after(&controller, &[]);
    (partition.leader, partition.isr)
}

#[test]
fn a_leader_with_faulty_paths_is_replaced_and_stays_in_sync_only_if_needed() {
    for condition in [PathCondition::Lossy, PathCondition::Broken] {
        assert_eq!(report_leader(Member::InSync, condition), (IDS[1], IDS[1..].to_vec()));
        assert_eq!(report_leader(Member::Lagging, condition), (IDS[1], IDS[..2].to_vec()));
    }
}

#[test]
fn a_leader_with_one_broken_path_is_replaced_by_the_follower_that_reaches_it() {
    for (cut_off, other) in [(IDS[1], IDS[2]), (IDS[2], IDS[1])] {
        let mut controller = controller([Member::InSync; 3], LEADER);
        let hold =
            NetworkHold { broker: LEADER, peers: vec![cut_off], condition: PathCondition::Broken };
        controller.reports.network_holds.push(hold.clone());
        let records = controller.avoid_faulty_paths(&hold);
        assert_eq!(after(&controller, &records).leader, other);
    }
}

#[test]
fn an_unresponsive_broker_rejoins_only_after_a_heartbeat() {
    let controller = controller([Member::InSync, Member::InSync, Member::Lagging], LEADER);
    let mut sessions = sessions(&controller, [Disk::Fine; 3]);
    let (partition, duty) =
        (after(&controller, &[]), Duty::StayInSync { others: 2, min_in_sync: 2 });
    sessions.mark_unresponsive(IDS[2]);
    assert!(!controller.with_reports(&sessions).verdict(&partition, IDS[2], duty).is_eligible());
    controller.record_heartbeat(MonotonicTime(3000), &heartbeat(IDS[2], Disk::Fine), &mut sessions);
    assert!(controller.with_reports(&sessions).verdict(&partition, IDS[2], duty).is_eligible());
}

#[test]
fn a_frozen_broker_gets_no_network_hold() {
    let controller = controller([Member::InSync; 3], LEADER);
    let mut sessions = sessions(&controller, [Disk::Fine; 3]);
    sessions.mark_unresponsive(LEADER);
    for (now, id) in [(6000, IDS[1]), (7000, IDS[2]), (8000, LEADER)] {
        let mut beat = heartbeat(id, Disk::Fine);
        beat.report.paths.extend((id != LEADER).then_some((LEADER, PathCondition::Broken)));
        controller.record_heartbeat(MonotonicTime(now), &beat, &mut sessions);
    }
    assert!(sessions.network.holds().is_empty());
}

#[test]
fn an_overloaded_broker_gets_no_network_hold() {
    let controller = controller([Member::InSync; 3], LEADER);
    let mut sessions = sessions(&controller, [Disk::Fine; 3]);
    for (now, id) in [(3000, LEADER), (3000, IDS[1]), (3000, IDS[2]), (4000, IDS[1])] {
        let mut beat = heartbeat(id, Disk::Fine);
        let condition = if id == LEADER { PathCondition::Doubtful } else { PathCondition::Broken };
        beat.report.paths.push((LEADER, condition));
        controller.record_heartbeat(MonotonicTime(now), &beat, &mut sessions);
    }
    assert!(sessions.network.holds().is_empty());
}
