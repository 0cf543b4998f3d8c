//! The replication state of partitions and topics.

use maud::Html;
use milena_cluster::configs::ConfigResolver;
use milena_cluster::metadata::image::{PartitionImage, TopicImage};
use milena_reports::health::PartitionHealth;

use crate::console::ui::format::number;
use crate::console::ui::{Tone, badge};

/// The state of a partition, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Replication {
    #[default]
    InSync,
    Reassigning,
    UnderReplicated,
    /// Writes with `acks=all` are rejected.
    BelowMinIsr,
    Offline,
}

impl Replication {
    pub fn of(partition: &PartitionImage, min_in_sync: usize) -> Self {
        let health = PartitionHealth::of(partition, min_in_sync);
        if !health.has_leader {
            Self::Offline
        } else if health.is_under_min_isr() {
            Self::BelowMinIsr
        } else if health.is_under_replicated() {
            Self::UnderReplicated
        } else if partition.is_reassigning() {
            Self::Reassigning
        } else {
            Self::InSync
        }
    }

    /// Returns whether the partition lacks replicas or a leader.
    pub fn is_degraded(self) -> bool {
        self >= Self::UnderReplicated
    }

    fn label(self) -> (Tone, &'static str) {
        match self {
            Self::InSync => (Tone::Good, "In sync"),
            Self::Reassigning => (Tone::Info, "Reassigning"),
            Self::UnderReplicated => (Tone::Warning, "Under-replicated"),
            Self::BelowMinIsr => (Tone::Danger, "Below min ISR"),
            Self::Offline => (Tone::Danger, "Offline"),
        }
    }

    pub fn badge(self) -> Html {
        let (tone, label) = self.label();
        badge(tone, label)
    }
}

/// The worst state among a topic's partitions, and how many partitions are in it.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicReplication {
    pub worst: Replication,
    count: usize,
}

impl TopicReplication {
    /// Examines all partitions of a topic.
    pub fn of(topic: &TopicImage, resolver: &ConfigResolver<'_>) -> Self {
        let min_in_sync = resolver.min_in_sync(topic.name());
        let mut found = Self::default();
        for (_, partition) in topic.partitions() {
            let state = Replication::of(partition, min_in_sync.of(partition));
            if state > found.worst {
                found = Self { worst: state, count: 0 };
            }
            found.count += usize::from(state == found.worst);
        }
        found
    }

    /// Returns a number that is lower for topics in a worse state.
    pub fn rank(self) -> i64 {
        match self.worst {
            Replication::InSync => 0,
            worst => -(((worst as i64) << 32) + self.count as i64),
        }
    }

    pub fn badge(self) -> Html {
        match self.worst.label() {
            (Tone::Good, _) => self.worst.badge(),
            (tone, label) => badge(tone, &format!("{label}: {}", number(self.count))),
        }
    }
}

/// Returns the number of replicas that a topic's first partition has after any reassignment.
pub fn replication_factor(topic: &TopicImage) -> usize {
    topic.partitions().next().map_or(0, |(_, first)| first.target_replicas().count())
}
