//! Scripted scenarios that random runs reach too rarely.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_cluster::replica::{
    CommittedIsr, FollowerFetch, LeaderInput, LeaderOutput, LeaderSettings, LeadershipStart,
    PartitionEpochState, PartitionLeader, ProposalId, ReplicaBroker, ReplicaRules,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset};

use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::{Violation, ensure};
use crate::replica_sim::world::ReplicaSimulation;

const EPOCH: LeaderEpoch = LeaderEpoch(5);
const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);

fn standing(partition_epoch: i32, isr: &[NodeId], follower_epoch: i64) -> PartitionEpochState {
    let peer = |epoch| ReplicaBroker { epoch: BrokerEpoch(epoch), is_active: true, rack: None };
    PartitionEpochState {
        leader_epoch: EPOCH,
        partition_epoch,
        replicas: vec![LEADER, FOLLOWER],
        isr: isr.to_vec(),
        is_recovering: false,
        peers: BTreeMap::from([(LEADER, peer(1)), (FOLLOWER, peer(follower_epoch))]),
    }
}

fn fetched(broker_epoch: i64, fetch_offset: i64) -> LeaderInput {
    LeaderInput::Fetched(fetch(broker_epoch, fetch_offset))
}

fn fetch(broker_epoch: i64, fetch_offset: i64) -> FollowerFetch {
    FollowerFetch {
        is_full: false,
        follower: FOLLOWER,
        broker_epoch: Some(BrokerEpoch(broker_epoch)),
        leader_epoch: EPOCH,
        followed_epoch: None,
        fetch_offset: Offset(fetch_offset),
        log_start_offset: Offset::ZERO,
        leader_end_offset: Offset(9),
    }
}

/// A leader that needs its follower, and has five acknowledged records and four more.
fn leader_of_nine_records<R: ReplicaRules>(
    now: MonotonicTime,
    outputs: &mut Vec<LeaderOutput>,
) -> PartitionLeader<R> {
    let settings = LeaderSettings { min_insync_replicas: 2, max_lag: Duration::from_secs(30) };
    let begin = LeadershipStart {
        node: LEADER,
        standing: standing(1, &[LEADER, FOLLOWER], 2),
        log_end_offset: Offset(5),
        high_watermark: Offset(5),
        settings,
    };
    let mut leader = PartitionLeader::<R>::begin(begin, now, outputs);
    leader.step(now, LeaderInput::Appended(Offset(9)), outputs);
    leader
}

/// Two of two replicas must be in sync. The follower has all nine records and reports that in a
/// fetch that is delayed. It loses power, restarts with seven records, and joins the ISR again,
/// because only five are acknowledged. Then the delayed fetch arrives.
pub fn earlier_incarnation<R: ReplicaRules>() -> Result<(), Violation> {
    let (now, mut outputs) = (MonotonicTime(1), Vec::new());
    let mut leader = leader_of_nine_records::<R>(now, &mut outputs);
    leader.step(now, fetched(2, 5), &mut outputs);
    leader.step(now, LeaderInput::Learned(standing(2, &[LEADER], 3)), &mut outputs);
    leader.step(now, fetched(3, 7), &mut outputs);
    let proposed = outputs.iter().any(|output| matches!(output, LeaderOutput::Propose(_)));
    ensure(proposed, || "the follower is not proposed".to_owned())?;
    let decided = CommittedIsr {
        leader_epoch: EPOCH,
        partition_epoch: 3,
        isr: vec![LEADER, FOLLOWER],
        is_recovering: false,
    };
    let proposal = ProposalId { leader_epoch: EPOCH, attempt: 1 };
    leader.step(now, LeaderInput::Answered { proposal, response: Ok(decided) }, &mut outputs);
    leader.step(now, fetched(2, 9), &mut outputs);
    let known = leader.high_watermark();
    ensure(known == Offset(7), || format!("{known} is acknowledged, and the follower has seven"))
}

/// A follower still fetches in the previous leader epoch, in which its last four offsets hold other
/// records than this leader's.
pub fn fetch_of_an_older_epoch<R: ReplicaRules>() -> Result<(), Violation> {
    let (now, mut outputs) = (MonotonicTime(1), Vec::new());
    let mut leader = leader_of_nine_records::<R>(now, &mut outputs);
    let fetch = FollowerFetch { leader_epoch: LeaderEpoch(EPOCH.0 - 1), ..fetch(2, 9) };
    if leader.check_fetch(&fetch).is_ok() {
        leader.step(now, LeaderInput::Fetched(fetch), &mut outputs);
    }
    let known = leader.high_watermark();
    ensure(known == Offset(5), || format!("{known} is acknowledged, and the follower has five"))
}

/// The last replica standing (KIP-966). Two of three replicas must be in sync. The third one stops,
/// and then the second, which has all acknowledged records. The first is in sync alone and
/// acknowledges nothing more; it loses power and with it unsynced records. It returns before the
/// others, and has to wait for the second.
pub fn last_replica_standing<R: ReplicaRules>(
    seed: u64,
    has_eligible: bool,
    bug: Bug,
) -> Result<(), Violation> {
    let mut world = ReplicaSimulation::<R>::scripted(seed, has_eligible, bug);
    let [first, second, third] = [1, 2, 3].map(NodeId);
    for (gone, left) in [(third, 2), (second, 1)] {
        let count = world.acknowledged().len() + 10;
        world.until(|world| world.acknowledged().len() >= count)?;
        world.end(gone, false);
        world.until(|world| world.partition().isr.len() == left)?;
    }
    let acknowledged = world.acknowledged().to_vec();
    world.end(first, true);
    world.start(first);
    world.wait(1_000)?;
    world.start(second);
    world.start(third);
    world.until(|world| world.partition().isr.len() == 3)?;
    let leader = world.partition().leader;
    ensure(world.log(leader).starts_with(&acknowledged), || {
        format!("{leader} leads without some of the {} acknowledged records", acknowledged.len())
    })
}
