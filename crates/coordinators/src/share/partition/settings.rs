//! The settings of a group that its share partitions need.

use std::time::Duration;

use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_cluster::configs::queues::{has_key_order, schedule_limit};
use milena_cluster::configs::{ConfigResolver, broker_keys, group_keys};

use crate::share::backoff::RetryBackoff;
use crate::share::letter_route::dead_letter_topic;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// `share.partition.max.record.locks`: new records are delivered while fewer than these are
    /// unfinished.
    pub max_record_locks: i64,
    /// `share.delivery.count.limit`: the maximum number of delivery attempts for a record.
    pub delivery_limit: i16,
    /// `share.record.lock.duration.ms`: how long a member may hold a record.
    pub lock_duration: Duration,
    /// `share.renew.acknowledge.enable`: whether members may hold a record for longer.
    pub may_renew: bool,
    /// `share.isolation.level`: whether the group gets only records of committed transactions.
    pub is_committed_only: bool,
    /// Whether undeliverable records get a dead letter (KIP-1191).
    pub has_dead_letters: bool,
    /// `milena.share.retry.backoff.*`: how long a record waits after a failed delivery.
    pub backoff: RetryBackoff,
    /// `milena.share.delivery.delay.ms`: how long a record waits after it was appended.
    pub delay: Duration,
    /// `milena.share.ordering`: whether only the oldest unfinished record of a key is delivered.
    pub is_ordered: bool,
    /// `milena.schedule.max.ms` of the topic: whether records wait for their delivery times.
    pub has_delivery_times: bool,
    /// Whether the feature level allows storing that a delivered record needs no backoff.
    pub may_store_due: bool,
}

impl ShareSettings {
    /// Returns the effective settings of a group. A value that was set before the brokers' limits
    /// were narrowed is clamped to them.
    pub fn of(resolver: &ConfigResolver<'_>, group: &str) -> Self {
        let configured = Self::configured(resolver, group);
        if group != SCHEDULE_GROUP {
            return configured;
        }
        // The copy to a target gives up no record, and cannot be aborted later.
        Self {
            delivery_limit: i16::MAX,
            is_committed_only: true,
            backoff: RetryBackoff {
                initial: Duration::from_millis(500),
                max: Duration::from_secs(30),
                multiplier_permille: 2_000,
                jitter_permille: 0,
            },
            ..configured
        }
    }

    /// Returns [`Self::lock_duration`] without resolving the other settings.
    pub fn lock_duration_of(resolver: &ConfigResolver<'_>, group: &str) -> Duration {
        if group == SCHEDULE_GROUP {
            return Duration::from_secs(600);
        }
        resolver
            .group_override(group, group_keys::SHARE_RECORD_LOCK_DURATION_MS)
            .unwrap_or_else(|| resolver.broker(broker_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS))
            .min(resolver.broker(broker_keys::GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS))
            .max(resolver.broker(broker_keys::GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS))
    }

    fn configured(resolver: &ConfigResolver<'_>, group: &str) -> Self {
        let locks = resolver
            .group_override(group, group_keys::SHARE_PARTITION_MAX_RECORD_LOCKS)
            .unwrap_or_else(|| resolver.broker(broker_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS))
            .min(resolver.broker(broker_keys::GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS))
            .max(resolver.broker(broker_keys::GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS));
        let limit = resolver
            .group_override(group, group_keys::SHARE_DELIVERY_COUNT_LIMIT)
            .unwrap_or_else(|| resolver.broker(broker_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT))
            .min(resolver.broker(broker_keys::GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT))
            .max(resolver.broker(broker_keys::GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT));
        let may_renew = resolver.group_override(group, group_keys::SHARE_RENEW_ACKNOWLEDGE_ENABLE);
        let isolation = resolver.group_override(group, group_keys::SHARE_ISOLATION_LEVEL);
        Self {
            max_record_locks: i64::from(locks),
            delivery_limit: i16::try_from(limit).unwrap_or(i16::MAX),
            lock_duration: Self::lock_duration_of(resolver, group),
            may_renew: may_renew.unwrap_or(true),
            is_committed_only: isolation.is_none_or(|level| level == "read_committed"),
            has_dead_letters: dead_letter_topic(resolver, group).is_some(),
            backoff: RetryBackoff::of(resolver.image, group),
            delay: resolver
                .group_override(group, group_keys::MILENA_SHARE_DELIVERY_DELAY_MS)
                .unwrap_or_default(),
            is_ordered: has_key_order(resolver.image, group),
            has_delivery_times: false,
            may_store_due: !resolver.image.admits_kafka(),
        }
    }

    /// Adds the settings of the topic.
    #[must_use]
    pub fn for_topic(self, resolver: &ConfigResolver<'_>, topic: &str) -> Self {
        Self { has_delivery_times: schedule_limit(resolver.image, topic).is_some(), ..self }
    }

    /// Whether records must be scanned for their keys or delivery times before they are delivered.
    pub fn scans(&self) -> bool {
        self.is_ordered || self.has_delivery_times
    }
}
