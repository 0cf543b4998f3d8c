//! What the balancer keeps in the metadata from `milena.version` 3 on: the private resource
//! [`BALANCER`] and its siblings.
//!
//! | Resource | Key | Value |
//! | --- | --- | --- |
//! | `cluster` | `run` | A [`BalanceRun`] in JSON, while the cluster is being balanced |
//! | `cluster` | A broker id | A [`Drain`] in JSON |
//! | A topic id | `pinned` | `true` if an operator has assigned the topic's replicas |
//! | A topic id | A partition index | The partition's last [`StartedMove`] in JSON, for an hour |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_protocol::ids::{NodeId, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use serde::{Deserialize, Serialize};

use crate::configs::{ConfigResolver, broker_keys};
use crate::metadata::image::{MetadataImage, PartitionImage};
use crate::metadata::private::{BALANCER, UnreadableEntry, from_json};

const RUN: &str = "run";
const PINNED: &str = "pinned";
/// How long after the start of a move the partition rests.
const REST: Duration = Duration::from_secs(3600);

/// Why the cluster is being balanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BalanceRun {
    /// It became uneven while `milena.balance.mode` was `on`.
    Automatic,
    Requested,
}

/// An operator's request to empty a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Drain {
    /// Whether a partition may lose the replica if no other broker can take it.
    pub may_shrink: bool,
    /// The most that all moves together copy, in bytes per second.
    pub throttle: Option<i64>,
    /// Whether the node is removed from the cluster once it is empty.
    pub removes: bool,
    /// Whether the broker has been emptied. It still receives no replicas from the balancer.
    pub is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedMove {
    /// The broker ids, sorted.
    target: Vec<i32>,
    /// Milliseconds since 1970.
    started_at: i64,
}

impl StartedMove {
    pub fn new(target: &[NodeId], now: Timestamp) -> Self {
        Self { target: sorted_ids(target.iter().copied()), started_at: now.0 }
    }

    /// Whether the partition has or is getting these replicas: it was not cancelled or replaced.
    pub fn stands(&self, partition: &PartitionImage) -> bool {
        self.target == sorted_ids(partition.target_replicas())
    }

    pub fn is_in_progress(&self, partition: &PartitionImage) -> bool {
        partition.is_reassigning() && self.stands(partition)
    }

    pub fn is_recent(&self, now: Timestamp) -> bool {
        u128::from(now.0.abs_diff(self.started_at)) < REST.as_millis()
    }
}

fn sorted_ids(nodes: impl Iterator<Item = NodeId>) -> Vec<i32> {
    let mut ids: Vec<i32> = nodes.map(|node| node.0).collect();
    ids.sort();
    ids
}

/// What operators and the balancer have decided for the cluster as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceOrders {
    pub run: Option<BalanceRun>,
    pub drains: BTreeMap<NodeId, Drain>,
}

impl BalanceOrders {
    pub fn of(image: &MetadataImage) -> Self {
        let mut orders = Self::default();
        for (key, value) in BALANCER.entries(image) {
            match key.parse() {
                Ok(id) => {
                    // With an unreadable drain, a broker neither receives nor loses replicas.
                    let closed = Drain { is_complete: true, ..Drain::default() };
                    orders.drains.insert(NodeId(id), from_json(value).unwrap_or(closed));
                }
                // An unreadable order permits no moves.
                Err(_) if key == RUN => orders.run = from_json(value),
                Err(_) => {}
            }
        }
        orders
    }

    /// Whether a run or a drain is unfinished.
    pub fn has_work(&self) -> bool {
        self.run.is_some() || self.drains.values().any(|drain| !drain.is_complete)
    }
}

/// The entries of one topic.
#[derive(Debug, Default)]
pub struct TopicLedger {
    pub is_pinned: bool,
    pub moves: BTreeMap<PartitionIndex, StartedMove>,
}

impl TopicLedger {
    pub fn of(image: &MetadataImage, topic_id: Uuid) -> Self {
        let mut ledger = Self::default();
        for (key, value) in BALANCER.sibling(&topic_id.to_string()).entries(image) {
            ledger.is_pinned |= key == PINNED;
            let index = key.parse().ok().map(PartitionIndex);
            ledger.moves.extend(index.zip(serde_json::from_str(value).ok()));
        }
        ledger
    }
}

