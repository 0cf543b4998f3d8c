//! Configured voters that restart on empty disks.

use milena_cluster::quorum::{KraftRules, QuorumRules};
use milena_protocol::ids::NodeId;
use milena_seeds::quick_or_long;
use milena_seeds::simulation::quietly;

use crate::quorum_sim::checks::Violation;
use crate::quorum_sim::figures::begin;
use crate::quorum_sim::world::World;

const SEEDS: u64 = 20;

fn configured<R: QuorumRules>(seed: u64, voters: usize) -> World<R> {
    let mut world = World::scripted(seed, voters);
    world.configure_voters();
    world
}

/// Waits until one of these nodes leads and all of them have applied a new record.
fn commit_among<R: QuorumRules>(world: &mut World<R>, nodes: &[NodeId]) -> Result<(), Violation> {
    for _ in 0..3 {
        let leader = |world: &World<R>| world.leaders().into_iter().find(|id| nodes.contains(id));
        world.until(|world| leader(world).is_some())?;
        let Some(leader) = leader(world) else { continue };
        world.propose_to(leader)?;
        let end = world.log_end(leader);
        if world.until(|world| nodes.iter().all(|id| world.applied(*id) >= end))? {
            return Ok(());
        }
    }
    Err(format!("no figure: {nodes:?} commit nothing"))
}

/// Records are committed by the leader and one follower. That follower loses its disk, and meets
/// only the third voter, which lacks them. Later the leader returns.
pub fn lagging_candidate<R: QuorumRules>(seed: u64) -> Result<(), Violation> {
    let mut world = configured::<R>(seed, 3);
    let (leader, others) = begin(&mut world, 3)?;
    let (replaced, lagging) = (others[0], others[1]);
    world.group(&[&[leader, replaced], &[lagging]]);
    commit_among(&mut world, &[leader, replaced])?;
    world.group(&[&[leader], &[replaced, lagging]]);
    world.replace_disk(replaced);
    world.until(|_| false)?;
    world.group(&[]);
    commit_among(&mut world, &[leader, replaced, lagging])
}

/// Two voters lose their disks, and meet while the third is cut off. Later it returns.
pub fn empty_majority<R: QuorumRules>(seed: u64) -> Result<(), Violation> {
    let mut world = configured::<R>(seed, 3);
    let (leader, others) = begin(&mut world, 3)?;
    commit_among(&mut world, &[leader, others[0], others[1]])?;
    world.group(&[&[leader], &others]);
    others.iter().for_each(|id| world.replace_disk(*id));
    if world.until(|world| world.leaders().iter().any(|id| others.contains(id)))? {
        return Err("an empty voter leads".to_owned());
    }
    world.group(&[]);
    commit_among(&mut world, &[leader, others[0], others[1]])
}

fn holds(script: impl Fn(u64) -> Result<(), Violation>) {
    for seed in 0..quick_or_long(4, SEEDS) {
        assert_eq!(quietly(|| script(seed)), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_voter_on_an_empty_disk_does_not_elect_a_lagging_candidate() {
    holds(lagging_candidate::<KraftRules>);
}

#[test]
fn voters_on_empty_disks_wait_for_the_one_with_the_records() {
    holds(empty_majority::<KraftRules>);
}

#[test]
fn a_voter_that_has_caught_up_counts_for_the_same_leader() {
    holds(|seed| {
        let mut world = configured::<KraftRules>(seed, 3);
        let (leader, others) = begin(&mut world, 3)?;
        let epoch = world.epoch(leader);
        world.replace_disk(others[0]);
        world.until(|_| false)?;
        world.group(&[&[leader, others[0]], &[others[1]]]);
        commit_among(&mut world, &[leader, others[0]])?;
        assert_eq!(world.epoch(leader), epoch, "the leader lost its majority");
        Ok(())
    });
}

#[test]
fn one_of_two_voters_recovers_from_an_empty_disk() {
    holds(|seed| {
        let mut world = configured::<KraftRules>(seed, 2);
        let (leader, others) = begin(&mut world, 2)?;
        world.replace_disk(leader);
        commit_among(&mut world, &[leader, others[0]])
    });
}
