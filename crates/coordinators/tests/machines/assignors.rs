//! Properties of the assignors for groups of all kinds.

use std::collections::{BTreeMap, BTreeSet};

use milena_coordinators::group::assignor::{
    AssignorKind, GroupAssignment, GroupSpec, MemberSubscription, PartitionsByTopic,
};
use milena_coordinators::group::share::{self, ShareGroupSpec, ShareSubscription};
use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use proptest::prelude::*;

fn topic(number: usize) -> Uuid {
    Uuid::from_u128(1000 + number as u128)
}

/// A group whose members and topics can change between assignments.
#[derive(Clone, Debug, Default)]
struct AssignedGroup {
    topics: BTreeMap<Uuid, i32>,
    members: BTreeMap<Text, BTreeSet<Uuid>>,
    instances: BTreeMap<Text, Text>,
    assignment: GroupAssignment,
}

impl AssignedGroup {
    fn new(counts: &[i32]) -> Self {
        let topics = counts.iter().enumerate().map(|(number, count)| (topic(number), *count));
        Self { topics: topics.collect(), ..Self::default() }
    }

    fn add(&mut self, id: &str, topics: impl IntoIterator<Item = usize>) {
        let topics = topics.into_iter().map(topic).filter(|it| self.topics.contains_key(it));
        self.members.insert(id.into(), topics.collect());
    }

    fn add_all(&mut self, count: usize) {
        let topics = self.topics.len();
        (0..count).for_each(|at| self.add(&format!("m{at:04}"), 0..topics));
    }

    /// Computes an assignment and returns the number of partitions that changed their owner.
    fn assign(&mut self, kind: AssignorKind) -> usize {
        let mut spec = GroupSpec { partition_counts: self.topics.clone(), ..GroupSpec::default() };
        for (id, topics) in &self.members {
            let owned = self.assignment.get(id);
            let instance_id = self.instances.get(id);
            spec.members.insert(id, MemberSubscription { instance_id, topics, owned });
        }
        let before = self.owners();
        self.assignment = spec.assign(kind);
        self.check();
        let after = self.owners();
        before.iter().filter(|(it, owner)| after.get(*it) != Some(*owner)).count()
    }

    fn owners(&self) -> BTreeMap<(Uuid, PartitionIndex), Text> {
        let each = |(id, partitions): (&Text, &PartitionsByTopic)| {
            let id = id.clone();
            let all = partitions.iter().flat_map(|(topic, indexes)| {
                indexes.iter().map(|index| (*topic, *index)).collect::<Vec<_>>()
            });
            all.map(|it| (it, id.clone())).collect::<Vec<_>>()
        };
        self.assignment.iter().flat_map(each).collect()
    }

    fn loads(&self) -> BTreeMap<&Text, usize> {
        let load = |partitions: &PartitionsByTopic| partitions.values().map(BTreeSet::len).sum();
        self.assignment.iter().map(|(id, partitions)| (id, load(partitions))).collect()
    }

    /// Checks that each partition of a subscribed topic has exactly one owner, which subscribes to
    /// it.
    fn check(&self) {
        assert!(self.assignment.keys().eq(self.members.keys()), "every member has an assignment");
        let mut count = 0;
        for (id, partitions) in &self.assignment {
            for (topic, indexes) in partitions {
                assert!(self.members[id].contains(topic), "{id} does not subscribe to {topic}");
                assert!(!indexes.is_empty());
                assert!(indexes.iter().all(|it| (0..self.topics[topic]).contains(&it.0)));
                count += indexes.len();
            }
        }
        let subscribed: BTreeSet<&Uuid> = self.members.values().flatten().collect();
        let wanted: i32 = subscribed.iter().map(|topic| self.topics[*topic]).sum();
        assert_eq!(self.owners().len(), count, "a partition has two owners");
        assert_eq!(count, wanted as usize, "a partition has no owner");
    }

