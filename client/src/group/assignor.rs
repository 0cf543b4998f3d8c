//! How the leader of a classic group distributes partitions among the members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_protocol::ids::PartitionIndex;

use super::options::ClassicAssignor;
use crate::consumer::Key;

/// The metadata that a member sends when it joins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSubscription {
    /// The group instance id, if this is a static member.
    pub instance_id: Option<String>,
    /// The topics that it subscribes to.
    pub topics: BTreeSet<Arc<str>>,
    /// The partitions that it still owns.
    pub owned: BTreeSet<Key>,
    /// The generation in which it owned them; −1 if not reported.
    pub generation: i32,
}

/// The members by id.
pub type GroupSubscriptions = BTreeMap<String, MemberSubscription>;
/// The partitions assigned to each member, by member id.
pub type GroupAssignment = BTreeMap<String, BTreeSet<Key>>;

/// Distributes the partitions of topics. `counts` holds the number of partitions of each topic.
pub fn assign(
    assignor: ClassicAssignor,
    members: &GroupSubscriptions,
    counts: &BTreeMap<Arc<str>, usize>,
) -> GroupAssignment {
    match assignor {
        ClassicAssignor::Range => range(members, counts),
        ClassicAssignor::CooperativeSticky => {
            let current = current(members, counts);
            let mut shares = assign_sticky(members, counts, &current);
            withhold_owned(&mut shares, &current);
            shares
        }
    }
}

fn empty_assignment(members: &GroupSubscriptions) -> GroupAssignment {
    members.keys().map(|id| (id.clone(), BTreeSet::new())).collect()
}

/// Divides each topic into one range per subscriber; the first ranges are longer by one if needed.
fn range(members: &GroupSubscriptions, counts: &BTreeMap<Arc<str>, usize>) -> GroupAssignment {
    let mut shares = empty_assignment(members);
    for (topic, count) in counts {
        let mut readers: Vec<(&String, &MemberSubscription)> =
            members.iter().filter(|(_, member)| member.topics.contains(topic)).collect();
        // Static members come first, sorted by instance id: they keep their ranges when their
        // member id changes.
        readers.sort_by_key(|(id, member)| {
            (member.instance_id.is_none(), member.instance_id.clone(), (*id).clone())
        });
        let Some(least) = count.checked_div(readers.len()) else { continue };
        let longer = count % readers.len();
        let mut partitions = partitions(topic, *count);
        for (at, (id, _)) in readers.into_iter().enumerate() {
            let length = least + usize::from(at < longer);
            if let Some(share) = shares.get_mut(id) {
                share.extend(partitions.by_ref().take(length));
            }
        }
    }
    shares
}

fn partitions(topic: &Arc<str>, count: usize) -> impl Iterator<Item = Key> {
    let topic = Arc::clone(topic);
    (0..).take(count).map(move |index| (Arc::clone(&topic), PartitionIndex(index)))
}

/// Returns the current owner of each partition. If two members claim one, the later generation
/// wins.
fn current(
    members: &GroupSubscriptions,
    counts: &BTreeMap<Arc<str>, usize>,
) -> BTreeMap<Key, String> {
    let mut owners: BTreeMap<Key, (i32, String)> = BTreeMap::new();
    for (id, member) in members {
        for key in &member.owned {
            let count = counts.get(&key.0).copied().unwrap_or_default();
            let exists = usize::try_from(key.1.0).is_ok_and(|index| index < count);
            let is_newer = owners.get(key).is_none_or(|(other, _)| *other < member.generation);
            if exists && is_newer && member.topics.contains(&key.0) {
                owners.insert(key.clone(), (member.generation, id.clone()));
            }
        }
    }
    owners.into_iter().map(|(key, (_, id))| (key, id)).collect()
}

/// Every member keeps its partitions, free ones go to the member with the fewest, and then single
/// partitions move until no member has two more than another subscriber of the same topic.
fn assign_sticky(
    members: &GroupSubscriptions,
    counts: &BTreeMap<Arc<str>, usize>,
    current: &BTreeMap<Key, String>,
) -> GroupAssignment {
    let mut shares = empty_assignment(members);
    for key in counts.iter().flat_map(|(topic, count)| partitions(topic, *count)) {
        let wants = |id: &&String| members.get(*id).is_some_and(|one| one.topics.contains(&key.0));
        let least = shares.iter().filter(|(id, _)| wants(id)).min_by_key(|(_, share)| share.len());
        let id = current.get(&key).or(least.map(|(id, _)| id)).cloned();
        if let Some(share) = id.and_then(|id| shares.get_mut(&id)) {
            share.insert(key);
        }
    }
    while let Some((from, to, key)) = next_balancing_move(&shares, members, current) {
        if let Some(share) = shares.get_mut(&from) {
            share.remove(&key);
        }
        if let Some(share) = shares.get_mut(&to) {
            share.insert(key);
        }
    }
    shares
}

