//! A limit for the traffic of reassignments (KIP-73). Each topic lists the throttled replicas, each
//! broker has a rate in bytes per second.
//!
//! Existing limits are read first. New entries are added to a topic's lists, and the previous
//! values are restored at the end.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::ClientError;
use milena_client::admin::{Admin, ConfigChange, ConfigEntry, ConfigSource, Resource};
use milena_cluster::placement::{ClusterSnapshot, PlannedMove};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::format::counts::counted;
use milena_reports::format::node_ids::join_ids;

/// The topic settings that list throttled replicas: on the sending and on the receiving side.
pub const REPLICA_LIST_KEYS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// The broker settings for the rates: for sending and for receiving.
pub const RATE_KEYS: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// Throttled replicas of a topic, as partition and broker.
type ThrottledReplicas = BTreeSet<(PartitionIndex, NodeId)>;
/// The previous values of two settings, if they were set.
pub(super) type PreviousSettings = [Option<String>; 2];

#[derive(Debug, Default, PartialEq, Eq)]
struct ThrottledSides {
    /// Replicas that send.
    leaders: ThrottledReplicas,
    /// Replicas that receive.
    followers: ThrottledReplicas,
}

/// A topic with throttled replicas.
#[derive(Debug)]
struct OnTopic {
    sides: ThrottledSides,
    before: PreviousSettings,
}

/// A limit, and where it has been set.
#[derive(Debug)]
pub struct ReplicationThrottle {
    bytes_per_second: i64,
    topics: BTreeMap<String, OnTopic>,
    brokers: BTreeMap<NodeId, PreviousSettings>,
}

impl ReplicationThrottle {
    /// Creates a per-broker limit in bytes per second, without applying it yet.
    pub fn new(bytes_per_second: i64) -> Self {
        Self { bytes_per_second, topics: BTreeMap::new(), brokers: BTreeMap::new() }
    }

    /// Extends the limit to these reassignments. Must be called before they start.
    pub async fn apply(
        &mut self,
        admin: &Admin,
        steps: &[PlannedMove],
        snapshot: &ClusterSnapshot,
    ) -> Result<(), ClientError> {
        let changed = steps.iter().map(|step| step.id.topic.as_str());
        let changed: BTreeSet<&str> = changed.collect();
        for name in &changed {
            self.record_topic(admin, name).await?;
        }
        for step in steps {
            if let Some(on_topic) = self.topics.get_mut(step.id.topic.as_str()) {
                record_move(&mut on_topic.sides, step);
            }
        }
        for name in changed {
            let Some(on_topic) = self.topics.get(name) else { continue };
            let topic = Resource::Topic(name.to_owned());
            admin.alter_configs(&topic, &on_topic.lists(), false).await?;
        }
        // A fenced broker sends and receives nothing, and cannot report its previous settings.
        for id in snapshot.live_brokers() {
            self.limit_broker(admin, id).await?;
        }
        Ok(())
    }

    /// Records the previous lists of a topic.
    async fn record_topic(&mut self, admin: &Admin, name: &str) -> Result<(), ClientError> {
        if !self.topics.contains_key(name) {
            let topic = Resource::Topic(name.to_owned());
            let entries = admin.describe_configs(&topic, false).await?;
            let before = set_by(&entries, REPLICA_LIST_KEYS, ConfigSource::Topic);
            self.topics
                .insert(name.to_owned(), OnTopic { sides: ThrottledSides::default(), before });
        }
        Ok(())
    }

    /// Records the previous rates of a broker, and sets the new ones.
    async fn limit_broker(&mut self, admin: &Admin, id: NodeId) -> Result<(), ClientError> {
        if self.brokers.contains_key(&id) {
            return Ok(());
        }
        let broker = Resource::Broker(id);
        let entries = admin.describe_configs(&broker, false).await?;
        self.brokers.insert(id, set_by(&entries, RATE_KEYS, ConfigSource::Broker));
        set_rates(admin, id, self.bytes_per_second).await
    }

