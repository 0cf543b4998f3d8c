//! Plans where replicas move: to a live broker without a replica of the partition, in the rack with
//! the fewest of its replicas, and there to the broker with the fewest replicas overall.
//!
//! Plans start from where partitions will be, not where they are: a reassignment in progress is
//! planned with the same target, so that restarting it changes nothing. A reassignment completes
//! only when all its new replicas are in sync, so fenced brokers are never a target.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use milena_client::admin::{DescribedBroker, Move, Reassignment};
use milena_client::metadata::{Partition, Topic, host_and_port};
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_protocol::ids::{NodeId, PartitionIndex};

use crate::format::counts::counted;
use crate::format::node_ids::join_ids;

/// A topic's name and a partition.
pub type PartitionId = (String, PartitionIndex);

/// The goal of a partition reassignment.
#[derive(Clone, Debug)]
pub enum PlacementGoal {
    /// The broker has no replicas.
    DrainBroker(NodeId),
    /// Each partition of the topic has this many replicas.
    ReplicationFactor(String, usize),
    /// Each of these partitions has exactly these replicas, the preferred leader first.
    Replicas(BTreeMap<PartitionId, Vec<NodeId>>),
    /// Replicas are on these brokers only.
    Among(Vec<NodeId>),
}

/// The state of the cluster at one time.
#[derive(Debug)]
pub struct ClusterSnapshot {
    pub brokers: Vec<DescribedBroker>,
    pub topics: Vec<Arc<Topic>>,
    /// The reassignments in progress.
    pub moving: Vec<Reassignment>,
}

/// A partition and its current reassignment.
#[derive(Clone, Copy, Debug)]
pub struct PartitionPlacement<'a> {
    topic: &'a str,
    partition: &'a Partition,
    /// Its reassignment, if one is in progress.
    moving: Option<&'a Reassignment>,
}

/// A planned reassignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The new replicas.
    pub wanted: Move,
    /// The replicas before any reassignment.
    pub before: Vec<NodeId>,
}

/// Planned reassignments, and partitions that cannot be moved.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReassignmentPlan {
    pub moves: Vec<PlannedMove>,
    /// Reassignments that leave a partition with fewer replicas than wanted, because there are not
    /// enough live brokers.
    pub shrinking: Vec<PlannedMove>,
    /// Fenced brokers that would lose replicas through these reassignments. They could keep them if
    /// they were started.
    pub missed: BTreeSet<NodeId>,
    /// Partitions that no live broker can take.
    pub unplaceable: Vec<String>,
}

impl PlacementGoal {
    /// Whether a partition does not fulfil the goal yet.
    fn is_pending(&self, found: &PartitionPlacement<'_>) -> bool {
        let replicas = &found.partition.replicas;
        match self {
            Self::DrainBroker(node) => replicas.contains(node),
            Self::ReplicationFactor(topic, count) => {
                *found.topic == **topic && (found.moving.is_some() || replicas.len() != *count)
            }
            Self::Among(nodes) => replicas.iter().any(|id| !nodes.contains(id)),
            Self::Replicas(wanted) => wanted
                .get(&found.place())
                .is_some_and(|wanted| found.moving.is_some() || replicas != wanted),
        }
    }

    /// Whether a broker must not get new replicas.
    fn excludes(&self, id: NodeId) -> bool {
        match self {
            Self::DrainBroker(node) => *node == id,
            Self::Among(nodes) => !nodes.contains(&id),
            Self::ReplicationFactor(..) | Self::Replicas(_) => false,
        }
    }
}

impl fmt::Display for PlacementGoal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DrainBroker(node) => write!(f, "broker {node}"),
            Self::ReplicationFactor(topic, _) => write!(f, "topic {topic}"),
            Self::Replicas(_) | Self::Among(_) => f.write_str("the selected partitions"),
        }
    }
}

impl PartitionPlacement<'_> {
    /// Whether it has no leader.
    pub fn is_leaderless(&self) -> bool {
        self.partition.leader.is_none()
    }

    /// Its topic and number.
    pub fn place(&self) -> PartitionId {
        (self.topic.to_owned(), self.partition.index)
    }

    /// Its replicas once its reassignment is complete.
    fn target(&self) -> Vec<NodeId> {
        self.moving.map_or_else(|| self.partition.replicas.clone(), Reassignment::target)
    }

    /// Its replicas before its reassignment started.
    fn before(&self) -> Vec<NodeId> {
        let is_new = |id: &NodeId| self.moving.is_some_and(|one| one.adding.contains(id));
        self.partition.replicas.iter().copied().filter(|id| !is_new(id)).collect()
    }
}