/// Returns the next move that makes the distribution more even. Prefers partitions without a
/// current owner.
fn next_balancing_move(
    shares: &GroupAssignment,
    members: &GroupSubscriptions,
    current: &BTreeMap<Key, String>,
) -> Option<(String, String, Key)> {
    let mut poor: Vec<(&String, usize)> = shares.iter().map(|(id, has)| (id, has.len())).collect();
    poor.sort_by_key(|(_, has)| *has);
    for (to, has) in poor {
        let topics = &members.get(to)?.topics;
        let rich = shares.iter().filter(|(_, share)| share.len() > has + 1);
        let wanted = rich.flat_map(|(id, share)| share.iter().map(move |key| (id, key)));
        let wanted = wanted.filter(|(_, key)| topics.contains(&key.0));
        let best = wanted.max_by_key(|(from, key)| {
            let count = shares.get(*from).map_or(0, BTreeSet::len);
            (count, current.get(*key) != Some(*from), std::cmp::Reverse(*key))
        });
        if let Some((from, key)) = best {
            return Some((from.clone(), to.clone(), key.clone()));
        }
    }
    None
}

/// Withholds partitions that another member still owns. They are assigned in the next generation,
/// after that member has given them up.
fn withhold_owned(shares: &mut GroupAssignment, current: &BTreeMap<Key, String>) {
    for (id, share) in shares {
        share.retain(|key| current.get(key).is_none_or(|owner| owner == id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(topics: &[&str], owned: &[(&str, i32)]) -> MemberSubscription {
        MemberSubscription {
            instance_id: None,
            topics: topics.iter().map(|topic| Arc::from(*topic)).collect(),
            owned: keys(owned),
            generation: 1,
        }
    }

    fn keys(keys: &[(&str, i32)]) -> BTreeSet<Key> {
        keys.iter().map(|(topic, index)| (Arc::from(*topic), PartitionIndex(*index))).collect()
    }

    fn members(members: &[(&str, MemberSubscription)]) -> GroupSubscriptions {
        members.iter().map(|(id, member)| ((*id).to_owned(), member.clone())).collect()
    }

    fn counts(counts: &[(&str, usize)]) -> BTreeMap<Arc<str>, usize> {
        counts.iter().map(|(topic, count)| (Arc::from(*topic), *count)).collect()
    }

    /// In a group with other clients, each partition must have exactly one consumer.
    #[test]
    fn ranges_are_those_of_kafka() {
        let mut named = member(&["a", "b"], &[]);
        named.instance_id = Some("z".to_owned());
        let members =
            members(&[("1", member(&["a"], &[])), ("2", member(&["a"], &[])), ("3", named)]);
        let shares = range(&members, &counts(&[("a", 4), ("b", 2), ("c", 1)]));
        assert_eq!(shares["3"], keys(&[("a", 0), ("a", 1), ("b", 0), ("b", 1)]));
        assert_eq!(shares["1"], keys(&[("a", 2)]));
        assert_eq!(shares["2"], keys(&[("a", 3)]));
    }

    /// No partition has two consumers while it moves, and a rebalance does not move every
    /// partition.
    #[test]
    fn what_moves_is_given_up_first() {
        let old = member(&["a"], &[("a", 0), ("a", 1), ("a", 2), ("a", 3)]);
        let first = members(&[("old", old), ("new", member(&["a"], &[]))]);
        let sticky = ClassicAssignor::CooperativeSticky;
        let shares = assign(sticky, &first, &counts(&[("a", 4)]));
        assert_eq!(shares["old"].len(), 2);
        assert!(shares["new"].is_empty(), "the other member still reads them");
        let kept: Vec<(&str, i32)> =
            shares["old"].iter().map(|(topic, index)| (&**topic, index.0)).collect();
        let second = members(&[("old", member(&["a"], &kept)), ("new", member(&["a"], &[]))]);
        let shares = assign(sticky, &second, &counts(&[("a", 4)]));
        assert_eq!((shares["old"].len(), shares["new"].len()), (2, 2));
        assert!(shares["old"].is_disjoint(&shares["new"]));
    }

    /// A member with an outdated claim must not keep partitions that another one now consumes.
    #[test]
    fn of_two_claims_the_later_counts() {
        let mut late = member(&["a"], &[("a", 0)]);
        late.generation = 2;
        let members = members(&[("a", member(&["a"], &[("a", 0)])), ("b", late)]);
        assert_eq!(current(&members, &counts(&[("a", 1)])).into_values().next().unwrap(), "b");
    }

    #[test]
    fn every_topic_is_spread_evenly_over_its_subscribers() {
        let members = members(&[
            ("1", member(&["a"], &[])),
            ("2", member(&["a", "b"], &[])),
            ("3", member(&["b"], &[("b", 0), ("b", 1), ("b", 2), ("gone", 0)])),
        ]);
        let topics = counts(&[("a", 6), ("b", 3)]);
        let shares = assign_sticky(&members, &topics, &current(&members, &topics));
        let sizes: Vec<usize> = shares.values().map(BTreeSet::len).collect();
        assert_eq!(sizes, [3, 3, 3]);
        assert!(shares["1"].iter().all(|key| *key.0 == *"a"));
        assert_eq!(shares["3"], keys(&[("b", 0), ("b", 1), ("b", 2)]));
    }
}