    /// Changes the rate where the limit has been set.
    pub async fn change_rate(
        &mut self,
        admin: &Admin,
        bytes_per_second: i64,
    ) -> Result<(), ClientError> {
        self.bytes_per_second = bytes_per_second;
        for id in self.brokers.keys() {
            set_rates(admin, *id, bytes_per_second).await?;
        }
        Ok(())
    }

    /// Restores all previous settings, and continues after a failure. Brokers come first, because
    /// the lists have no effect without a rate.
    pub async fn restore(&self, admin: &Admin) -> Result<(), ClientError> {
        let brokers = self.brokers.iter();
        let brokers = brokers
            .map(|(id, before)| (Resource::Broker(*id), restoring_changes(RATE_KEYS, before)));
        let topics = self.topics.iter();
        let topics = topics.map(|(name, on_topic)| {
            (Resource::Topic(name.clone()), restoring_changes(REPLICA_LIST_KEYS, &on_topic.before))
        });
        let mut failed = None;
        for (resource, changes) in brokers.chain(topics) {
            match admin.alter_configs(&resource, &changes, false).await {
                // The topic was deleted in the meantime, and its lists with it.
                Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
                Err(error) => failed = failed.or(Some(error)),
                Ok(()) => {}
            }
        }
        failed.map_or(Ok(()), Err)
    }

    /// Returns the message for the operator if the limit could not be removed.
    pub fn left_behind(&self) -> String {
        let topics: Vec<&str> = self.topics.keys().map(String::as_str).collect();
        let bytes = counted(usize::try_from(self.bytes_per_second).unwrap_or(0), "byte");
        let mut said = format!(
            "the throttle of {bytes} per second stays on brokers {} and topics {}; when all \
             reassignments are complete, remove it with `milena cluster config unset {} --broker \
             ID` and `milena topic alter TOPIC --unset {} --unset {}`",
            join_ids(self.brokers.keys()),
            topics.join(", "),
            RATE_KEYS.join(" "),
            REPLICA_LIST_KEYS[0],
            REPLICA_LIST_KEYS[1],
        );
        for before in self.set_before() {
            said.push_str("\n        the previous setting was ");
            said.push_str(&before);
        }
        said
    }

    /// The previous settings that the limit replaced, one text each.
    fn set_before(&self) -> impl Iterator<Item = String> {
        let told = |of: String, names: [&'static str; 2], before: &PreviousSettings| {
            let set = names.into_iter().zip(before.clone());
            set.filter_map(|(name, value)| Some((name, value?)))
                .map(move |(name, value)| format!("{name}={value} on {of}"))
                .collect::<Vec<_>>()
        };
        let brokers = self.brokers.iter();
        let brokers = brokers.flat_map(move |(id, it)| told(format!("broker {id}"), RATE_KEYS, it));
        let topics = self.topics.iter();
        let topics = topics.flat_map(move |(name, it)| {
            told(format!("topic {name}"), REPLICA_LIST_KEYS, &it.before)
        });
        brokers.chain(topics)
    }

    /// Returns the message for the operator if brokers had their previous limits restored.
    pub fn brought_back(&self) -> Option<String> {
        let limited = self.brokers.iter().filter(|(_, before)| before.iter().any(Option::is_some));
        let limited = join_ids(limited.map(|(id, _)| id));
        (!limited.is_empty())
            .then(|| format!("restored the previous throttles on brokers {limited}"))
    }
}

/// Limits what a broker sends and receives for throttled replicas, in bytes per second.
pub async fn set_rates(
    admin: &Admin,
    id: NodeId,
    bytes_per_second: i64,
) -> Result<(), ClientError> {
    let rate = bytes_per_second.to_string();
    let rates = RATE_KEYS.map(|name| ConfigChange::Set(name.to_owned(), rate.clone()));
    admin.alter_configs(&Resource::Broker(id), &rates, false).await
}

