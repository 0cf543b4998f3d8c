//! The topics and share groups of a queue, with their settings.

use std::time::Duration;

use milena_seeds::Rng;

use crate::history::queue::{DELIVERY_LIMIT, GroupKind, LOCK_MS, QueueRules};

type Configs = Vec<(&'static str, String)>;

#[derive(Clone, Debug)]
pub struct QueuePlan {
    /// The prefix of its topics, groups and transactional id.
    pub name: String,
    /// The partitions of each topic at the start.
    pub partitions: i32,
    /// Whether the topic gains partitions. Its groups then start with a seek, and keep Kafka's
    /// default of skipping what precedes their first fetch.
    pub grows: bool,
    /// Whether waiting jobs are trimmed.
    pub is_trimmed: bool,
    pub groups: Vec<GroupKind>,
    /// Jobs per second.
    pub rate: u64,
    pub has_delivery_times: bool,
    /// Whether one producer commits and aborts transactions.
    pub has_transactions: bool,
    /// The first retry backoff of the group with key order.
    pub backoff_ms: u64,
    /// The mean number of polls before a Rust worker closes or dies.
    pub polls_per_member: u64,
    pub fetch_wait: Duration,
    pub produce_timeout: Duration,
    pub rules: QueueRules,
}

impl QueuePlan {
    pub fn topic(&self) -> String {
        format!("{}-jobs", self.name)
    }

    pub fn target(&self) -> String {
        format!("{}-due-jobs", self.name)
    }

    pub fn dead_letter_topic(&self) -> String {
        format!("dlq.{}-jobs", self.name)
    }

    pub fn group(&self, kind: GroupKind) -> String {
        format!("{}-{}", self.name, kind.name())
    }

    pub fn kind_of(&self, group: &str) -> Option<GroupKind> {
        GroupKind::parse(group.strip_prefix(&self.name)?.strip_prefix('-')?)
    }

    /// Returns the topics, in the order in which they must be created.
    pub fn topics(&self) -> Vec<(String, Configs)> {
        let (mut topics, mut configs) = (Vec::new(), Vec::new());
        if self.groups.iter().any(|kind| kind.has_dead_letters()) {
            let enable = ("errors.deadletterqueue.group.enable", "true".into());
            topics.push((self.dead_letter_topic(), vec![enable]));
        }
        if self.rules.has_target {
            topics.push((self.target(), vec![("message.timestamp.type", "LogAppendTime".into())]));
            configs.push(("milena.schedule.max.ms", "20000".into()));
            configs.push(("milena.schedule.target", self.target()));
        } else if self.has_delivery_times {
            // The control needs a topic that ignores the times instead of rejecting them.
            configs.push(("milena.schedule.max.ms", "0".into()));
        }
        topics.push((self.topic(), configs));
        topics
    }

    pub fn group_configs(&self, kind: GroupKind) -> Configs {
        // Without dead letters, only a count tells a job that ran out of attempts from a loss.
        let (limit, backoff_ms) = match kind {
            GroupKind::Plain | GroupKind::Defaults => (DELIVERY_LIMIT, None),
            GroupKind::DeadLetters => (5, None),
            GroupKind::Retries => (10, Some((2000, 2000))),
            GroupKind::Ordered => (DELIVERY_LIMIT, Some((self.backoff_ms, 5 * self.backoff_ms))),
        };
        let mut configs = vec![("share.record.lock.duration.ms", LOCK_MS.to_string())];
        if !self.grows {
            configs.push(("share.auto.offset.reset", "earliest".into()));
        }
        if kind != GroupKind::Defaults {
            configs.push(("share.delivery.count.limit", limit.to_string()));
        }
        if self.has_transactions {
            configs.push(("share.isolation.level", "read_committed".into()));
        }
        if kind.has_dead_letters() {
            configs.push(("errors.deadletterqueue.topic.name", self.dead_letter_topic()));
            configs.push(("errors.deadletterqueue.copy.record.enable", "true".into()));
        }
        if kind == GroupKind::Ordered {
            configs.push(("milena.share.ordering", "key".into()));
        }
        if let Some((first, longest)) = backoff_ms {
            configs.push(("milena.share.retry.backoff.ms", first.to_string()));
            configs.push(("milena.share.retry.backoff.max.ms", longest.to_string()));
        }
        configs
    }
}

/// Draws settings with which a broker may restart while jobs wait.
pub fn draw_settings(random: &mut Rng) -> [String; 3] {
    let (locks, updates) = ([100, 300, 4000][random.index(3)], [0, 5, 500][random.index(3)]);
    [
        format!("group.share.delivery.count.limit={}", random.within(2, 10)),
        format!("group.share.partition.max.record.locks={locks}"),
        format!("share.coordinator.snapshot.update.records.per.snapshot={updates}"),
    ]
}
