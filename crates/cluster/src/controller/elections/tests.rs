//! Explores every order in which up to five replicas fail, return and catch up, and checks the
//! elected leaders.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, Uuid};
use milena_protocol::metadata_record::{
    FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use milena_seeds::quick_or_long;

use super::*;
use crate::controller::fixture::{broker_record, healthy_partition};
use crate::controller::isr::IsrChange;
use crate::controller::missing_directory::awaits_directory;
use crate::metadata::image::{ConfigResource, MetadataImage};

const TOPIC: Uuid = Uuid::from_u128(4711);
const ONLY: PartitionIndex = PartitionIndex(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ReplicaFault {
    Fails(NodeId),
    Returns(NodeId),
    CatchesUp(NodeId),
}

/// Everything that the controller's decisions depend on except epochs, and the replicas that have
/// all acknowledged records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ElectionState {
    live: BTreeSet<NodeId>,
    leader: NodeId,
    isr: BTreeSet<NodeId>,
    elr: BTreeSet<NodeId>,
    last_known: Vec<NodeId>,
    complete: BTreeSet<NodeId>,
}

#[derive(Clone)]
struct ElectionModel {
    controller: Controller,
    min_in_sync: usize,
    /// The replicas that have all acknowledged records.
    complete: BTreeSet<NodeId>,
}

impl ElectionModel {
    /// A partition on brokers 1 to `count`, all in sync, led by broker 1.
    fn new(count: i32, min_in_sync: usize, has_eligible: bool) -> Self {
        let ids: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let feature = FeatureLevelRecord {
            name: ELIGIBLE_LEADERS.into(),
            feature_level: i16::from(has_eligible),
        };
        let mut records: Vec<MetadataRecord> = vec![feature.into()];
        records.extend(ids.iter().map(|id| broker_record(id.0, epoch_of(*id).0, false)));
        records.push(TopicRecord { name: "t".into(), topic_id: TOPIC }.into());
        records.push(healthy_partition(TOPIC, &ids).into());
        let values = [("min.insync.replicas".to_owned(), min_in_sync.to_string())].into();
        let controller = Controller::new(NodeId(0), values, MetadataImage::default());
        let mut world = Self { controller, min_in_sync, complete: ids.into_iter().collect() };
        world.controller.replay_next(&records);
        world
    }

    fn partition(&self) -> &PartitionImage {
        self.controller.image().partition(TOPIC, ONLY).unwrap()
    }

    fn is_live(&self, id: NodeId) -> bool {
        self.controller.is_active(id)
    }

    fn key(&self) -> ElectionState {
        let partition = self.partition();
        let replicas = partition.replicas.iter().copied();
        ElectionState {
            live: replicas.filter(|id| self.is_live(*id)).collect(),
            leader: partition.leader,
            isr: partition.isr.iter().copied().collect(),
            elr: partition.elr.iter().copied().collect(),
            last_known: partition.last_known_elr.clone(),
            complete: self.complete.clone(),
        }
    }

    fn moves(&self) -> Vec<ReplicaFault> {
        let partition = self.partition();
        let mut moves = Vec::new();
        for id in partition.replicas.iter().copied() {
            let is_live = self.is_live(id);
            moves.push(if is_live { ReplicaFault::Fails(id) } else { ReplicaFault::Returns(id) });
            if is_live && partition.leader != NodeId::NONE && !partition.isr.contains(&id) {
                moves.push(ReplicaFault::CatchesUp(id));
            }
        }
        moves
    }

    fn apply(&mut self, step: ReplicaFault) {
        let records = match step {
            ReplicaFault::Fails(id) => self.controller.fence_broker(id).records,
            ReplicaFault::Returns(id) => self.controller.unfence_broker(id).records,
            ReplicaFault::CatchesUp(id) => self.proposal(id),
        };
        self.controller.replay_next(&records);
        let partition = self.partition();
        let (leader, isr) = (partition.leader, partition.isr.clone());
        if let ReplicaFault::CatchesUp(id) = step
            && self.complete.contains(&leader)
        {
            self.complete.insert(id);
        }
        // The leader acknowledges a record, which only the in-sync replicas have.
        if leader != NodeId::NONE && isr.len() >= self.min_in_sync {
            self.complete = isr.into_iter().collect();
        }
    }

    /// The records after the leader has proposed to add a replica to the ISR.
    fn proposal(&self, id: NodeId) -> Vec<MetadataRecord> {
        let partition = self.partition();
        let change = IsrChange {
            topic_id: TOPIC,
            partition: ONLY,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: partition.isr.iter().chain([&id]).map(|id| (*id, Some(epoch_of(*id)))).collect(),
            is_recovering: false,
            min_leader_epoch: LeaderEpoch::NONE,
        };
        let (leader, epoch) = (partition.leader, epoch_of(partition.leader));
        let decided = self.controller.alter_partitions(leader, epoch, &[change]);
        assert!(decided.response.unwrap().iter().all(Result::is_ok), "a proposal is refused");
        decided.records
    }

    /// All replicas return and catch up, and leaderships return to the preferred replicas.
    fn recover(&mut self) {
        while let Some(step) =
            self.moves().into_iter().find(|it| !matches!(it, ReplicaFault::Fails(_)))
        {
            self.apply(step);
        }
        let records = self.controller.balance_leaders(0, 1).records;
        self.controller.replay_next(&records);
    }
}

fn epoch_of(id: NodeId) -> BrokerEpoch {
    BrokerEpoch(100 + i64::from(id.0))
}

/// The expected leader after an event: the current one if it is live and in sync; else the first
/// live replica of the ISR in assignment order; else of the ELR; else none.
fn expected(before: &ElectionState, live: &BTreeSet<NodeId>) -> NodeId {
    if live.contains(&before.leader) && before.isr.contains(&before.leader) {
        return before.leader;
    }
    // The assignment is in the order of the ids.
    let of = |set: &BTreeSet<NodeId>| set.intersection(live).next().copied();
    of(&before.isr).or_else(|| of(&before.elr)).unwrap_or(NodeId::NONE)
}

/// Maps each reachable state and event to the next state.
type StateGraph = BTreeMap<ElectionState, BTreeMap<ReplicaFault, ElectionState>>;

/// Visits every state, applies every possible event to it, and checks the result.
fn explore(begin: ElectionModel) -> StateGraph {
    let mut graph = StateGraph::new();
    let mut waiting = VecDeque::from([begin]);
    while let Some(world) = waiting.pop_front() {
        let before = world.key();
        if graph.contains_key(&before) {
            continue;
        }
        check_demotions(&world);
        let mut steps = BTreeMap::new();
        for step in world.moves() {
            let mut next = world.clone();
            next.apply(step);
            let after = next.key();
            check(&before, step, &after);
            steps.insert(step, after.clone());
            if !graph.contains_key(&after) {
                waiting.push_back(next);
            }
        }
        graph.insert(before, steps);
        let mut recovered = world;
        recovered.recover();
        let key = recovered.key();
        assert_eq!(key.leader, NodeId(1), "the preferred replica does not lead: {key:?}");
        assert_eq!(key.isr, key.live, "a live replica is not in sync: {key:?}");
    }
    graph
}

/// A demotion is a fencing followed by an unfencing, which this model and `testing/models` explore
/// in every state. It happens exactly if `min.insync.replicas` remain.
fn check_demotions(world: &ElectionModel) {
    let before = world.key();
    for id in before.live.iter().copied() {
        let (mut demoted, mut expected) = (world.clone(), world.clone());
        demoted.controller.replay_next(&world.controller.demote_broker(id).records);
        if before.isr.contains(&id) && before.isr.len() > world.min_in_sync {
            expected.controller.replay_next(&world.controller.fence_broker(id).records);
            expected.controller.replay_next(&expected.controller.unfence_broker(id).records);
        }
        assert_eq!(demoted.key(), expected.key(), "demotion of {id} from {before:?}");
    }
}

fn check(before: &ElectionState, step: ReplicaFault, after: &ElectionState) {
    let way = || format!("{step:?} from {before:?} to {after:?}");
    assert_eq!(after.leader, expected(before, &after.live), "{}", way());
    let is_outside = after.leader != NodeId::NONE && !after.isr.contains(&after.leader);
    assert!(!is_outside, "the leader is not in the ISR: {}", way());
    let may_lead = after.isr.union(&after.elr);
    let lacking: Vec<_> = may_lead.filter(|id| !after.complete.contains(id)).collect();
    assert!(lacking.is_empty(), "{lacking:?} lack acknowledged records: {}", way());
}

/// The number of orders in which some replicas fail and then return.
fn patterns(graph: &StateGraph, key: &ElectionState, is_returning: bool) -> u64 {
    let steps = &graph[key];
    let returns = steps.iter().filter(|(step, _)| matches!(step, ReplicaFault::Returns(_)));
    let ways: u64 = returns.map(|(_, next)| patterns(graph, next, true)).sum();
    if is_returning {
        return ways.max(1);
    }
    let fails = steps.iter().filter(|(step, _)| matches!(step, ReplicaFault::Fails(_)));
    ways.max(1) + fails.map(|(_, next)| patterns(graph, next, false)).sum::<u64>()
}

/// In every failure order, the expected replica with all acknowledged records leads whenever one is
/// available, and the preferred replica eventually regains leadership.
#[test]
fn the_first_complete_replica_leads_in_every_order_of_failures() {
    let (mut states, mut steps, mut ways) = (0, 0, 0);
    let (replicas, of_five) = quick_or_long((4, 0), (5, 5 * 17_686));
    for count in 1..=replicas {
        for min_in_sync in 1..=count as usize {
            for has_eligible in [false, true] {
                let begin = ElectionModel::new(count, min_in_sync, has_eligible);
                let key = begin.key();
                let graph = explore(begin);
                states += graph.len();
                steps += graph.values().map(BTreeMap::len).sum::<usize>();
                ways += patterns(&graph, &key, false);
            }
        }
    }
    println!("{states} states, {steps} steps, {ways} orders of failures and returns");
    assert_eq!(ways, 2 * (2 + 2 * 7 + 3 * 52 + 4 * 749 + of_five));
}

/// Whether broker 2 stays eligible after a power cut, given `log.flush.interval.messages=1` in the
/// controller's own file or as the dynamic setting of a broker.
fn stays_eligible(is_static: bool, dynamic: Option<&str>) -> bool {
    const NAME: &str = "log.flush.interval.messages";
    let mut model = ElectionModel::new(2, 2, true);
    if let Some(broker) = dynamic {
        let broker = ConfigResource::broker(broker.into());
        model.controller.replay_next(&[broker.record(NAME.into(), Some("1".into()))]);
    }
    let flush = if is_static { "1" } else { "1000" };
    let values = [("min.insync.replicas", "2"), (NAME, flush)];
    let values = values.map(|(name, value)| (name.to_owned(), value.to_owned()));
    model.controller = Controller::new(NodeId(1), values.into(), model.controller.image().clone());
    let records = model.controller.after_lossy_restart(NodeId(2), false);
    model.controller.replay_next(&records);
    model.partition().elr.contains(&NodeId(2))
}

#[test]
fn only_a_brokers_own_flush_setting_keeps_it_eligible_after_a_power_cut() {
    assert!(!stays_eligible(true, None));
    assert!(!stays_eligible(false, Some("1")));
    assert!(stays_eligible(false, Some("2")));
    assert!(stays_eligible(false, Some("")));
}

#[test]
fn only_an_unclean_election_gives_up_the_missing_directory_of_the_only_replica() {
    let (node, log_dirs) = (NodeId(1), vec![Uuid::from_u128(1001)]);
    let broker =
        RegisterBrokerRecord { broker_id: node, log_dirs, fenced: false, ..Default::default() };
    let directories = vec![Uuid::from_u128(1002)];
    let partition = PartitionRecord { directories, ..healthy_partition(TOPIC, &[node]) };
    let topic = TopicRecord { name: "t".into(), topic_id: TOPIC };
    let mut controller = Controller::empty();
    controller.replay_next(&[broker.into(), topic.into(), partition.into()]);
    assert!(awaits_directory(controller.image(), node, TOPIC, ONLY));
    assert!(controller.elect_leaders(None, false).records.is_empty());

    let records = controller.elect_leaders(None, true).records;
    controller.replay_next(&records);
    let partition = controller.image().partition(TOPIC, ONLY).unwrap();
    assert_eq!((partition.leader, partition.leader_recovery_state), (node, RECOVERING));
    assert_eq!(partition.directories, [Uuid::UNASSIGNED_DIRECTORY]);
}
