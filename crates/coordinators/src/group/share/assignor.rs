//! The assignor `simple`: distributes partitions that several members may read.
//!
//! Topics with the same subscribers are assigned together. If they have fewer partitions than
//! members, each partition is shared by enough members that every member gets one. The members'
//! partition counts differ by at most one, and partitions do not move as long as this holds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;
use milena_protocol::partition::TopicIdPartition;

use crate::group::assignor::{GroupAssignment, PartitionsByTopic};

/// The start of the id of a broker that stands in for HTTP workers. They read every partition, and
/// may stop at any time, so the other members are assigned as if it did not exist.
pub const PROXY_MEMBER_PREFIX: &str = "milena-http-";

#[derive(Clone, Copy, Debug)]
pub struct ShareSubscription<'a> {
    pub topics: &'a BTreeSet<Uuid>,
    pub owned: Option<&'a PartitionsByTopic>,
}

#[derive(Clone, Debug, Default)]
pub struct ShareGroupSpec<'a> {
    pub members: BTreeMap<&'a Text, ShareSubscription<'a>>,
    pub partitions: PartitionsByTopic,
}

/// Computes the assignment. Each partition of a topic with subscribers goes to at least one of
/// them, and each member gets a partition of each set of topics that it shares with others.
pub fn assign(spec: &ShareGroupSpec<'_>) -> GroupAssignment {
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    let mut assigned = vec![PartitionsByTopic::new(); spec.members.len()];
    for (at, ((id, member), assigned)) in spec.members.iter().zip(&mut assigned).enumerate() {
        for (topic, all) in member.topics.iter().filter_map(|it| spec.partitions.get_key_value(it))
        {
            if id.starts_with(PROXY_MEMBER_PREFIX) {
                assigned.insert(*topic, all.clone());
            } else {
                subscribers.entry(*topic).or_default().push(at);
            }
        }
    }
    let mut alike: BTreeMap<Vec<usize>, Vec<Uuid>> = BTreeMap::new();
    for (topic, members) in subscribers {
        alike.entry(members).or_default().push(topic);
    }
    let mut loads = vec![0; spec.members.len()];
    for (members, topics) in alike {
        let share = TopicShare::of(spec, &members, &topics, &loads);
        for (reader, at) in share.distribute().into_iter().zip(members) {
            let Some(partitions) = assigned.get_mut(at) else { continue };
            for TopicIdPartition { topic_id, partition } in reader {
                partitions.entry(topic_id).or_default().insert(partition);
                loads.iter_mut().skip(at).take(1).for_each(|load| *load += 1);
            }
        }
    }
    spec.members.keys().map(|id| (*id).clone()).zip(assigned).collect()
}

/// A member that reads topics with others.
#[derive(Debug, Default)]
struct Reader {
    /// Its partitions, as indexes into the list.
    partitions: BTreeSet<usize>,
    quota: usize,
}

impl Reader {
    fn room(&self) -> usize {
        self.quota - self.partitions.len()
    }
}

/// Topics with the same subscribers.
#[derive(Debug)]
struct TopicShare {
    partitions: Vec<TopicIdPartition>,
    /// How many members read each partition.
    sharing: usize,
    /// How many members have each partition so far.
    counts: Vec<usize>,
    readers: Vec<Reader>,
}

