//! Power cuts of all brokers, after which the controller elects the last known leader.

use milena_cluster::replica::comparison::LogSummary;
use milena_cluster::replica::incomplete::{
    FollowerLog, FormerEnd, IncompleteAction, IncompleteReplica, OwnLog, POWER_LOSS_WAIT,
};
use milena_cluster::replica::{KafkaReplicaRules, ReplicaRules};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{NodeId, Offset};

use crate::replica_sim::checks::{Violation, ensure};
use crate::replica_sim::world::ReplicaSimulation;

const BROKERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Ends all brokers with some records acknowledged, and returns the last known leader.
fn kill_all<R: ReplicaRules>(world: &mut ReplicaSimulation<R>) -> Result<NodeId, Violation> {
    world.until(|world| world.acknowledged().len() >= 10)?;
    BROKERS.into_iter().for_each(|id| world.end(id, false));
    world.until(|world| world.partition().leader == NodeId::NONE)?;
    Ok(world.partition().last_known_elr[0])
}

/// All brokers lose power. One, which is not the last known leader, keeps all records.
pub fn one_log_survives<R: ReplicaRules>(seed: u64) -> Result<(), Violation> {
    let mut world = ReplicaSimulation::<R>::scripted_reckless(seed);
    let last = kill_all(&mut world)?;
    let acknowledged = world.acknowledged().to_vec();
    let others: Vec<NodeId> = BROKERS.into_iter().filter(|id| *id != last).collect();
    let survivor = others[seed as usize % 2];
    for id in BROKERS {
        world.cut_power_keeping(id, if id == survivor { usize::MAX } else { seed as usize % 9 });
        world.start(id);
    }
    world.until(|world| world.partition().isr.len() == 3)?;
    let leader = world.partition().leader;
    ensure(world.log(leader).starts_with(&acknowledged), || {
        format!("{leader} leads without acknowledged records that {survivor} had")
    })
}

/// The last known leader has all acknowledged records. Another log ends in records of a later
/// epoch, which were never committed.
pub fn uncommitted_tail_of_a_later_epoch<R: ReplicaRules>(seed: u64) -> Result<(), Violation> {
    let mut world = ReplicaSimulation::<R>::scripted_reckless(seed);
    let last = kill_all(&mut world)?;
    let acknowledged = world.acknowledged().to_vec();
    BROKERS.into_iter().for_each(|id| world.cut_power_keeping(id, usize::MAX));
    let diverged = BROKERS.into_iter().find(|id| *id != last).unwrap_or(last);
    world.replace_tail(diverged, acknowledged.len() - 1);
    BROKERS.into_iter().for_each(|id| world.start(id));
    world.until(|world| world.partition().isr.len() == 3)?;
    let leader = world.partition().leader;
    ensure(world.log(leader).starts_with(&acknowledged), || {
        format!("{leader} leads without acknowledged records that {last} had")
    })
}

#[test]
fn the_last_known_leader_hands_over_to_a_log_of_a_later_epoch_that_extends_its_own() {
    for seed in 0..20 {
        let mut world = ReplicaSimulation::<KafkaReplicaRules>::scripted_reckless(seed);
        world.until(|world| world.acknowledged().len() >= 5).unwrap();
        let first = world.partition().leader;
        world.end(first, false);
        world.start(first);
        let epoch = world.partition().leader_epoch;
        let is_later = |world: &ReplicaSimulation<_>| {
            world.acknowledged().last().is_some_and(|record| record.epoch > epoch)
        };
        world.until(|world| is_later(world) && world.partition().isr.len() == 3).unwrap();
        let last = kill_all(&mut world).unwrap();
        let acknowledged = world.acknowledged().to_vec();
        for id in BROKERS {
            world.cut_power_keeping(id, if id == last { 3 } else { usize::MAX });
            world.start(id);
        }
        world.until(|world| world.partition().isr.len() == 3).unwrap();
        assert!(world.log(world.partition().leader).starts_with(&acknowledged), "seed {seed}");
    }
}

#[test]
fn the_last_known_leader_hands_over_to_a_longer_log() {
    for seed in 0..20 {
        assert_eq!(one_log_survives::<KafkaReplicaRules>(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_last_known_leader_does_not_hand_over_to_a_diverged_log() {
    for seed in 0..20 {
        let outcome = uncommitted_tail_of_a_later_epoch::<KafkaReplicaRules>(seed);
        assert_eq!(outcome, Ok(()), "seed {seed}");
    }
}

#[test]
fn the_last_known_leader_waits_for_a_missing_broker_only_for_a_limited_time() {
    let mut world = ReplicaSimulation::<KafkaReplicaRules>::scripted_reckless(0);
    let last = kill_all(&mut world).unwrap();
    for id in world.partition().elr.clone() {
        world.cut_power_keeping(id, usize::MAX);
        world.start(id);
    }
    world.until(|world| world.partition().leader == last).unwrap();
    let (image, partition) = (world.image(), world.partition());
    let mut replica: IncompleteReplica =
        IncompleteReplica::after_power_loss(last, partition, MonotonicTime(0)).unwrap();
    let summary = world.log(last).summary(Offset::ZERO);
    let own =
        OwnLog { summary, has_caught_up: false, has_gap: false, former_end: Default::default() };
    let limit = POWER_LOSS_WAIT.as_millis() as u64;
    let mut decide = |now| replica.decide(&image, partition, &own, false, MonotonicTime(now));
    assert!(matches!(decide(limit - 1), IncompleteAction::WaitFor(_)));
    assert_eq!(decide(limit), IncompleteAction::Lead);
}

#[test]
fn a_leader_hands_over_only_after_the_successor_has_reserved_the_lost_offsets() {
    let mut world = ReplicaSimulation::<KafkaReplicaRules>::scripted_reckless(0);
    let last = kill_all(&mut world).unwrap();
    for id in BROKERS {
        world.cut_power_keeping(id, usize::MAX);
        world.start(id);
    }
    world.until(|world| world.partition().isr.len() == 3).unwrap();
    let (image, mut partition) = (world.image(), world.partition().clone());
    (partition.leader, partition.isr, partition.elr) = (last, vec![last], Vec::new());
    let best = world.log(last).summary(Offset::ZERO);
    let mut shorter: LogSummary = best.clone();
    shorter.extent.end_offset = shorter.extent.end_offset.plus(-1);
    let lost_end = best.extent.end_offset.plus(5);
    let former_end = FormerEnd { known: Some(lost_end), unknown_offsets: 0, min_isr: 1 };
    let own = OwnLog { summary: shorter, has_caught_up: false, has_gap: false, former_end };
    let skips_offsets = |reserved_end| {
        let mut replica: IncompleteReplica = IncompleteReplica::new(last);
        for id in BROKERS.into_iter().filter(|id| *id != last) {
            let (leader_epoch, summary) = (partition.leader_epoch, best.clone());
            let log = FollowerLog { broker_epoch: None, leader_epoch, summary, reserved_end };
            replica.note_fetch(&partition, id, log);
        }
        match replica.decide(&image, &partition, &own, false, MonotonicTime(0)) {
            IncompleteAction::HandOver { skips_offsets, .. } => Ok(skips_offsets),
            IncompleteAction::Reserve { end_offset, .. } => Err(end_offset),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(skips_offsets(Some(Offset::NONE)), Err(lost_end));
    assert_eq!(skips_offsets(Some(lost_end)), Ok(true));
    // An earlier release would never confirm it.
    assert_eq!(skips_offsets(None), Ok(false));
}