pub(crate) fn list_unreadable(image: &MetadataImage, found: &mut Vec<UnreadableEntry>) {
    for (key, value) in BALANCER.entries(image) {
        if key == RUN && from_json::<BalanceRun>(value).is_none() {
            found.push(UnreadableEntry::new("the balancer's run"));
        } else if key.parse::<i32>().is_ok() && from_json::<Drain>(value).is_none() {
            found.push(UnreadableEntry::new(&format!("the drain of broker {key}")));
        }
    }
    for (id, entries) in BALANCER.siblings(image) {
        let mut moves = entries.iter().filter(|(key, _)| key.parse::<i32>().is_ok());
        if moves.any(|(_, value)| from_json::<StartedMove>(value).is_none()) {
            found.push(UnreadableEntry::of_topic("a reassignment of the balancer", id));
        }
    }
}

/// Whether an operator has assigned the topic's replicas.
pub fn is_pinned(image: &MetadataImage, topic_id: Uuid) -> bool {
    BALANCER.sibling(&topic_id.to_string()).text(image, PINNED).is_some()
}

/// Whether the partition's reassignment in progress is the balancer's. One with an unreadable entry
/// counts as an operator's, which the balancer leaves alone.
pub fn is_own_move(image: &MetadataImage, topic_id: Uuid, index: PartitionIndex) -> bool {
    let partition = image.partition(topic_id, index).filter(|it| it.is_reassigning());
    partition.is_some_and(|partition| {
        let json = BALANCER.sibling(&topic_id.to_string()).text(image, &index.to_string());
        json.and_then(from_json::<StartedMove>).is_some_and(|started| started.stands(partition))
    })
}

/// The rate at which one broker may copy the balancer's new replicas, in bytes per second.
pub fn copy_rate(resolver: &ConfigResolver<'_>) -> i64 {
    let image = resolver.image;
    let drains = BalanceOrders::of(image).drains.into_values().filter(|it| !it.is_complete);
    let Some(throttle) = drains.filter_map(|drain| drain.throttle).min() else {
        return resolver.broker(broker_keys::MILENA_BALANCE_THROTTLE_BYTES_PER_SECOND);
    };
    // The receivers share it, so that it also holds for a broker that sends to all of them.
    let adding = image.reassignments().flat_map(|(_, _, partition)| &partition.adding_replicas);
    (throttle / adding.collect::<BTreeSet<_>>().len().max(1) as i64).max(1)
}

/// The record that starts or ends a run.
pub fn run_record(run: Option<BalanceRun>) -> MetadataRecord {
    BALANCER.json_record(RUN, run)
}

/// The record that changes or forgets a broker's drain.
pub fn drain_record(broker: NodeId, drain: Option<Drain>) -> MetadataRecord {
    BALANCER.json_record(&broker.to_string(), drain)
}

/// The record that pins or unpins a topic.
pub fn pin_record(topic_id: Uuid, is_pinned: bool) -> MetadataRecord {
    BALANCER.sibling(&topic_id.to_string()).json_record(PINNED, is_pinned.then_some(true))
}

/// The record that pins a topic because an operator assigns its replicas, if one is needed.
pub fn assignment_record(image: &MetadataImage, topic_id: Uuid) -> Option<MetadataRecord> {
    (!image.admits_kafka() && !is_pinned(image, topic_id)).then(|| pin_record(topic_id, true))
}

/// The record that marks a reassignment as the balancer's.
pub fn move_record(topic_id: Uuid, index: PartitionIndex, started: &StartedMove) -> MetadataRecord {
    BALANCER.sibling(&topic_id.to_string()).json_record(&index.to_string(), Some(started))
}

/// The records that forget deleted topics, and the finished moves for which `is_kept` is false.
pub fn pruning_records(
    image: &MetadataImage,
    is_kept: impl Fn(&StartedMove) -> bool,
) -> impl Iterator<Item = MetadataRecord> {
    let topics: BTreeMap<String, _> = image.topics().map(|it| (it.id().to_string(), it)).collect();
    let own = BALANCER.siblings(image);
    let entries = own.flat_map(|(name, entries)| entries.iter().map(move |entry| (name, entry)));
    let obsolete = entries.filter(move |(name, (key, value))| {
        let Some(topic) = topics.get(*name) else { return true };
        let partition = key.parse().ok().and_then(|index| topic.partition(PartitionIndex(index)));
        let started = serde_json::from_str::<StartedMove>(value).ok();
        partition
            .zip(started)
            .is_some_and(|(it, started)| !started.is_in_progress(it) && !is_kept(&started))
    });
    obsolete.map(|(name, (key, _))| BALANCER.sibling(name).text_record(key, None))
}