impl TopicShare {
    /// Starts from the previous assignment, dropping whatever exceeds a member's quota or a
    /// partition's number of readers.
    fn of(spec: &ShareGroupSpec<'_>, members: &[usize], topics: &[Uuid], loads: &[usize]) -> Self {
        let of_topic = |topic: &Uuid| {
            let topic = *topic;
            let indexes = spec.partitions.get(&topic).into_iter().flatten();
            indexes.map(move |index| TopicIdPartition::new(topic, *index))
        };
        let partitions: Vec<TopicIdPartition> = topics.iter().flat_map(of_topic).collect();
        let places: BTreeMap<TopicIdPartition, usize> =
            partitions.iter().enumerate().map(|(place, partition)| (*partition, place)).collect();
        let all: Vec<&ShareSubscription<'_>> = spec.members.values().collect();
        let owned = |at: &usize| -> Vec<usize> {
            let owned = all.get(*at).and_then(|member| member.owned).into_iter().flatten();
            let owned = owned.flat_map(|(topic, indexes)| {
                indexes.iter().map(|it| TopicIdPartition::new(*topic, *it))
            });
            owned.filter_map(|partition| places.get(&partition).copied()).collect()
        };
        let owned: Vec<Vec<usize>> = members.iter().map(owned).collect();
        let sharing = members.len().div_ceil(partitions.len().max(1));
        let total = sharing * partitions.len();
        let (quota, extra) = (total / members.len().max(1), total % members.len().max(1));
        // The extra partitions go first to members with few partitions of other topics, then to
        // those that already have one.
        let mut order: Vec<usize> = (0..members.len()).collect();
        order.sort_by_key(|reader| {
            let load = members.get(*reader).and_then(|at| loads.get(*at)).copied();
            let has = owned.get(*reader).map_or(0, Vec::len);
            (load, Reverse(has.min(quota + 1)), *reader)
        });
        let mut readers: Vec<Reader> = members.iter().map(|_| Reader::default()).collect();
        let mut counts = vec![0; partitions.len()];
        for (rank, at) in order.into_iter().enumerate() {
            let (Some(reader), Some(owned)) = (readers.get_mut(at), owned.get(at)) else {
                continue;
            };
            reader.quota = quota + usize::from(rank < extra);
            for place in owned {
                let Some(count) = counts.get_mut(*place).filter(|count| **count < sharing) else {
                    continue;
                };
                if reader.room() > 0 && reader.partitions.insert(*place) {
                    *count += 1;
                }
            }
        }
        Self { partitions, sharing, counts, readers }
    }

    /// Gives each partition its target number of readers.
    fn distribute(mut self) -> Vec<Vec<TopicIdPartition>> {
        let with_room = self.readers.iter().enumerate().filter(|(_, reader)| reader.room() > 0);
        let mut open: BTreeSet<(Reverse<usize>, usize)> =
            with_room.map(|(at, reader)| (Reverse(reader.room()), at)).collect();
        // Partitions without any reader come first: later ones may need an exchange.
        for sharing in 1..=self.sharing {
            for place in 0..self.partitions.len() {
                if self.counts.get(place).is_none_or(|count| *count >= sharing) {
                    continue;
                }
                let lacks = |at: usize| {
                    self.readers.get(at).is_some_and(|reader| !reader.partitions.contains(&place))
                };
                let found = open.iter().find(|(_, at)| lacks(*at)).copied();
                let (entry, taker) = match found {
                    Some((room, at)) => ((room, at), at),
                    None => {
                        let Some((room, at)) = open.first().copied() else { break };
                        let Some(other) = self.exchange(at, place) else { break };
                        ((room, at), other)
                    }
                };
                if let Some(reader) = self.readers.get_mut(taker) {
                    reader.partitions.insert(place);
                }
                self.counts.iter_mut().skip(place).take(1).for_each(|count| *count += 1);
                open.remove(&entry);
                let room = entry.0.0 - 1;
                if room > 0 {
                    open.insert((Reverse(room), entry.1));
                }
            }
        }
        let partition = |place: usize| self.partitions.get(place).copied();
        let named = |reader: &Reader| -> Vec<TopicIdPartition> {
            reader.partitions.iter().filter_map(|place| partition(*place)).collect()
        };
        self.readers.iter().map(named).collect()
    }

    /// Handles the case where all members with spare capacity already read the partition. One of
    /// them takes a different partition from a member that does not read this one, and that member
    /// is returned.
    ///
    /// That member has at least as many partitions as the one with spare capacity and lacks this
    /// one, so it must have one that the other lacks.
    fn exchange(&mut self, with_room: usize, place: usize) -> Option<usize> {
        let has = &self.readers.get(with_room)?.partitions;
        let lacks = |reader: &Reader| !reader.partitions.contains(&place);
        let (other, given) = self.readers.iter().enumerate().find_map(|(at, reader)| {
            let given = reader.partitions.difference(has).next().filter(|_| lacks(reader))?;
            Some((at, *given))
        })?;
        self.readers.get_mut(other)?.partitions.remove(&given);
        self.readers.get_mut(with_room)?.partitions.insert(given);
        Some(other)
    }
}