impl fmt::Display for PartitionPlacement<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition.index)
    }
}

impl PlannedMove {
    /// The partition's topic and number.
    pub fn place(&self) -> PartitionId {
        (self.wanted.topic.clone(), self.wanted.partition)
    }
}

/// The number of partitions for which each broker is the preferred leader, per topic and overall.
#[derive(Debug, Default)]
struct PreferredLeaders<'a> {
    of_topic: BTreeMap<(&'a str, NodeId), usize>,
    of_all: BTreeMap<NodeId, usize>,
}

impl<'a> PreferredLeaders<'a> {
    fn of(all: &[PartitionPlacement<'a>]) -> Self {
        let mut preferred = Self::default();
        for found in all {
            if let Some(id) = found.target().first() {
                *preferred.of_topic.entry((found.topic, *id)).or_default() += 1;
                *preferred.of_all.entry(*id).or_default() += 1;
            }
        }
        preferred
    }

    /// Makes the broker that is the preferred leader of the fewest partitions the first replica. If
    /// several are equal, the first one stays.
    fn choose(&mut self, found: &PartitionPlacement<'a>, replicas: &mut Vec<NodeId>) {
        let topic = found.topic;
        if let Some(id) = found.target().first() {
            self.of_topic.entry((topic, *id)).and_modify(|count| *count -= 1);
            self.of_all.entry(*id).and_modify(|count| *count -= 1);
        }
        let count = |id: &NodeId| {
            let of_topic = self.of_topic.get(&(topic, *id)).copied().unwrap_or(0);
            (of_topic, self.of_all.get(id).copied().unwrap_or(0))
        };
        let Some(at) = (0..replicas.len()).min_by_key(|at| replicas.get(*at).map(count)) else {
            return;
        };
        let first = replicas.remove(at);
        replicas.insert(0, first);
        *self.of_topic.entry((topic, first)).or_default() += 1;
        *self.of_all.entry(first).or_default() += 1;
    }
}

impl ClusterSnapshot {
    /// Builds a snapshot from a node's metadata.
    #[must_use]
    pub fn of(image: &MetadataImage) -> Self {
        let brokers = image.brokers().map(|broker| DescribedBroker {
            node_id: broker.id,
            address: broker
                .endpoints
                .first()
                .map_or_else(String::new, |one| host_and_port(&one.host, i32::from(one.port))),
            rack: broker.rack.as_ref().map(ToString::to_string),
            is_fenced: broker.fenced,
        });
        let mut moving = Vec::new();
        let topics = image.topics().map(|topic| {
            let partitions = topic.partitions().map(|(index, one)| {
                if one.is_reassigning() {
                    moving.push(reassignment(topic.name(), index, one));
                }
                Partition {
                    index,
                    leader: (one.leader != NodeId::NONE).then_some(one.leader),
                    leader_epoch: one.leader_epoch,
                    replicas: one.replicas.clone(),
                    isr: one.isr.clone(),
                    offline: Vec::new(),
                }
            });
            Arc::new(Topic {
                name: (&**topic.name()).into(),
                id: topic.id(),
                is_internal: topic.is_internal(),
                partitions: partitions.collect(),
            })
        });
        Self { topics: topics.collect(), brokers: brokers.collect(), moving }
    }

    /// The moves in progress, as steps of a plan.
    #[must_use]
    pub fn steps_under_way(&self) -> Vec<PlannedMove> {
        let step = |one: &Reassignment| {
            let (topic, partition) = (one.topic.clone(), one.partition);
            let is_old = |id: &NodeId| !one.adding.contains(id);
            PlannedMove {
                wanted: Move { topic, partition, replicas: one.target() },
                before: one.replicas.iter().copied().filter(is_old).collect(),
            }
        };
        self.moving.iter().map(step).collect()
    }

