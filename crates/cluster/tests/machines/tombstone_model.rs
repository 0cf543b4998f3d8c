//! Every order of fetches, compaction passes, elections and replaced disks on three replicas of a
//! log with one deleted key. A transaction's records and marker behave like the value and its
//! tombstone. `delete.retention.ms` is 0.

#![expect(clippy::disallowed_types, reason = "the order of visited states does not matter")]

use std::collections::HashSet;

use milena_cluster::replica::tombstones::{
    AppendPlan, InitialCopy, PendingAppend, ReplicaReport, SafeTombstoneRules, TombstoneRules,
    plan_append, replicated_end,
};
use milena_protocol::ids::{NodeId, Offset};

/// Offsets 0 and 3 hold other keys.
const VALUE: usize = 1;
const TOMBSTONE: usize = 2;
const END: usize = 4;
const NODES: usize = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    records: [bool; END],
    end: usize,
    copy: Option<InitialCopy>,
    /// A pass has covered the tombstone.
    is_clean: bool,
    /// The result of the query for the next pass.
    replicated_end: Option<Offset>,
}

impl Replica {
    fn up_to(end: usize) -> Self {
        Self { records: std::array::from_fn(|offset| offset < end), end, ..Self::default() }
    }

    fn serves_deleted_key(&self) -> bool {
        self.end > TOMBSTONE && self.records[VALUE] && !self.records[TOMBSTONE]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct World {
    replicas: [Replica; NODES],
    leader: usize,
    /// Whether a replica may still start again without records.
    can_replace: bool,
}

fn id(node: usize) -> NodeId {
    NodeId(node as i32)
}

impl World {
    fn fetch<R: TombstoneRules>(mut self, node: usize) -> Self {
        let leader = self.replicas[self.leader];
        let follower = &mut self.replicas[node];
        let Some(next) = (follower.end..END).find(|offset| leader.records[*offset]) else {
            return self;
        };
        let append = PendingAppend {
            leader: id(self.leader),
            high_watermark: Offset(END as i64),
            log_end_offset: Offset(follower.end as i64),
            is_log_empty: follower.end == 0,
        };
        match plan_append::<R>(follower.copy, append, || next > follower.end) {
            AppendPlan::Restart => *follower = Replica::default(),
            AppendPlan::Append(copy) => {
                follower.copy = copy;
                follower.records[next] = true;
                follower.end = next + 1;
            }
        }
        self
    }

    /// The cleaner's metadata may be outdated, and the others may not respond.
    fn query<R: TombstoneRules>(mut self, node: usize, is_stale: bool, responds: bool) -> Self {
        let report = |other: usize| {
            let end = self.replicas[other].end;
            let end_offset = (responds || end == END).then_some(Offset(end as i64));
            ReplicaReport { node: id(other), is_in_sync: is_stale || end == END, end_offset }
        };
        let others: Vec<_> = (0..NODES).filter(|other| *other != node).map(report).collect();
        self.replicas[node].replicated_end = Some(replicated_end::<R>(&others).offset);
        self
    }

    /// As in storage, a tombstone goes only after an earlier pass has covered it.
    fn compact(mut self, node: usize) -> Self {
        let replica = &mut self.replicas[node];
        let Some(replicated_end) = replica.replicated_end.take() else { return self };
        if replica.end == END && replica.records[TOMBSTONE] {
            replica.records[VALUE] = false;
            replica.records[TOMBSTONE] = !replica.is_clean || replicated_end.0 <= TOMBSTONE as i64;
            replica.is_clean = true;
        }
        self
    }

    fn successors<R: TombstoneRules>(self) -> Vec<Self> {
        let mut next = Vec::new();
        for node in 0..NODES {
            next.extend([self.fetch::<R>(node), self.compact(node)]);
            if self.replicas[node].end == END {
                next.push(Self { leader: node, ..self });
                for (is_stale, responds) in [(false, false), (true, false), (true, true)] {
                    next.push(self.query::<R>(node, is_stale, responds));
                }
            }
            if self.can_replace && node != self.leader {
                let mut replaced = Self { can_replace: false, ..self };
                replaced.replicas[node] = Replica::default();
                next.push(replaced);
            }
        }
        next
    }
}

/// Visits all states. Returns them, or the first in which a replica serves the deleted key.
fn explore<R: TombstoneRules>() -> Result<HashSet<World>, Box<World>> {
    // The third replica has left after the value and before its tombstone.
    let replicas = [Replica::up_to(END), Replica::up_to(END), Replica::up_to(TOMBSTONE)];
    // A replacement multiplies the states.
    let mut pending = vec![World { replicas, leader: 0, can_replace: cfg!(feature = "long") }];
    let mut seen: HashSet<World> = pending.iter().copied().collect();
    while let Some(world) = pending.pop() {
        if world.replicas.iter().any(Replica::serves_deleted_key) {
            return Err(Box::new(world));
        }
        pending.extend(world.successors::<R>().into_iter().filter(|next| seen.insert(*next)));
    }
    Ok(seen)
}

#[test]
fn no_replica_serves_a_deleted_key_and_all_can_remove_its_tombstone() {
    let states = explore::<SafeTombstoneRules>().unwrap();
    let is_done = |replica: &Replica| replica.end == END && !replica.records[TOMBSTONE];
    assert!(states.iter().any(|world| world.replicas.iter().all(is_done)));
}

#[cfg(feature = "long")]
#[test]
fn waiting_only_for_the_isr_is_found() {
    enum Bug {}
    impl TombstoneRules for Bug {
        fn confirmed_end(is_in_sync: bool, reported: Option<Offset>) -> Option<Offset> {
            if is_in_sync { reported } else { Some(Offset(i64::MAX)) }
        }
    }
    assert!(explore::<Bug>().is_err());
}

#[cfg(feature = "long")]
#[test]
fn trusting_the_isr_without_a_response_is_found() {
    enum Bug {}
    impl TombstoneRules for Bug {
        fn confirmed_end(is_in_sync: bool, reported: Option<Offset>) -> Option<Offset> {
            is_in_sync.then(|| reported.unwrap_or(Offset(i64::MAX)))
        }
    }
    assert!(explore::<Bug>().is_err());
}

#[cfg(feature = "long")]
#[test]
fn continuing_a_copy_from_another_leader_is_found() {
    enum Bug {}
    impl TombstoneRules for Bug {
        fn restarts_copy(_: Option<NodeId>, _: NodeId) -> bool {
            false
        }
    }
    assert!(explore::<Bug>().is_err());
}

#[cfg(feature = "long")]
#[test]
fn forgetting_a_second_source_of_a_copy_is_found() {
    enum Bug {}
    impl TombstoneRules for Bug {
        fn source_after(source: Option<NodeId>, _: NodeId) -> Option<NodeId> {
            source
        }
    }
    assert!(explore::<Bug>().is_err());
}
