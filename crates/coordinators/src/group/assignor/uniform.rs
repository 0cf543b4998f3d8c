//! The assignor `uniform`: members get equal numbers of partitions, and few partitions move.
//!
//! If all members subscribe to the same topics, their partition counts differ by at most one, and
//! no partition moves unnecessarily: a member keeps partitions up to its quota, and surplus
//! partitions stay with their current owners. If subscriptions differ, members keep their
//! partitions, unowned ones go to the least loaded subscribers, and then partitions move from more
//! to less loaded members as long as a single move reduces the imbalance.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

use super::spec::{GroupAssignment, GroupSpec, PartitionsByTopic};

/// Upper bound on the rounds over all topics that balance different subscriptions. Each round only
/// makes moves that reduce a difference, so the result is good enough after this many.
const MAX_ROUNDS: usize = 16;

pub(super) fn assign(spec: &GroupSpec<'_>) -> GroupAssignment {
    let mut draft = AssignmentDraft::of(spec);
    if draft.is_homogeneous() {
        draft.even_out();
    } else {
        draft.spread();
        draft.balance();
    }
    let AssignmentDraft { members, .. } = draft;
    members.into_iter().map(|member| (member.id.clone(), member.partitions)).collect()
}

#[derive(Debug)]
struct MemberLoad<'a> {
    id: &'a Text,
    topics: &'a BTreeSet<Uuid>,
    partitions: PartitionsByTopic,
    load: usize,
}

impl MemberLoad<'_> {
    fn add(&mut self, topic: Uuid, partition: PartitionIndex) {
        if self.partitions.entry(topic).or_default().insert(partition) {
            self.load += 1;
        }
    }

    fn pop(&mut self, topic: Uuid) -> Option<PartitionIndex> {
        let owned = self.partitions.get_mut(&topic)?;
        let partition = owned.pop_last()?;
        if owned.is_empty() {
            self.partitions.remove(&topic);
        }
        self.load -= 1;
        Some(partition)
    }
}

/// An assignment under construction; members are identified by their index.
#[derive(Debug)]
struct AssignmentDraft<'a> {
    members: Vec<MemberLoad<'a>>,
    free: Vec<(Uuid, PartitionIndex)>,
}

impl<'a> AssignmentDraft<'a> {
    /// Starts with the previous assignment, without partitions that a member no longer subscribes
    /// to.
    fn of(spec: &GroupSpec<'a>) -> Self {
        let topics: BTreeSet<Uuid> =
            spec.members.values().flat_map(|member| member.topics.iter().copied()).collect();
        let mut free: BTreeMap<Uuid, BTreeSet<PartitionIndex>> = topics
            .iter()
            .map(|topic| (*topic, (0..spec.partition_count(topic)).map(PartitionIndex).collect()))
            .collect();
        let mut members = Vec::with_capacity(spec.members.len());
        for (id, subscriber) in &spec.members {
            let mut partitions = PartitionsByTopic::new();
            let mut load = 0;
            for (topic, owned) in subscriber.owned.into_iter().flatten() {
                let free = free.get_mut(topic).filter(|_| subscriber.topics.contains(topic));
                let Some(free) = free else { continue };
                let kept: BTreeSet<_> =
                    owned.iter().copied().filter(|index| free.remove(index)).collect();
                load += kept.len();
                if !kept.is_empty() {
                    partitions.insert(*topic, kept);
                }
            }
            members.push(MemberLoad { id, topics: subscriber.topics, partitions, load });
        }
        let free = free
            .into_iter()
            .flat_map(|(topic, partitions)| partitions.into_iter().map(move |index| (topic, index)))
            .collect();
        Self { members, free }
    }

    fn is_homogeneous(&self) -> bool {
        let first = self.members.first().map(|member| member.topics);
        self.members.iter().all(|member| {
            first.is_some_and(|first| std::ptr::eq(first, member.topics) || first == member.topics)
        })
    }

