//! The planner alone: on random and on very large clusters, and where goals cannot be reached.

use std::collections::BTreeSet;

use milena_cluster::balance::{
    BalancePlan, BalanceRule, BrokerModel, BrokerRole, BrokerTotals, ClusterModel, DiskSpace,
    Mobility, MoveReason, PartitionModel, PlanScope, plan,
};
use milena_cluster::eligibility::{ConditionSet, ReplicaCondition};
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::partition::TopicPartition;
use milena_seeds::{Rng, quick_or_long};

use super::world::GIB;

/// Builds a cluster from each broker's rack, and each partition's replicas and size. Every 50
/// partitions form a topic.
fn cluster(racks: &[Option<u64>], partitions: Vec<(Vec<i32>, u64)>) -> ClusterModel {
    let brokers = (0..).zip(racks).map(|(id, rack)| BrokerModel {
        id: NodeId(id),
        rack: rack.map(|rack| rack.to_string().into()),
        role: BrokerRole::Open,
        disk: None,
        conditions: ConditionSet::default(),
    });
    let partitions = (0..).zip(partitions).map(|(index, (replicas, bytes))| PartitionModel {
        id: TopicPartition::new("topic", PartitionIndex(index)),
        topic_id: Uuid::from_u128(index as u128 / 50),
        replicas: replicas.into_iter().map(NodeId).collect(),
        bytes,
        rate: 0,
        mobility: Mobility::Free,
        short_replicas: Vec::new(),
    });
    let (brokers, partitions) = (brokers.collect(), partitions.collect());
    ClusterModel { brokers, partitions, disk_limit: 0.8, has_rates: true }
}

fn random_replicas(rng: &mut Rng, brokers: u64, factor: usize) -> Vec<i32> {
    let mut replicas = Vec::new();
    while replicas.len() < factor {
        let id = rng.below(brokers) as i32;
        replicas.extend((!replicas.contains(&id)).then_some(id));
    }
    replicas
}

fn spread(plan: &BalancePlan, of: fn(&BrokerTotals) -> u64) -> u64 {
    plan.after.iter().map(of).max().unwrap() - plan.after.iter().map(of).min().unwrap()
}

fn rules(plan: &BalancePlan) -> Vec<(MoveReason, BalanceRule)> {
    plan.obstacles.iter().map(|obstacle| (obstacle.goal, obstacle.rule)).collect()
}

#[test]
fn racks_come_first_and_a_carried_out_plan_leaves_nothing_to_do() {
    for seed in 0..quick_or_long(30, 1000) {
        let mut rng = Rng::new(seed);
        let (brokers, racks) = (rng.within(4, 9), rng.within(1, 4));
        let racks: Vec<_> = (0..brokers).map(|_| Some(rng.below(racks))).collect();
        let partitions = (0..rng.within(1, 80)).map(|index| {
            let bytes = if index == 0 { 2000 * GIB } else { rng.below(30 * GIB) };
            let factor = rng.within(1, 3) as usize;
            (random_replicas(&mut rng, brokers - 1, factor), bytes)
        });
        let mut model = cluster(&racks, partitions.collect());
        for step in plan(&model, PlanScope::Thorough).moves {
            assert_eq!(step.after.iter().collect::<BTreeSet<_>>().len(), step.before.len());
            model.partitions[step.id.partition.0 as usize].replicas = step.after;
        }
        let available = racks.iter().collect::<BTreeSet<_>>().len();
        for partition in &model.partitions {
            let used: BTreeSet<_> =
                partition.replicas.iter().map(|id| racks[id.0 as usize]).collect();
            assert_eq!(used.len(), available.min(partition.replicas.len()), "seed {seed}");
        }
        assert_eq!(plan(&model, PlanScope::IfUneven).moves, [], "seed {seed}");
    }
}

/// Prints the time with `--nocapture`.
#[test]
fn a_hundred_thousand_replicas_on_a_hundred_brokers_are_balanced() {
    let mut rng = Rng::new(1);
    let racks: Vec<_> = (0..100).map(|id| Some(id % 5)).collect();
    let partitions = (0..33_334).map(|_| (random_replicas(&mut rng, 80, 3), rng.below(4 * GIB)));
    let model = cluster(&racks, partitions.collect());
    let planned = plan(&model, PlanScope::Thorough);
    assert!(spread(&planned, |it| it.replicas as u64) <= 1);
    assert!(spread(&planned, |it| it.leaders as u64) <= 1);
    assert!(spread(&planned, |it| it.bytes) <= 2000 * GIB / 20);
}