/// Removes the limits that a reassignment left behind on a broker or in a topic's lists.
pub async fn remove_limits(admin: &Admin, resource: &Resource) -> Result<(), ClientError> {
    let keys = if matches!(resource, Resource::Topic(_)) { REPLICA_LIST_KEYS } else { RATE_KEYS };
    let changes = keys.map(|name| ConfigChange::Delete(name.to_owned()));
    admin.alter_configs(resource, &changes, false).await
}

impl OnTopic {
    /// The changes that set the lists of throttled replicas.
    fn lists(&self) -> [ConfigChange; 2] {
        let [leaders, followers] = &self.before;
        let [of_leaders, of_followers] = REPLICA_LIST_KEYS.map(str::to_owned);
        [
            ConfigChange::Set(of_leaders, merge_replicas(leaders.as_deref(), &self.sides.leaders)),
            ConfigChange::Set(
                of_followers,
                merge_replicas(followers.as_deref(), &self.sides.followers),
            ),
        ]
    }
}

/// The values of two settings, if they come from `source`.
fn set_by(entries: &[ConfigEntry], names: [&str; 2], source: ConfigSource) -> PreviousSettings {
    names.map(|name| {
        let entry = entries.iter().find(|entry| entry.name == name && entry.source == source);
        entry.and_then(|entry| entry.value.clone())
    })
}

/// The changes that restore previous values.
pub(super) fn restoring_changes(names: [&str; 2], before: &PreviousSettings) -> [ConfigChange; 2] {
    let [first, second] = before;
    let change = |name: &str, before: &Option<String>| match before {
        Some(value) => ConfigChange::Set(name.to_owned(), value.clone()),
        None => ConfigChange::Delete(name.to_owned()),
    };
    [change(names[0], first), change(names[1], second)]
}

/// Adds the sending and receiving replicas of a reassignment.
fn record_move(sides: &mut ThrottledSides, step: &PlannedMove) {
    let replica = |id: &NodeId| (step.id.partition, *id);
    sides.leaders.extend(step.before.iter().map(replica));
    let is_new = |id: &&NodeId| !step.before.contains(id);
    sides.followers.extend(step.after.iter().filter(is_new).map(replica));
}

/// Adds replicas to the end of a list.
fn merge_replicas(before: Option<&str>, more: &ThrottledReplicas) -> String {
    let before = before.unwrap_or_default().trim();
    if before == "*" {
        return before.to_owned();
    }
    let there: Vec<&str> = before.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    let known: BTreeSet<&str> = there.iter().copied().collect();
    let more = more.iter().map(|(index, id)| format!("{index}:{id}"));
    let more = more.filter(|pair| !known.contains(pair.as_str()));
    there.iter().map(|pair| (*pair).to_owned()).chain(more).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use milena_protocol::partition::TopicPartition;

    use super::*;

    #[test]
    fn senders_and_receivers_are_throttled() {
        let mut sides = ThrottledSides::default();
        for (index, replicas) in [(0, [3, 2]), (2, [1, 4])] {
            let id = TopicPartition::new("t", PartitionIndex(index));
            let (before, after) = ([1, 2].map(NodeId).to_vec(), replicas.map(NodeId).to_vec());
            record_move(&mut sides, &PlannedMove { id, before, after });
        }
        assert_eq!(merge_replicas(None, &sides.leaders), "0:1,0:2,2:1,2:2");
        assert_eq!(merge_replicas(None, &sides.followers), "0:3,2:4");
    }

    /// Replicas that an operator has throttled stay throttled during a reassignment.
    #[test]
    fn a_list_keeps_what_was_in_it() {
        let more = ThrottledReplicas::from([
            (PartitionIndex(0), NodeId(1)),
            (PartitionIndex(2), NodeId(1)),
        ]);
        assert_eq!(merge_replicas(Some("7:3, 0:1"), &more), "7:3,0:1,2:1");
        assert_eq!(merge_replicas(Some("*"), &more), "*");
        assert_eq!(merge_replicas(Some(""), &more), "0:1,2:1");
    }
}
