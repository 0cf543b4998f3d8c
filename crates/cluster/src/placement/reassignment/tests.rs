//! Tests of reassignment plans.

use super::*;
use crate::placement::snapshot::OngoingReassignment;

/// Brokers with ids from 1, one per rack. A rack in capitals means that the broker is fenced.
fn brokers(racks: &[&str]) -> Vec<BrokerState> {
    let broker = |(id, rack): (i32, &&str)| BrokerState {
        id: NodeId(id),
        rack: Some(rack.to_lowercase().into()),
        is_live: rack.to_lowercase() == **rack,
    };
    (1..).zip(racks).map(broker).collect()
}

fn key(index: i32) -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(index))
}

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

/// A cluster with one topic whose partitions have these replicas; the first one leads.
fn snapshot(racks: &[&str], replicas: &[&[i32]]) -> ClusterSnapshot {
    let partition = |(index, ids): (i32, &&[i32])| PartitionPlacement {
        id: key(index),
        leader: ids.first().copied().map(NodeId),
        replicas: nodes(ids),
        isr: nodes(ids),
        reassignment: None,
    };
    ClusterSnapshot {
        brokers: brokers(racks),
        partitions: (0..).zip(replicas).map(partition).collect(),
        avoided: Vec::new(),
    }
}

fn plan(goal: &PlacementGoal, snapshot: &ClusterSnapshot) -> ReassignmentPlan {
    snapshot.plan(goal, |_| false)
}

fn targets(steps: &[PlannedMove]) -> Vec<Vec<i32>> {
    let ids = |step: &PlannedMove| step.after.iter().map(|id| id.0).collect();
    steps.iter().map(ids).collect()
}

/// A drained broker's replicas are spread over live brokers and racks.
#[test]
fn replicas_go_to_the_emptiest_live_broker_of_another_rack() {
    let snapshot = snapshot(&["a", "b", "b", "C"], &[&[1, 2], &[2, 1], &[1], &[1], &[2]]);
    let plan = plan(&PlacementGoal::DrainBroker(NodeId(1)), &snapshot);
    let expected = [vec![3, 2], vec![2, 3], vec![3], vec![2]];
    assert_eq!(targets(&plan.moves), expected, "a replacement takes the same place in the order");
    assert_eq!((plan.shrinking, plan.unplaceable), (Vec::new(), Vec::new()));
}

/// A partition must not lose replicas without the operator's consent.
#[test]
fn partitions_without_another_broker_are_reported() {
    let goal = PlacementGoal::DrainBroker(NodeId(1));
    let full = plan(&goal, &snapshot(&["a", "b"], &[&[1, 2], &[2]]));
    assert_eq!((targets(&full.shrinking), full.missed), (vec![vec![2]], BTreeSet::new()));
    assert_eq!(plan(&goal, &snapshot(&["a"], &[&[1]])).unplaceable, [key(0)]);
}

/// A dead broker neither blocks draining another nor silently loses its replicas while it
/// restarts.
#[test]
fn dead_replicas_are_replaced_too_or_are_missed() {
    let goal = PlacementGoal::DrainBroker(NodeId(1));
    let spare = plan(&goal, &snapshot(&["a", "B", "c", "d"], &[&[1, 2]]));
    assert_eq!((targets(&spare.moves), spare.missed), (vec![vec![3, 4]], BTreeSet::new()));
    let full = plan(&goal, &snapshot(&["a", "B", "c"], &[&[1, 2]]));
    assert_eq!(targets(&full.shrinking), [[3]]);
    assert_eq!(full.missed, BTreeSet::from([NodeId(2)]));
}

/// An interrupted command can be repeated without copying everything twice.
#[test]
fn a_reassignment_in_progress_keeps_its_target() {
    let goal = PlacementGoal::DrainBroker(NodeId(3));
    let moving = |racks: &[&str]| {
        let mut snapshot = snapshot(racks, &[&[4, 1, 3]]);
        snapshot.partitions[0].reassignment =
            Some(OngoingReassignment { target: nodes(&[4, 1]), adding: nodes(&[4]) });
        snapshot
    };
    let again = plan(&goal, &moving(&["a", "b", "c", "d"]));
    assert_eq!(targets(&again.moves), [[4, 1]]);
    assert_eq!(again.moves[0].before, nodes(&[1, 3]));
    let elsewhere = plan(&goal, &moving(&["a", "b", "c", "D"]));
    assert_eq!(targets(&elsewhere.moves), [[2, 1]], "a move to a dead broker would never end");
    let settled = moving(&["a", "b", "c", "d"]).plan(&goal, |id| id.topic == "t");
    assert_eq!(settled, ReassignmentPlan::default());
}