    /// Builds a goal that places a topic's partitions on these brokers only, keeping their
    /// replication factor. Replicas that are already there stay. For a single partition and exactly
    /// as many brokers as replicas, the order is kept: the first broker is the preferred leader.
    ///
    /// # Errors
    /// Why that is impossible, and how to fix it.
    pub fn move_to(
        &self,
        topic: &str,
        partition: Option<PartitionIndex>,
        nodes: &[NodeId],
    ) -> Result<PlacementGoal, String> {
        if let Some(missed) = nodes.iter().find(|id| !self.is_live(**id)) {
            let live = self.brokers.iter().filter(|broker| !broker.is_fenced);
            let live = join_ids(live.map(|broker| &broker.node_id));
            return Err(format!("broker {missed} is not running; the live brokers are {live}"));
        }
        let mut wanted = BTreeMap::new();
        let goal = PlacementGoal::Among(nodes.to_vec());
        let all = self.partitions();
        let mut loads = loads(&all);
        let chosen = all.iter().filter(|found| {
            found.topic == topic && partition.is_none_or(|index| found.partition.index == index)
        });
        for found in chosen {
            let count = found.target().len();
            if nodes.len() < count {
                return Err(format!(
                    "{found} has {}: specify that many brokers, or change the replication factor \
                     first with `milena topic alter {topic} --replicas COUNT`",
                    counted(count, "replica")
                ));
            }
            let replicas = if partition.is_some() && nodes.len() == count {
                nodes.to_vec()
            } else {
                self.fill(&goal, &self.places(&goal, found), &mut loads)
            };
            wanted.insert(found.place(), replicas);
        }
        if wanted.is_empty() {
            let what =
                partition.map_or_else(String::new, |index| format!(" with partition {index}"));
            return Err(format!("there is no topic {topic}{what}"));
        }
        Ok(PlacementGoal::Replicas(wanted))
    }

    /// Whether a broker exists and is not fenced.
    pub fn is_live(&self, id: NodeId) -> bool {
        self.brokers.iter().any(|broker| broker.node_id == id && !broker.is_fenced)
    }

    /// The partitions that do not fulfil the goal yet.
    pub fn pending_partitions(&self, aim: &PlacementGoal) -> Vec<PartitionPlacement<'_>> {
        let mut found = self.partitions();
        found.retain(|found| aim.is_pending(found));
        found
    }

