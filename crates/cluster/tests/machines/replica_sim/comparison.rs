//! The last eligible replica has lost records, and compares the logs of all replicas.

use milena_cluster::replica::{KafkaReplicaRules, ReplicaRules};
use milena_protocol::ids::NodeId;

use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::{Violation, ensure};
use crate::replica_sim::world::ReplicaSimulation;

const BROKERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// What the replica with the good copy knows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Evidence {
    /// The fetch that committed the records was its last act.
    FollowedEpoch,
    /// It knows that they are committed, but no log has a followed epoch on record.
    HighWatermark,
}

/// Kills a broker, and waits until the controller has noticed.
fn kill<R: ReplicaRules>(world: &mut ReplicaSimulation<R>, id: NodeId) -> Result<(), Violation> {
    world.end(id, false);
    world.until(|world| !world.partition().isr.contains(&id))
}

/// A former leader has one uncommitted record of a later epoch. The next leader commits older
/// records at the same offsets, writes none of its own, and loses its log.
pub fn former_leader_returns<R: ReplicaRules>(
    seed: u64,
    evidence: Evidence,
) -> Result<(), Violation> {
    let mut world = ReplicaSimulation::<R>::scripted(seed, true, Bug::None);
    let former = world.partition().replicas[0];
    kill(&mut world, former)?;
    world.start(former);
    world.until(|world| world.acknowledged().len() >= 5 && world.partition().isr.len() == 3)?;
    world.set_producing(false);
    let leader = world.partition().leader;
    let intact = BROKERS.into_iter().find(|id| ![former, leader].contains(id)).unwrap_or(leader);

    world.isolate(Some(former));
    (0..3).try_for_each(|_| world.append(leader, 1))?;
    let end = world.log(leader).records.len();
    world.until(|world| world.log(intact).records.len() == end)?;
    world.elect_preferred();
    world.until(|world| world.is_leading(former))?;
    world.append(former, 1)?;
    world.end(former, false);
    world.suspect(former);
    world.isolate(None);
    world.until(|world| world.acknowledged().len() == end)?;
    if evidence == Evidence::HighWatermark {
        world.wait(200)?;
    }
    kill(&mut world, intact)?;
    kill(&mut world, leader)?;

    ensure(world.partition().last_known_elr == [leader], || "no figure".to_owned())?;

    // A restart of its machine takes `intact` out of the eligible replicas.
    world.cut_power_keeping(intact, usize::MAX);
    world.cut_log(leader, 0);
    if evidence == Evidence::HighWatermark {
        BROKERS.into_iter().for_each(|id| world.disk(id).log.followed_epoch = None);
        world.disk(intact).high_watermark = end;
    }
    world.start(intact);
    world.until(|world| world.partition().elr == [leader])?;
    BROKERS.into_iter().for_each(|id| world.start(id));
    world.until(|world| world.partition().isr.len() == 3)?;
    ensure(world.log(leader).records.len() == end, || format!("{former} has won"))
}

#[test]
fn an_uncommitted_record_of_a_later_epoch_does_not_replace_committed_ones() {
    for seed in 0..20 {
        for evidence in [Evidence::FollowedEpoch, Evidence::HighWatermark] {
            let outcome = former_leader_returns::<KafkaReplicaRules>(seed, evidence);
            assert_eq!(outcome, Ok(()), "seed {seed}");
        }
    }
}

#[test]
fn one_replica_leads_if_all_have_a_gap_and_all_are_complete_after_the_repairs() {
    for seed in 0..20 {
        let mut world = ReplicaSimulation::<KafkaReplicaRules>::scripted(seed, true, Bug::None);
        world.until(|world| world.acknowledged().len() >= 10).unwrap();
        for id in BROKERS {
            world.end(id, false);
            world.open_gap(id);
        }
        BROKERS.into_iter().for_each(|id| world.start(id));
        world.until(|world| world.acknowledged().len() >= 30).unwrap();
        BROKERS.into_iter().for_each(|id| world.repair_gap(id));
        let is_complete = |world: &ReplicaSimulation<_>| {
            world.partition().isr.len() == 3 && !BROKERS.iter().any(|id| world.is_incomplete(*id))
        };
        assert_eq!(world.until(is_complete), Ok(()), "seed {seed}");
    }
}
