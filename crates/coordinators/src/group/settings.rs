//! Settings of the group coordinator.

use std::time::Duration;

use milena_cluster::configs::{ConfigKey, ConfigResolver, StaticValues, broker_keys, group_keys};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::NodeId;

use super::membership::{HeartbeatBudget, MembershipSettings};
use super::{consumer, share, streams};

/// A quarter of a segment of `__consumer_offsets`.
const DEFAULT_MAX_GROUP_BYTES: usize = 25 << 20;

/// Settings of the group coordinator; the fields are named after the keys.
#[derive(Clone, Debug)]
pub struct GroupSettings {
    pub node: NodeId,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout: Duration,
    /// `group.max.size`.
    pub max_size: usize,
    /// Upper bound on the metadata and assignments of a group's members, in bytes of their records.
    /// All of them are written in one batch, which must fit a segment.
    pub max_group_bytes: usize,
    /// `offsets.retention.minutes`. Unless it is set, offsets also outlast their records.
    pub offsets_retention: Option<Duration>,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// Shared by all coordinators of the node.
    pub heartbeat_budget: HeartbeatBudget,
    pub consumer: consumer::ConsumerGroupSettings,
    pub share: share::ShareGroupSettings,
    pub streams: streams::StreamsGroupSettings,
}

impl GroupSettings {
    /// Returns how long an offset must be idle before it expires.
    pub(super) fn idle_ms(&self) -> i64 {
        let idle = self.offsets_retention.unwrap_or(Duration::from_secs(7 * 24 * 3600));
        i64::try_from(idle.as_millis()).unwrap_or(i64::MAX)
    }

    pub fn of_consumer_group(
        &self,
        id: &str,
        image: &MetadataImage,
    ) -> consumer::ConsumerGroupSettings {
        let keys = MembershipKeys {
            session_timeout: group_keys::CONSUMER_SESSION_TIMEOUT_MS,
            heartbeat_interval: group_keys::CONSUMER_HEARTBEAT_INTERVAL_MS,
            assignment_interval: group_keys::CONSUMER_ASSIGNMENT_INTERVAL_MS,
            default_assignment_interval: broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS,
        };
        let resolver =
            ConfigResolver { node: self.node, static_values: &StaticValues::new(), image };
        let membership =
            keys.resolve(&resolver, id, self.consumer.membership, &self.heartbeat_budget);
        consumer::ConsumerGroupSettings { membership, ..self.consumer.clone() }
    }

    pub fn of_share_group(&self, id: &str, image: &MetadataImage) -> share::ShareGroupSettings {
        let keys = MembershipKeys {
            session_timeout: group_keys::SHARE_SESSION_TIMEOUT_MS,
            heartbeat_interval: group_keys::SHARE_HEARTBEAT_INTERVAL_MS,
            assignment_interval: group_keys::SHARE_ASSIGNMENT_INTERVAL_MS,
            default_assignment_interval: broker_keys::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS,
        };
        let resolver =
            ConfigResolver { node: self.node, static_values: &StaticValues::new(), image };
        let membership = keys.resolve(&resolver, id, self.share.membership, &self.heartbeat_budget);
        share::ShareGroupSettings { membership, ..self.share.clone() }
    }

    pub fn of_streams_group(
        &self,
        id: &str,
        image: &MetadataImage,
    ) -> streams::StreamsGroupSettings {
        let keys = MembershipKeys {
            session_timeout: group_keys::STREAMS_SESSION_TIMEOUT_MS,
            heartbeat_interval: group_keys::STREAMS_HEARTBEAT_INTERVAL_MS,
            assignment_interval: group_keys::STREAMS_ASSIGNMENT_INTERVAL_MS,
            default_assignment_interval: broker_keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS,
        };
        let resolver =
            ConfigResolver { node: self.node, static_values: &StaticValues::new(), image };
        let membership =
            keys.resolve(&resolver, id, self.streams.membership, &self.heartbeat_budget);
        let standbys = resolver.group_override(id, group_keys::STREAMS_NUM_STANDBY_REPLICAS);
        let standbys = standbys.and_then(|count| usize::try_from(count).ok());
        streams::StreamsGroupSettings {
            membership,
            initial_rebalance_delay: resolver
                .group_override(id, group_keys::STREAMS_INITIAL_REBALANCE_DELAY_MS)
                .unwrap_or(self.streams.initial_rebalance_delay),
            standby_replicas: standbys.unwrap_or(self.streams.standby_replicas),
            task_offset_interval: resolver
                .group_override(id, group_keys::STREAMS_TASK_OFFSET_INTERVAL_MS)
                .unwrap_or(self.streams.task_offset_interval),
            acceptable_recovery_lag: resolver
                .group_override(id, group_keys::STREAMS_ACCEPTABLE_RECOVERY_LAG)
                .unwrap_or(self.streams.acceptable_recovery_lag),
        }
    }
}