    fn partitions(&self) -> Vec<PartitionPlacement<'_>> {
        let moving: BTreeMap<(&str, PartitionIndex), &Reassignment> =
            self.moving.iter().map(|one| ((one.topic.as_str(), one.partition), one)).collect();
        let mut found = Vec::new();
        for topic in &self.topics {
            let name: &str = &topic.name;
            found.extend(topic.partitions.iter().map(|partition| PartitionPlacement {
                topic: name,
                partition,
                moving: moving.get(&(name, partition.index)).copied(),
            }));
        }
        found
    }

    /// Plans the next reassignments, without the partitions in `settled`.
    pub fn plan(
        &self,
        aim: &PlacementGoal,
        is_settled: impl Fn(&PartitionId) -> bool,
    ) -> ReassignmentPlan {
        let all = self.partitions();
        let mut loads = loads(&all);
        let mut preferred = PreferredLeaders::of(&all);
        let mut plan = ReassignmentPlan::default();
        for found in all.iter().filter(|found| aim.is_pending(found)) {
            if is_settled(&found.place()) {
                continue;
            }
            if let PlacementGoal::Replicas(wanted) = aim {
                self.plan_exactly(wanted, found, &mut plan);
                continue;
            }
            let places = self.places(aim, found);
            let mut replicas = self.fill(aim, &places, &mut loads);
            let is_whole = replicas.len() == places.len();
            if matches!(aim, PlacementGoal::ReplicationFactor(..)) && places.contains(&None) {
                preferred.choose(found, &mut replicas);
            }
            let (topic, partition) = found.place();
            let wanted = Move { topic, partition, replicas };
            let step = PlannedMove { wanted, before: found.before() };
            if is_whole {
                plan.moves.push(step);
            } else if step.wanted.replicas.is_empty() {
                plan.unplaceable.push(found.to_string());
            } else {
                let is_missed = |id: &NodeId| !self.is_live(*id) && !aim.excludes(*id);
                plan.missed.extend(found.target().into_iter().filter(is_missed));
                plan.shrinking.push(step);
            }
        }
        plan
    }

    /// Plans a reassignment to the given replicas. One to a fenced broker would never complete.
    fn plan_exactly(
        &self,
        wanted: &BTreeMap<PartitionId, Vec<NodeId>>,
        found: &PartitionPlacement<'_>,
        plan: &mut ReassignmentPlan,
    ) {
        let (topic, partition) = found.place();
        let Some(replicas) = wanted.get(&(topic.clone(), partition)).cloned() else { return };
        let is_possible = |id: &NodeId| self.is_live(*id) || found.partition.isr.contains(id);
        if !replicas.iter().all(is_possible) {
            plan.unplaceable.push(found.to_string());
            return;
        }
        let wanted = Move { topic, partition, replicas };
        plan.moves.push(PlannedMove { wanted, before: found.before() });
    }

    /// New replicas on live brokers for partitions that have none on a live broker: as many as
    /// wanted, if there are enough brokers.
    pub fn replacement_replicas<'a>(
        &self,
        lost: impl Iterator<Item = &'a PartitionId>,
    ) -> BTreeMap<PartitionId, Vec<NodeId>> {
        let all = self.partitions();
        let mut loads = loads(&all);
        let counts: BTreeMap<PartitionId, usize> =
            all.iter().map(|found| (found.place(), found.target().len())).collect();
        lost.map(|place| {
            let count = counts.get(place).copied().unwrap_or(1);
            let aim = PlacementGoal::ReplicationFactor(place.0.clone(), count);
            (place.clone(), self.fill(&aim, &vec![None; count], &mut loads))
        })
        .collect()
    }

    /// One slot for each replica that the partition should have. Replicas that leave are empty
    /// slots.
    fn places(&self, aim: &PlacementGoal, found: &PartitionPlacement<'_>) -> Vec<Option<NodeId>> {
        let mut target = found.target();
        let count = match aim {
            PlacementGoal::DrainBroker(_)
            | PlacementGoal::Replicas(_)
            | PlacementGoal::Among(_) => target.len(),
            PlacementGoal::ReplicationFactor(_, count) => *count,
        };
        self.shrink_replicas(&mut target, found.partition, count);
        let stays = |id: NodeId| (self.is_live(id) && !aim.excludes(id)).then_some(id);
        let mut places: Vec<Option<NodeId>> = target.into_iter().map(stays).collect();
        places.resize(count, None);
        places
    }

    /// Reduces the replicas to `count`. Those out of sync are removed first, then the last ones;
    /// never the leader.
    fn shrink_replicas(&self, target: &mut Vec<NodeId>, partition: &Partition, count: usize) {
        let mut best = target.clone();
        best.sort_by_key(|id| {
            (partition.leader != Some(*id), !self.is_live(*id), !partition.isr.contains(id))
        });
        best.truncate(count);
        target.retain(|id| best.contains(id));
    }

    /// Fills the empty slots with live brokers, as far as there are any.
    fn fill(
        &self,
        aim: &PlacementGoal,
        places: &[Option<NodeId>],
        loads: &mut BTreeMap<NodeId, usize>,
    ) -> Vec<NodeId> {
        let mut taken: Vec<NodeId> = places.iter().flatten().copied().collect();
        let mut replicas = Vec::new();
        for place in places {
            let heir = || self.choose_replacement(aim, &taken, loads);
            let Some(id) = place.or_else(heir) else { continue };
            if place.is_none() {
                taken.push(id);
                *loads.entry(id).or_default() += 1;
            }
            replicas.push(id);
        }
        replicas
    }

    /// The broker that gets the next replica, given those that have one.
    fn choose_replacement(
        &self,
        aim: &PlacementGoal,
        others: &[NodeId],
        loads: &BTreeMap<NodeId, usize>,
    ) -> Option<NodeId> {
        let is_other = |broker: &&DescribedBroker| others.contains(&broker.node_id);
        let racks: Vec<&String> = self
            .brokers
            .iter()
            .filter(is_other)
            .filter_map(|broker| broker.rack.as_ref())
            .collect();
        let is_free = |broker: &&DescribedBroker| {
            !broker.is_fenced && !is_other(broker) && !aim.excludes(broker.node_id)
        };
        let cost = |broker: &&DescribedBroker| {
            let doubles = racks.iter().filter(|rack| broker.rack.as_ref() == Some(**rack)).count();
            (doubles, loads.get(&broker.node_id).copied().unwrap_or(0), broker.node_id)
        };
        self.brokers.iter().filter(is_free).min_by_key(cost).map(|broker| broker.node_id)
    }
}

