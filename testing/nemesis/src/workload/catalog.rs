//! All workloads, by name.

use super::contract::Workload;
use crate::error::RunResult;
use crate::spec::Spec;

type Create = fn(&mut Spec) -> RunResult<Box<dyn Workload>>;

/// The name, description and constructor of each.
pub const WORKLOADS: &[(&str, &str, Create)] = &[
    ("records", "Producers, transactions and consumers on one topic.", super::records::create),
    ("transactions", "Transactions that also commit offsets.", super::records::create),
    ("groups", "Groups of both protocols, with changing members.", super::records::create),
    ("leader-acks", "Lost records of acks=1 must be quarantined.", super::leader_acks::create),
    ("znodes", "ZooKeeper clients with a register, watches and a lock.", super::znodes::create),
    ("schemas", "Registers, deletes and reads schemas.", super::schemas::create),
    ("idle-groups", "Groups without members keep their offsets.", super::idle_groups::create),
    ("copier", "Groups copy topics exactly once, in transactions.", super::copier::create),
    ("queues", "Share groups with dead letters, key order and times.", super::queue::create),
    ("table", "Transactions that set and delete keys of a compacted topic.", super::table::create),
    ("tiering", "Tiers the topics of the others, and checks the bucket.", super::tiering::create),
    ("backup", "Restores copies of a default bucket; needs copier.", super::backup::create),
    ("namespace", "An owner shares a topic, and fills its limits.", super::team::create_namespace),
    ("undo", "An owner trims, deletes and restores topics.", super::team::create_undo),
    ("mirroring", "Mirrors those topics, and fails its own over.", super::mirroring::create),
    ("operator", "Trims, copies and restores clusters with a bucket.", super::operator::create),
    ("crowd", "Thousands of connections, large batches, slow readers.", super::crowd::create),
    ("flood", "One client requests ten times what a node can hold.", super::flood::create),
    ("churn", "Creates, writes and deletes topics.", super::churn::create),
    ("balancer", "Empties a broker, which the balancer must fill.", super::balancer::create),
];

pub fn create(mut spec: Spec) -> RunResult<Box<dyn Workload>> {
    let Some((.., create)) = WORKLOADS.iter().find(|(name, ..)| *name == spec.name()) else {
        return Err(format!("there is no workload {}; see `nemesis list`", spec.name()).into());
    };
    let workload = create(&mut spec)?;
    spec.reject_unknown().map(|()| workload)
}