    /// Checks that no member has at least two partitions more than another one that could take one
    /// of them.
    fn check_balance(&self) {
        let loads = self.loads();
        for (id, partitions) in &self.assignment {
            for (other, topics) in &self.members {
                if loads[id] >= loads[other] + 2 {
                    assert!(
                        partitions.keys().all(|topic| !topics.contains(topic)),
                        "{other} ({}) could take from {id} ({})",
                        loads[other],
                        loads[id]
                    );
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn uniform_is_even_and_moves_as_little_as_can_be(
        counts in prop::collection::vec(1..12i32, 1..6),
        before in 1..12usize,
        after in 1..12usize,
        growth in 0..4i32,
    ) {
        let mut group = AssignedGroup::new(&counts);
        group.add_all(before);
        group.assign(AssignorKind::Uniform);
        let owned: Vec<(Text, usize)> =
            group.loads().into_iter().map(|(id, load)| (id.clone(), load)).collect();
        group.members.clear();
        group.topics.values_mut().take(1).for_each(|count| *count += growth);
        group.add_all(after);
        let total: i32 = group.topics.values().sum();
        let moved = group.assign(AssignorKind::Uniform);
        let loads = group.loads();
        let (least, most) = (*loads.values().min().unwrap(), *loads.values().max().unwrap());
        prop_assert!(most - least <= 1);
        prop_assert_eq!(least, total as usize / after);
        // Only partitions of members that left, and those above the quota of the others, have to
        // move.
        let mut extra = total as usize % after;
        let mut must_move = 0;
        let mut stay: Vec<usize> = Vec::new();
        for (id, load) in owned {
            if group.members.contains_key(&id) { stay.push(load) } else { must_move += load }
        }
        stay.sort_unstable_by(|one, other| other.cmp(one));
        for load in stay {
            let quota = least + usize::from(extra > 0 && load > least);
            extra -= quota - least;
            must_move += load.saturating_sub(quota);
        }
        prop_assert_eq!(moved, must_move);
        prop_assert_eq!(group.assign(AssignorKind::Uniform), 0, "nothing changes, nothing moves");
    }

    /// No member is left idle, and every partition has an owner.
    #[test]
    fn uniform_is_fair_where_subscriptions_differ(
        counts in prop::collection::vec(1..12i32, 1..6),
        subscriptions in prop::collection::vec(prop::collection::btree_set(0..6usize, 0..4), 1..9),
        others in prop::collection::vec(prop::collection::btree_set(0..6usize, 0..4), 1..9),
    ) {
        let mut group = AssignedGroup::new(&counts);
        for subscriptions in [subscriptions, others] {
            group.members.clear();
            for (at, topics) in subscriptions.into_iter().enumerate() {
                group.add(&format!("m{at}"), topics);
            }
            group.assign(AssignorKind::Uniform);
            group.check_balance();
            prop_assert_eq!(group.assign(AssignorKind::Uniform), 0, "nothing changed, but moved");
        }
    }

    /// Members must be able to join co-partitioned topics, and each gets a contiguous range of a
    /// topic.
    #[test]
    fn range_splits_similar_topics_alike(
        counts in prop::collection::vec(1..12i32, 1..6),
        members in 1..9usize,
        named in prop::collection::btree_set(0..9usize, 0..5),
    ) {
        let mut group = AssignedGroup::new(&counts);
        group.add_all(members);
        for at in named.iter().filter(|at| **at < members) {
            group.instances.insert(format!("m{at:04}").into(), format!("i{}", 9 - at).into());
        }
        group.assign(AssignorKind::Range);
        for partitions in group.assignment.values() {
            for (topic, indexes) in partitions {
                let (first, last) = (indexes.first().unwrap().0, indexes.last().unwrap().0);
                prop_assert_eq!((last - first + 1) as usize, indexes.len());
                let alike = group.topics.iter().filter(|(_, it)| **it == group.topics[topic]);
                for (other, _) in alike {
                    prop_assert_eq!(partitions.get(other), Some(indexes));
                }
            }
        }
        let mut order: Vec<(bool, Option<&Text>, &Text)> = group
            .members
            .keys()
            .map(|id| (!group.instances.contains_key(id), group.instances.get(id), id))
            .collect();
        order.sort();
        let firsts: Vec<i32> = order
            .iter()
            .filter_map(|(_, _, id)| group.assignment[*id].get(&topic(0)))
            .map(|indexes| indexes.first().unwrap().0)
            .collect();
        prop_assert!(firsts.is_sorted(), "static members come first, by instance id");
    }
}

/// A static member gets a new member id on restart, which must not change every member's
/// partitions.
#[test]
fn range_orders_static_members_by_instance_id() {
    let mut group = AssignedGroup::new(&[4]);
    group.add("z", [0]);
    group.add("a", [0]);
    group.instances.insert("z".into(), "1".into());
    group.instances.insert("a".into(), "2".into());
    group.assign(AssignorKind::Range);
    let first: BTreeSet<PartitionIndex> = [PartitionIndex(0), PartitionIndex(1)].into();
    assert_eq!(group.assignment["z"][&topic(0)], first);
}

#[test]
fn members_get_empty_assignments_without_partitions() {
    for kind in [AssignorKind::Uniform, AssignorKind::Range] {
        let mut group = AssignedGroup::new(&[]);
        group.assign(kind);
        group.add("a", []);
        group.assign(kind);
        assert!(group.assignment["a"].is_empty());
    }
}

/// A quadratic assignor would take minutes here and block the coordinator.
#[test]
fn a_thousand_members_share_ten_thousand_partitions() {
    let counts = [100; 100];
    for kind in [AssignorKind::Uniform, AssignorKind::Range] {
        let mut group = AssignedGroup::new(&counts);
        group.add_all(1000);
        group.assign(kind);
        group.add("one-more", 0..100);
        let moved = group.assign(kind);
        assert!(kind == AssignorKind::Range || moved == 9, "{moved}");
        let mut group = AssignedGroup::new(&counts);
        (0..1000)
            .for_each(|at| group.add(&format!("m{at}"), (0..100).filter(|it| (it ^ at) & 3 != 0)));
        group.assign(kind);
        let loads = group.loads();
        let (least, most) = (loads.values().min().unwrap(), loads.values().max().unwrap());
        assert!(kind == AssignorKind::Range || most - least <= 1, "{least} to {most}");
    }
}

/// A share group whose members and partitions can change between assignments.
#[derive(Debug, Default)]
struct SharingGroup {
    topics: BTreeMap<Uuid, i32>,
    members: BTreeMap<Text, BTreeSet<Uuid>>,
    assignment: GroupAssignment,
}

impl SharingGroup {
    /// Computes an assignment, and checks that every member reads what it should.
    fn assign(&mut self) {
        let partitions = self.topics.iter().map(|(topic, count)| {
            (*topic, (0..*count).map(PartitionIndex).collect::<BTreeSet<PartitionIndex>>())
        });
        let members = self
            .members
            .iter()
            .map(|(id, topics)| (id, ShareSubscription { topics, owned: self.assignment.get(id) }));
        let spec = ShareGroupSpec { members: members.collect(), partitions: partitions.collect() };
        self.assignment = share::assign(&spec);
        assert!(self.assignment.keys().eq(self.members.keys()), "every member has an assignment");
        let mut read: BTreeMap<Uuid, BTreeSet<PartitionIndex>> = BTreeMap::new();
        for (id, partitions) in &self.assignment {
            let wanted = &self.members[id];
            assert!(partitions.keys().all(|topic| wanted.contains(topic)), "{id} reads too much");
            assert!(wanted.is_empty() || !partitions.is_empty(), "{id} reads nothing");
            partitions.iter().for_each(|(topic, it)| read.entry(*topic).or_default().extend(it));
        }
        for topic in self.members.values().flatten() {
            assert_eq!(read[topic].len() as i32, self.topics[topic], "a partition has no reader");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Every partition has a reader, and the load is balanced.
    #[test]
    fn share_groups_are_even(
        counts in prop::collection::vec(1..9i32, 1..4),
        sizes in prop::collection::vec(1..20usize, 1..4),
    ) {
        let topics = counts.iter().enumerate().map(|(at, count)| (topic(at), *count)).collect();
        let mut group = SharingGroup { topics, ..Default::default() };
        let total: i32 = counts.iter().sum();
        for size in sizes {
            let topics: BTreeSet<Uuid> = group.topics.keys().copied().collect();
            let member = |at| (Text::from(format!("m{at}")), topics.clone());
            group.members = (0..size).map(member).collect();
            group.assign();
            let shares = group.assignment.values().map(|it| it.values().map(BTreeSet::len).sum());
            let shares: Vec<usize> = shares.collect();
            let (least, most) = (*shares.iter().min().unwrap(), *shares.iter().max().unwrap());
            prop_assert!(most - least <= 1, "{shares:?}");
            let readers = size.div_ceil(total as usize);
            prop_assert_eq!(shares.iter().sum::<usize>(), readers * total as usize);
            let before = group.assignment.clone();
            group.assign();
            prop_assert_eq!(&group.assignment, &before, "nothing changes, nothing moves");
        }
    }

    /// Every partition has a reader, and every member has something to read.
    #[test]
    fn share_groups_are_complete_where_subscriptions_differ(
        counts in prop::collection::vec(1..9i32, 5..6),
        subscriptions in prop::collection::vec(prop::collection::btree_set(0..5usize, 0..4), 1..12),
        others in prop::collection::vec(prop::collection::btree_set(0..5usize, 0..4), 1..12),
    ) {
        let topics = counts.iter().enumerate().map(|(at, count)| (topic(at), *count)).collect();
        let mut group = SharingGroup { topics, ..Default::default() };
        for subscriptions in [subscriptions, others] {
            let all = subscriptions.into_iter().enumerate();
            let member = |(at, topics): (usize, BTreeSet<usize>)| {
                (Text::from(format!("m{at}")), topics.into_iter().map(topic).collect())
            };
            group.members = all.map(member).collect();
            group.assign();
        }
    }
}