/// How many replicas each broker has once all reassignments are complete.
fn loads(all: &[PartitionPlacement<'_>]) -> BTreeMap<NodeId, usize> {
    let mut loads = BTreeMap::new();
    for id in all.iter().flat_map(PartitionPlacement::target) {
        *loads.entry(id).or_default() += 1;
    }
    loads
}

/// The reassignment of a partition in the metadata.
#[must_use]
pub fn reassignment(topic: &str, index: PartitionIndex, one: &PartitionImage) -> Reassignment {
    Reassignment {
        topic: topic.to_owned(),
        partition: index,
        replicas: one.replicas.clone(),
        adding: one.adding_replicas.clone(),
        removing: one.removing_replicas.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_protocol::ids::{LeaderEpoch, Uuid};

    /// Brokers with ids from 1, one per rack. A rack in capitals means that the broker is fenced.
    fn brokers(racks: &[&str]) -> Vec<DescribedBroker> {
        let broker = |(id, rack): (i32, &&str)| DescribedBroker {
            node_id: NodeId(id),
            address: format!("host{id}:9092"),
            rack: Some(rack.to_lowercase()),
            is_fenced: rack.to_lowercase() != **rack,
        };
        (1..).zip(racks).map(broker).collect()
    }

    fn nodes(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// A cluster with one topic whose partitions have these replicas; the first one leads.
    fn seen(racks: &[&str], replicas: &[&[i32]]) -> ClusterSnapshot {
        let partition = |(index, ids): (i32, &&[i32])| Partition {
            index: PartitionIndex(index),
            leader: ids.first().copied().map(NodeId),
            leader_epoch: LeaderEpoch(0),
            isr: nodes(ids),
            replicas: nodes(ids),
            offline: Vec::new(),
        };
        let partitions = (0..).zip(replicas).map(partition).collect();
        let topic = Topic { name: "t".into(), id: Uuid::ZERO, is_internal: false, partitions };
        ClusterSnapshot {
            brokers: brokers(racks),
            topics: vec![Arc::new(topic)],
            moving: Vec::new(),
        }
    }

    fn plan(aim: &PlacementGoal, seen: &ClusterSnapshot) -> ReassignmentPlan {
        seen.plan(aim, |_| false)
    }

    fn targets(steps: &[PlannedMove]) -> Vec<Vec<i32>> {
        let ids = |step: &PlannedMove| step.wanted.replicas.iter().map(|id| id.0).collect();
        steps.iter().map(ids).collect()
    }

    /// A drained broker's replicas are spread over live brokers and racks.
    #[test]
    fn replicas_go_to_the_emptiest_live_broker_of_another_rack() {
        let seen = seen(&["a", "b", "b", "C"], &[&[1, 2], &[2, 1], &[1], &[1], &[2]]);
        let plan = plan(&PlacementGoal::DrainBroker(NodeId(1)), &seen);
        let expected = [vec![3, 2], vec![2, 3], vec![3], vec![2]];
        assert_eq!(
            targets(&plan.moves),
            expected,
            "a replacement takes the same place in the order"
        );
        assert_eq!((plan.shrinking, plan.unplaceable), (Vec::new(), Vec::new()));
    }

    /// A partition must not lose replicas without the operator's consent.
    #[test]
    fn what_has_no_other_place_is_told() {
        let aim = PlacementGoal::DrainBroker(NodeId(1));
        let full = plan(&aim, &seen(&["a", "b"], &[&[1, 2], &[2]]));
        assert_eq!((targets(&full.shrinking), full.missed), (vec![vec![2]], BTreeSet::new()));
        assert_eq!(plan(&aim, &seen(&["a"], &[&[1]])).unplaceable, ["t-0"]);
    }

    /// A dead broker neither blocks draining another nor silently loses its replicas while it
    /// restarts.
    #[test]
    fn dead_replicas_get_heirs_too_or_are_missed() {
        let aim = PlacementGoal::DrainBroker(NodeId(1));
        let spare = plan(&aim, &seen(&["a", "B", "c", "d"], &[&[1, 2]]));
        assert_eq!((targets(&spare.moves), spare.missed), (vec![vec![3, 4]], BTreeSet::new()));
        let full = plan(&aim, &seen(&["a", "B", "c"], &[&[1, 2]]));
        assert_eq!(targets(&full.shrinking), [[3]]);
        assert_eq!(full.missed, BTreeSet::from([NodeId(2)]));
    }

    /// An interrupted command can be repeated without copying everything twice.
    #[test]
    fn what_moves_already_is_planned_as_it_is() {
        let aim = PlacementGoal::DrainBroker(NodeId(3));
        let moving = |racks: &[&str]| ClusterSnapshot {
            moving: vec![Reassignment {
                topic: "t".to_owned(),
                partition: PartitionIndex(0),
                replicas: nodes(&[4, 1, 3]),
                adding: nodes(&[4]),
                removing: nodes(&[3]),
            }],
            ..seen(racks, &[&[4, 1, 3]])
        };
        let again = plan(&aim, &moving(&["a", "b", "c", "d"]));
        assert_eq!(targets(&again.moves), [[4, 1]]);
        assert_eq!(again.moves[0].before, nodes(&[1, 3]));
        let elsewhere = plan(&aim, &moving(&["a", "b", "c", "D"]));
        assert_eq!(targets(&elsewhere.moves), [[2, 1]], "a move to a dead broker would never end");
        let settled = moving(&["a", "b", "c", "d"]).plan(&aim, |place| place.0 == "t");
        assert_eq!(settled, ReassignmentPlan::default());
    }

    /// Replicas end up on the named brokers without needless copying, and impossible targets are
    /// rejected.
    #[test]
    fn partitions_move_to_the_brokers_that_are_named() {
        let seen = seen(&["a", "b", "c", "D"], &[&[1, 2], &[2, 3], &[3, 1]]);
        let to = |partition: Option<i32>, ids: &[i32]| {
            let goal = seen.move_to("t", partition.map(PartitionIndex), &nodes(ids))?;
            Ok::<_, String>(targets(&plan(&goal, &seen).moves))
        };
        assert_eq!(to(Some(0), &[3, 2]), Ok(vec![vec![3, 2]]));
        assert_eq!(to(None, &[1, 3]), Ok(vec![vec![1, 3], vec![1, 3]]), "the last one is there");
        assert!(to(None, &[1]).unwrap_err().contains("has 2 replicas"));
        assert!(to(None, &[1, 4]).unwrap_err().contains("the live brokers are 1, 2, 3"));
        assert!(to(Some(7), &[1, 2]).unwrap_err().contains("no topic t with partition 7"));
    }

    /// Partitions without a surviving replica are spread over the live brokers.
    #[test]
    fn lost_partitions_go_to_live_brokers() {
        let seen = seen(&["a", "b", "C"], &[&[3], &[3], &[3, 1]]);
        let places = [0, 1].map(|index| ("t".to_owned(), PartitionIndex(index)));
        let heirs = seen.replacement_replicas(places.iter());
        assert_eq!([&heirs[&places[0]], &heirs[&places[1]]], [&nodes(&[2]), &nodes(&[1])]);
    }

    /// The first node of a cluster must not remain the leader of every partition.
    #[test]
    fn a_topic_that_gets_replicas_is_led_by_all_brokers() {
        let more = seen(&["a", "b", "c"], &[&[1][..]; 6]);
        let moves = plan(&PlacementGoal::ReplicationFactor("t".to_owned(), 3), &more).moves;
        let mut leaders: Vec<i32> = targets(&moves).iter().map(|replicas| replicas[0]).collect();
        leaders.sort_unstable();
        assert_eq!(leaders, [1, 1, 2, 2, 3, 3]);
    }

    /// A topic's replication factor can be changed without losing its leader.
    #[test]
    fn a_topic_has_as_many_replicas_as_are_wanted() {
        let aim = |count| PlacementGoal::ReplicationFactor("t".to_owned(), count);
        let more = plan(&aim(3), &seen(&["a", "b", "c"], &[&[1], &[2], &[1, 2, 3]]));
        assert_eq!(targets(&more.moves), [[3, 1, 2], [2, 1, 3]]);
        let too_many = plan(&aim(3), &seen(&["a", "b", "C"], &[&[1]]));
        assert_eq!(targets(&too_many.shrinking), [[1, 2]]);

        let mut large = seen(&["a", "b", "c", "D"], &[&[3, 4, 1, 2]]);
        let partition = Partition {
            leader: Some(NodeId(2)),
            isr: nodes(&[1, 2]),
            ..large.topics[0].partitions[0].clone()
        };
        let topic = Topic { partitions: vec![partition], ..(*large.topics[0]).clone() };
        large.topics = vec![Arc::new(topic)];
        let kept = [vec![2], vec![1, 2], vec![3, 1, 2]];
        for (count, kept) in (1..).zip(kept) {
            assert_eq!(targets(&plan(&aim(count), &large).moves), [kept]);
        }
    }
}
