//! Followers freeze, and the controller demotes them long before they lag or their sessions expire.

use milena_cluster::replica::ReplicaRules;
use milena_protocol::ids::NodeId;

use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::{Violation, ensure};
use crate::replica_sim::world::ReplicaSimulation;

/// Two of three replicas must be in sync. Writes continue without the first frozen follower, and
/// the second one stays in the ISR, because writes would not continue without it.
pub fn frozen_followers<R: ReplicaRules>(seed: u64) -> Result<(), Violation> {
    let mut world = ReplicaSimulation::<R>::scripted(seed, true, Bug::None);
    world.until(|world| world.acknowledged().len() >= 10)?;
    world.freeze(NodeId(3));
    world.wait(40)?;
    let count = world.acknowledged().len();
    world.demote(NodeId(3));
    world.wait(150)?;
    ensure(world.acknowledged().len() > count, || "writes wait for a demoted follower".to_owned())?;
    world.freeze(NodeId(2));
    world.demote(NodeId(2));
    let isr = &world.partition().isr;
    ensure(isr.len() == 2, || format!("the ISR {isr:?} is below min.insync.replicas"))
}