#[test]
fn a_full_disk_is_relieved_even_if_that_makes_the_counts_uneven() {
    let mut model = cluster(&[None; 2], (0..20).map(|index| (vec![index % 2], 9 * GIB)).collect());
    for (broker, total) in model.brokers.iter_mut().zip([100 * GIB, 1000 * GIB]) {
        broker.disk = Some(DiskSpace { total, used: 90 * GIB, leaving: 0 });
    }
    let planned = plan(&model, PlanScope::IfUneven);
    let reasons: Vec<_> = planned.moves.iter().map(|step| step.reason).collect();
    assert_eq!(reasons, [MoveReason::FullDisk; 2]);
    assert!(rules(&planned).contains(&(MoveReason::ReplicaCount, BalanceRule::DiskLimit)));
}

/// One of a broker's several disks may be full while their sum is half empty.
#[test]
fn a_directory_that_is_short_of_space_gives_replicas_away_and_gets_none() {
    for mobility in [Mobility::Free, Mobility::OutOfSpace] {
        let partitions = (0..6).map(|index| (vec![index % 3, (index + 1) % 3], GIB));
        let mut model = cluster(&[None; 3], partitions.collect());
        model.brokers[0].conditions = ConditionSet::of(&[ReplicaCondition::Low]);
        (model.partitions[3].short_replicas, model.partitions[3].mobility) =
            (vec![NodeId(0)], mobility);
        let planned = plan(&model, PlanScope::IfUneven);
        let relief = &planned.moves[0];
        assert_eq!((relief.id.partition.0, relief.reason), (3, MoveReason::FullDisk));
        assert!(!relief.after.contains(&NodeId(0)));
        assert!(planned.moves.iter().all(|step| step.added().all(|id| id != NodeId(0))));
    }
}

#[test]
fn a_drain_gives_nothing_to_a_broker_that_would_pause_the_copy() {
    for (condition, target) in [(ReplicaCondition::Low, 2), (ReplicaCondition::CopyPaused, 3)] {
        let mut model = cluster(&[0, 1, 0, 1].map(Some), vec![(vec![0, 1], GIB)]);
        model.brokers[0].role = BrokerRole::Draining { may_shrink: false, is_active: true };
        model.brokers[2].conditions = ConditionSet::of(&[ReplicaCondition::Low, condition]);
        let planned = plan(&model, PlanScope::Evacuate);
        assert_eq!(Vec::from_iter(planned.moves[0].added()), [NodeId(target)], "{condition:?}");
    }
}

#[test]
fn an_empty_broker_with_a_full_disk_is_not_reported_as_a_lack_of_brokers() {
    let partitions = (0..8).map(|index| (vec![index % 2, 1 - index % 2], GIB));
    let mut model = cluster(&[None; 3], partitions.collect());
    for broker in &mut model.brokers {
        broker.disk = Some(DiskSpace { total: 100 * GIB, used: 90 * GIB, leaving: 0 });
    }
    let rules = rules(&plan(&model, PlanScope::Thorough));
    for goal in [MoveReason::FullDisk, MoveReason::Leaders] {
        assert!(rules.contains(&(goal, BalanceRule::DiskLimit)), "{rules:?}");
    }
}

#[test]
fn hot_partitions_are_spread_over_the_brokers() {
    let mut model = cluster(&[None; 2], (0..8).map(|index| (vec![index / 4], GIB)).collect());
    model.partitions[..4].iter_mut().for_each(|partition| partition.rate = 10_000_000);
    let planned = plan(&model, PlanScope::IfUneven);
    assert_eq!((spread(&planned, |it| it.rate), planned.moves.len()), (0, 4));
    assert!(planned.moves.iter().all(|step| step.reason == MoveReason::Traffic));
}

#[test]
fn a_drain_drops_a_replica_only_if_that_is_allowed() {
    let mut model = cluster(&[None; 3], vec![(vec![0, 1, 2], GIB)]);
    model.brokers[0].role = BrokerRole::Draining { may_shrink: false, is_active: true };
    let planned = plan(&model, PlanScope::Evacuate);
    assert_eq!(planned.moves, []);
    assert_eq!(rules(&planned), [(MoveReason::Drain, BalanceRule::TooFewBrokers)]);
    model.brokers[0].role = BrokerRole::Draining { may_shrink: true, is_active: true };
    assert_eq!(plan(&model, PlanScope::Evacuate).moves[0].after, [NodeId(1), NodeId(2)]);
    model.brokers[1].role = BrokerRole::Absent;
    assert_eq!(plan(&model, PlanScope::Evacuate).moves, [], "it may only be restarting");
}