/// The keys that override a protocol's [`MembershipSettings`].
struct MembershipKeys {
    session_timeout: ConfigKey<Duration>,
    heartbeat_interval: ConfigKey<Duration>,
    assignment_interval: ConfigKey<Duration>,
    /// The only broker default that can change at runtime.
    default_assignment_interval: ConfigKey<Duration>,
}

impl MembershipKeys {
    fn resolve(
        self,
        resolver: &ConfigResolver<'_>,
        id: &str,
        defaults: MembershipSettings,
        budget: &HeartbeatBudget,
    ) -> MembershipSettings {
        let own = |key: ConfigKey<Duration>| resolver.group_override(id, key);
        let heartbeat_interval = own(self.heartbeat_interval);
        MembershipSettings {
            session_timeout: own(self.session_timeout).unwrap_or(defaults.session_timeout),
            heartbeat_interval: heartbeat_interval.unwrap_or(defaults.heartbeat_interval),
            is_heartbeat_interval_set: defaults.is_heartbeat_interval_set
                || heartbeat_interval.is_some(),
            budgeted_interval: budget.interval(),
            assignment_interval: own(self.assignment_interval)
                .or_else(|| resolver.broker_set(self.default_assignment_interval))
                .unwrap_or(defaults.assignment_interval),
            ..defaults
        }
    }
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            node: NodeId::NONE,
            initial_rebalance_delay: Duration::from_secs(3),
            min_session_timeout: Duration::from_secs(6),
            max_session_timeout: Duration::from_secs(1800),
            max_size: i32::MAX as usize,
            max_group_bytes: DEFAULT_MAX_GROUP_BYTES,
            offsets_retention: None,
            offsets_retention_check_interval: Duration::from_secs(600),
            offset_metadata_max_bytes: 4096,
            heartbeat_budget: HeartbeatBudget::default(),
            consumer: consumer::ConsumerGroupSettings::default(),
            share: share::ShareGroupSettings::default(),
            streams: streams::StreamsGroupSettings::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use milena_cluster::metadata::image::ConfigResource;
    use milena_protocol::ids::{LeaderEpoch, Offset};

    use super::*;

    /// An interval that is changed at runtime must apply without a restart.
    #[test]
    fn the_assignment_interval_comes_from_the_nearest_override() {
        let settings = GroupSettings { node: NodeId(7), ..GroupSettings::default() };
        let mut image = MetadataImage::default();
        let (ours, of_brokers) =
            ("consumer.assignment.interval.ms", "group.consumer.assignment.interval.ms");
        for (offset, resource_type, resource_name, name, value, expected_ms) in [
            (0, ConfigResource::BROKER, "8", of_brokers, "500", 1000),
            (1, ConfigResource::BROKER, "", of_brokers, "400", 400),
            (2, ConfigResource::BROKER, "7", of_brokers, "300", 300),
            (3, ConfigResource::GROUP, "g", ours, "200", 200),
        ] {
            let resource = ConfigResource { kind: resource_type, name: resource_name.into() };
            let record = resource.record(name.into(), Some(value.into()));
            image.replay(Offset(offset), LeaderEpoch(1), &record).unwrap();
            let found = settings.of_consumer_group("g", &image).membership.assignment_interval;
            assert_eq!(found, Duration::from_millis(expected_ms), "{resource_name}");
        }
    }
}