/// Replicas end up on the named brokers without needless copying, and impossible targets are
/// rejected.
#[test]
fn partitions_move_to_the_brokers_that_are_named() {
    let snapshot = snapshot(&["a", "b", "c", "D"], &[&[1, 2], &[2, 3], &[3, 1]]);
    let to = |partition: Option<i32>, ids: &[i32]| {
        let goal = snapshot.move_to("t", partition.map(PartitionIndex), &nodes(ids))?;
        Ok::<_, MoveError>(targets(&plan(&goal, &snapshot).moves))
    };
    assert_eq!(to(Some(0), &[3, 2]), Ok(vec![vec![3, 2]]));
    assert_eq!(to(None, &[1, 3]), Ok(vec![vec![1, 3], vec![1, 3]]), "the last one is there");
    assert_eq!(to(None, &[1]), Err(MoveError::TooFewBrokers { partition: key(0), replicas: 2 }));
    assert_eq!(to(None, &[1, 1]), to(None, &[1]), "a repeated broker counts once");
    assert_eq!(to(None, &[1, 4]), Err(MoveError::NotLive(NodeId(4))));
    assert_eq!(to(Some(7), &[1, 2]), Err(MoveError::UnknownPartition));
}

/// Partitions without a surviving replica are spread over the live brokers.
#[test]
fn lost_partitions_go_to_live_brokers() {
    let snapshot = snapshot(&["a", "b", "C"], &[&[3], &[3], &[3, 1]]);
    let lost = [0, 1].map(key);
    let replacements = snapshot.replacement_replicas(lost.iter());
    assert_eq!([&replacements[&lost[0]], &replacements[&lost[1]]], [&nodes(&[2]), &nodes(&[1])]);
}

/// The first node of a cluster must not remain the leader of every partition.
#[test]
fn a_topic_that_gets_replicas_is_led_by_all_brokers() {
    let more = snapshot(&["a", "b", "c"], &[&[1][..]; 6]);
    let moves = plan(&PlacementGoal::ReplicationFactor("t".to_owned(), 3), &more).moves;
    let mut leaders: Vec<i32> = targets(&moves).iter().map(|replicas| replicas[0]).collect();
    leaders.sort_unstable();
    assert_eq!(leaders, [1, 1, 2, 2, 3, 3]);
}

/// A topic's replication factor can be changed without losing its leader.
#[test]
fn a_topic_has_as_many_replicas_as_are_wanted() {
    let goal = |count| PlacementGoal::ReplicationFactor("t".to_owned(), count);
    let more = plan(&goal(3), &snapshot(&["a", "b", "c"], &[&[1], &[2], &[1, 2, 3]]));
    assert_eq!(targets(&more.moves), [[3, 1, 2], [2, 1, 3]]);
    let too_many = plan(&goal(3), &snapshot(&["a", "b", "C"], &[&[1]]));
    assert_eq!(targets(&too_many.shrinking), [[1, 2]]);

    let mut large = snapshot(&["a", "b", "c", "D"], &[&[3, 4, 1, 2]]);
    large.partitions[0].leader = Some(NodeId(2));
    large.partitions[0].isr = nodes(&[1, 2]);
    let kept = [vec![2], vec![1, 2], vec![3, 1, 2]];
    for (count, kept) in (1..).zip(kept) {
        assert_eq!(targets(&plan(&goal(count), &large).moves), [kept]);
    }
}

#[test]
fn an_avoided_broker_gets_a_replica_only_if_no_other_can() {
    let snapshot = ClusterSnapshot { avoided: nodes(&[2]), ..snapshot(&["a", "b", "c"], &[&[1]]) };
    for (factor, expected) in [(2, vec![1, 3]), (3, vec![1, 3, 2])] {
        let goal = PlacementGoal::ReplicationFactor("t".to_owned(), factor);
        assert_eq!(targets(&plan(&goal, &snapshot).moves), [expected]);
    }
}