    /// Gives each member its quota; for groups in which all subscribe to the same topics.
    fn even_out(&mut self) {
        let count = self.members.len();
        if count == 0 {
            return;
        }
        let total = self.free.len() + self.members.iter().map(|member| member.load).sum::<usize>();
        let (quota, extra) = (total / count, total % count);
        // Surplus partitions go to members that already have more than the quota, then to the first
        // ones.
        let mut order: Vec<usize> = (0..count).collect();
        order.sort_by_key(|at| {
            let load = self.members.get(*at).map_or(0, |member| member.load);
            (std::cmp::Reverse(load.min(quota + 1)), *at)
        });
        let mut open = Vec::new();
        for (rank, at) in order.into_iter().enumerate() {
            let Some(member) = self.members.get_mut(at) else { continue };
            let quota = quota + usize::from(rank < extra);
            while member.load > quota {
                let Some(topic) = member.partitions.keys().next_back().copied() else { break };
                self.free.extend(member.pop(topic).map(|partition| (topic, partition)));
            }
            if member.load < quota {
                open.push((at, quota - member.load));
            }
        }
        self.free.sort();
        open.sort();
        let mut free = std::mem::take(&mut self.free).into_iter();
        for (at, room) in open {
            let Some(member) = self.members.get_mut(at) else { continue };
            free.by_ref().take(room).for_each(|(topic, partition)| member.add(topic, partition));
        }
    }

    /// Returns the subscribers of each topic, starting with the topics that have the fewest.
    fn subscribers(&self) -> Vec<(Uuid, Vec<usize>)> {
        let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
        for (at, member) in self.members.iter().enumerate() {
            for topic in member.topics {
                subscribers.entry(*topic).or_default().push(at);
            }
        }
        let mut topics: Vec<_> = subscribers.into_iter().collect();
        topics.sort_by_key(|(topic, members)| (members.len(), *topic));
        topics
    }

    fn load(&self, at: usize) -> usize {
        self.members.get(at).map_or(0, |member| member.load)
    }

    /// Gives each free partition to the subscriber with the fewest partitions. Topics with few
    /// subscribers come first, so that later topics can even out the differences.
    fn spread(&mut self) {
        let mut free: BTreeMap<Uuid, Vec<PartitionIndex>> = BTreeMap::new();
        for (topic, partition) in std::mem::take(&mut self.free) {
            free.entry(topic).or_default().push(partition);
        }
        for (topic, members) in self.subscribers() {
            let Some(partitions) = free.remove(&topic) else { continue };
            let mut by_load: BTreeSet<(usize, usize)> =
                members.iter().map(|at| (self.load(*at), *at)).collect();
            for partition in partitions {
                let Some((load, at)) = by_load.pop_first() else { break };
                if let Some(member) = self.members.get_mut(at) {
                    member.add(topic, partition);
                }
                by_load.insert((load + 1, at));
            }
        }
    }

    /// Moves partitions from members with more to members with fewer, as long as that reduces a
    /// difference.
    fn balance(&mut self) {
        let topics = self.subscribers();
        for _ in 0..MAX_ROUNDS {
            let mut moved = false;
            for (topic, members) in &topics {
                moved |= self.balance_topic(*topic, members);
            }
            if !moved {
                break;
            }
        }
    }

    fn balance_topic(&mut self, topic: Uuid, members: &[usize]) -> bool {
        let owns = |draft: &Self, at: usize| {
            draft.members.get(at).is_some_and(|member| member.partitions.contains_key(&topic))
        };
        let mut by_load: BTreeSet<(usize, usize)> =
            members.iter().map(|at| (self.load(*at), *at)).collect();
        let mut owners: BTreeSet<(usize, usize)> =
            by_load.iter().copied().filter(|(_, at)| owns(self, *at)).collect();
        let mut moved = false;
        while let (Some((most, from)), Some((least, to))) =
            (owners.last().copied(), by_load.first().copied())
        {
            if most < least + 2 {
                break;
            }
            let popped = self.members.get_mut(from).and_then(|member| member.pop(topic));
            let (Some(partition), Some(taker)) = (popped, self.members.get_mut(to)) else { break };
            taker.add(topic, partition);
            moved = true;
            for set in [&mut by_load, &mut owners] {
                set.remove(&(most, from));
                set.remove(&(least, to));
            }
            by_load.extend([(most - 1, from), (least + 1, to)]);
            owners.insert((least + 1, to));
            if owns(self, from) {
                owners.insert((most - 1, from));
            }
        }
        moved
    }
}
