//! The startup settings of the group coordinators.

use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_coordinators::group;
use milena_protocol::ids::NodeId;

use super::typed::Config;

/// How many groups of maximum size fit into a segment of the offsets topic. The batch that changes
/// a group's protocol holds the group twice, plus its keys, and must fit into a segment.
const GROUPS_PER_SEGMENT: usize = 4;

impl Config {
    /// Returns the group coordinator settings for a node, with a new heartbeat budget.
    pub fn group_settings(&self, node: NodeId) -> group::GroupSettings {
        let segment_bytes = self.get(broker_keys::OFFSETS_TOPIC_SEGMENT_BYTES) as usize;
        let max_group_bytes = segment_bytes / GROUPS_PER_SEGMENT;
        let heartbeat_interval = broker_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS;
        let streams_heartbeat_interval = broker_keys::GROUP_STREAMS_HEARTBEAT_INTERVAL_MS;
        let share_heartbeat_interval = broker_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS;
        group::GroupSettings {
            node,
            initial_rebalance_delay: self.get(broker_keys::GROUP_INITIAL_REBALANCE_DELAY_MS),
            min_session_timeout: self.get(broker_keys::GROUP_MIN_SESSION_TIMEOUT_MS),
            max_session_timeout: self.get(broker_keys::GROUP_MAX_SESSION_TIMEOUT_MS),
            max_size: self.get(broker_keys::GROUP_MAX_SIZE),
            max_group_bytes,
            offsets_retention: self.explicit(broker_keys::OFFSETS_RETENTION_MINUTES),
            offsets_retention_check_interval: self
                .get(broker_keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS),
            offset_metadata_max_bytes: self.get(broker_keys::OFFSET_METADATA_MAX_BYTES),
            heartbeat_budget: group::HeartbeatBudget::default(),
            consumer: group::consumer::ConsumerGroupSettings {
                membership: group::MembershipSettings {
                    max_size: self.get(broker_keys::GROUP_CONSUMER_MAX_SIZE),
                    max_bytes: max_group_bytes,
                    session_timeout: self.get(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS),
                    heartbeat_interval: self.get(heartbeat_interval),
                    is_heartbeat_interval_set: self.explicit(heartbeat_interval).is_some(),
                    budgeted_interval: Duration::ZERO,
                    assignment_interval: self
                        .get(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
                },
                assignors: self.get(broker_keys::GROUP_CONSUMER_ASSIGNORS),
                migration: self.get(broker_keys::GROUP_CONSUMER_MIGRATION_POLICY),
            },
            streams: group::streams::StreamsGroupSettings {
                membership: group::MembershipSettings {
                    max_size: self.get(broker_keys::GROUP_STREAMS_MAX_SIZE).unsigned_abs() as usize,
                    max_bytes: max_group_bytes,
                    session_timeout: self.get(broker_keys::GROUP_STREAMS_SESSION_TIMEOUT_MS),
                    heartbeat_interval: self.get(streams_heartbeat_interval),
                    is_heartbeat_interval_set: self.explicit(streams_heartbeat_interval).is_some(),
                    budgeted_interval: Duration::ZERO,
                    assignment_interval: self
                        .get(broker_keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS),
                },
                initial_rebalance_delay: self
                    .get(broker_keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS),
                task_offset_interval: self.get(broker_keys::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS),
                acceptable_recovery_lag: self
                    .get(broker_keys::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG),
                standby_replicas: self
                    .get(broker_keys::GROUP_STREAMS_NUM_STANDBY_REPLICAS)
                    .unsigned_abs() as usize,
            },
            share: group::share::ShareGroupSettings {
                membership: group::MembershipSettings {
                    max_size: self.get(broker_keys::GROUP_SHARE_MAX_SIZE).unsigned_abs() as usize,
                    max_bytes: max_group_bytes,
                    session_timeout: self.get(broker_keys::GROUP_SHARE_SESSION_TIMEOUT_MS),
                    heartbeat_interval: self.get(share_heartbeat_interval),
                    is_heartbeat_interval_set: self.explicit(share_heartbeat_interval).is_some(),
                    budgeted_interval: Duration::ZERO,
                    assignment_interval: self.get(broker_keys::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS),
                },
                initialize_retry_interval: self
                    .get(broker_keys::GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS),
                retention: u64::try_from(self.get(broker_keys::MILENA_SHARE_GROUP_RETENTION_MS))
                    .ok()
                    .map(Duration::from_millis),
            },
        }
    }
}
