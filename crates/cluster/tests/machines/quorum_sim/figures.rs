//! Scripted scenarios that random runs reach too rarely.

use milena_cluster::quorum::QuorumRules;
use milena_protocol::ids::NodeId;

use crate::quorum_sim::checks::Violation;
use crate::quorum_sim::world::World;

pub fn begin<R: QuorumRules>(
    world: &mut World<R>,
    voters: usize,
) -> Result<(NodeId, Vec<NodeId>), Violation> {
    let all: Vec<NodeId> = (1..=voters as i32).map(NodeId).collect();
    world.until(|world| {
        let ends: Vec<_> = all.iter().map(|id| world.applied(*id)).collect();
        world.leaders().len() == 1 && ends[0].0 > 2 && ends.iter().all(|end| *end == ends[0])
    })?;
    let first = world.leaders().first().copied().ok_or("there is no leader")?;
    Ok((first, all.into_iter().filter(|id| *id != first).collect()))
}

fn next_leader<R: QuorumRules>(
    world: &mut World<R>,
    among: &[NodeId],
) -> Result<NodeId, Violation> {
    let of = |world: &World<R>| world.leaders().into_iter().find(|id| among.contains(id));
    world.until(|world| of(world).is_some())?;
    of(world).ok_or_else(|| "no figure: no leader was elected".into())
}

/// Figure 8 of the Raft paper: the first leader has records that no other member has. Another one
/// is elected and cut off before any member learns of it. The first leads again and replicates its
/// old records to a majority, but none of its new epoch. They are not committed, because the other
/// one may lead again.
pub fn older_epoch<R: QuorumRules>(seed: u64) -> Result<(), Violation> {
    let mut world = World::<R>::scripted(seed, 3);
    let (first, others) = begin(&mut world, 3)?;
    world.group(&[&[first], &others]);
    for _ in 0..20 {
        world.propose_to(first)?;
    }
    let rival = next_leader(&mut world, &others)?;
    let third = if others[0] == rival { others[1] } else { others[0] };
    world.group(&[&[first, third], &[rival]]);
    let behind = world.log_end(third);
    world.until(|world| !world.leaders().contains(&first))?;
    next_leader(&mut world, &[first])?;
    world.until(|world| world.log_end(third).0 > behind.0 + 6)?;
    world.group(&[&[first], &[rival, third]]);
    world.until(|world| !world.leaders().contains(&rival))?;
    next_leader(&mut world, &[rival])?;
    Ok(())
}

/// Two leaders change the same voters in turn. The first removes one voter while it is cut off; the
/// second removes the first before a record of its own epoch is committed. Then the first with the
/// lagging voter, and the second with the other, are majorities without a common member.
pub fn early_voter_change<R: QuorumRules>(seed: u64) -> Result<(), Violation> {
    let mut world = World::<R>::scripted(seed, 4);
    let (first, others) = begin(&mut world, 4)?;
    world.group(&[&[first], &others]);
    world.change_voter(first, others[0])?;
    let second = next_leader(&mut world, &others)?;
    let rest: Vec<NodeId> = others.into_iter().filter(|id| *id != second).collect();
    let (ally, lagging) = (rest[0], rest[1]);
    world.group(&[&[first], &[second, ally], &[lagging]]);
    let moment = world.now() + 300;
    while world.now() < moment && world.is_voter_by(second, first) {
        // A leader removes a voter only while a majority of the others fetches.
        world.change_voter(second, first)?;
        let now = world.now();
        world.until(|world| world.now() > now)?;
    }
    world.until(|world| world.now() > moment)?;
    world.group(&[&[first, lagging], &[second, ally]]);
    world.until(|world| !world.leaders().contains(&first))?;
    // With correct rules the second leader could not commit anything, so nothing is lost.
    world.until(|world| world.leaders().contains(&first))?;
    Ok(())
}

/// Two of three voters commit records. One of the two loses its log, and for a while reaches only
/// the third, which lacks them. With an odd seed the third loses its log too.
pub fn lost_log<R: QuorumRules>(seed: u64) -> Result<(), Violation> {
    let mut world = World::<R>::scripted(seed, 3);
    let (first, others) = begin(&mut world, 3)?;
    let (second, third) = (others[0], others[1]);
    world.group(&[&[first, second], &[third]]);
    world.propose_to(first)?;
    let committed = world.log_end(first);
    world.until(|world| world.applied(first) >= committed)?;
    world.group(&[&[first], &[second, third]]);
    world.lose_log(second);
    if seed % 2 == 1 {
        world.lose_log(third);
    }
    let moment = world.now() + 3_000;
    world.until(|world| world.now() > moment)?;
    world.group(&[&[first, second, third]]);
    let has_all = |world: &World<R>, id| world.applied(id) > committed && !world.is_incomplete(id);
    match world.until(|world| has_all(world, second) && has_all(world, third))? {
        true => Ok(()),
        false => Err("the voters do not catch up".into()),
    }
}
