//! Group settings.

use std::time::Duration;

use super::broker_keys;
use super::constraint::TASK_ASSIGNORS;
use super::declaration::{boolean, double, int, list, long, string};
use super::key::keys;
use super::offset_reset::ShareOffsetReset;
use super::reasons::{NO_WARMUP, STICKY_ASSIGNOR};

/// The longest delay or backoff: 30 days.
const LONGEST_WAIT_MS: i64 = 30 * 24 * 3_600_000;

keys! { ALL =>
    /// The minimum interval between assignment updates for the group.
    CONSUMER_ASSIGNMENT_INTERVAL_MS: Duration = int("consumer.assignment.interval.ms")
        .default("1000").at_least(0)
        .inherits(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS.declaration);
    /// How often members of the group send heartbeats.
    CONSUMER_HEARTBEAT_INTERVAL_MS: Duration = int("consumer.heartbeat.interval.ms")
        .default("5000").at_least(1)
        .inherits(broker_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS.declaration);
    /// A member that sends no heartbeat for this long is removed.
    CONSUMER_SESSION_TIMEOUT_MS: Duration = int("consumer.session.timeout.ms").default("45000")
        .at_least(1).inherits(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS.declaration);
    /// Whether dead-letter records include the key and value of the original record.
    ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE: bool =
        boolean("errors.deadletterqueue.copy.record.enable").default("false").at_run_time();
    /// The dead-letter topic of a share group. It receives records that a member rejected or that
    /// exceeded the delivery limit. If empty, such records are archived.
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME: String = string("errors.deadletterqueue.topic.name")
        .default("").not_internal().at_run_time();
    /// Whether dead-letter records that include the key and value also keep the headers of the
    /// original record.
    MILENA_DEADLETTERQUEUE_COPY_HEADERS_ENABLE: bool =
        boolean("milena.deadletterqueue.copy.headers.enable").default("false").at_run_time()
        .unlisted();
    /// How long after a record was appended a share group first receives it.
    MILENA_SHARE_DELIVERY_DELAY_MS: Duration = long("milena.share.delivery.delay.ms").default("0")
        .between(0, LONGEST_WAIT_MS).at_run_time().unlisted();
    /// With key, a share group receives a record only after it has finished the partition's earlier
    /// records with the same key. Records without a key are unordered.
    MILENA_SHARE_ORDERING: String = string("milena.share.ordering").default("none")
        .one_of(&["none", "key"]).at_run_time().unlisted();
    /// The largest fraction of a retry backoff that is added to it at random.
    MILENA_SHARE_RETRY_BACKOFF_JITTER: f64 = double("milena.share.retry.backoff.jitter")
        .default("0.2").fraction(0.0, 1.0).at_run_time().unlisted();
    /// The retry backoff stops growing at this value. Jitter is added to it.
    MILENA_SHARE_RETRY_BACKOFF_MAX_MS: Duration = long("milena.share.retry.backoff.max.ms")
        .default("3600000").between(0, LONGEST_WAIT_MS).at_run_time().unlisted();
    /// How long a record of a share group waits after its first failed delivery. With 0, it is
    /// delivered again at once.
    MILENA_SHARE_RETRY_BACKOFF_MS: Duration = long("milena.share.retry.backoff.ms").default("0")
        .between(0, LONGEST_WAIT_MS).at_run_time().unlisted();
    /// The factor by which the retry backoff grows with each further failed delivery.
    MILENA_SHARE_RETRY_BACKOFF_MULTIPLIER: f64 = double("milena.share.retry.backoff.multiplier")
        .default("2").fraction(1.0, 100.0).at_run_time().unlisted();
    /// The minimum interval between assignment updates for the group.
    SHARE_ASSIGNMENT_INTERVAL_MS: Duration = int("share.assignment.interval.ms").default("1000")
        .at_least(0).inherits(broker_keys::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS.declaration);
    /// The position at which a new share group starts reading.
    SHARE_AUTO_OFFSET_RESET: ShareOffsetReset = string("share.auto.offset.reset").default("latest")
        .reset_strategy().at_run_time();
    /// The maximum number of delivery attempts for a record.
    SHARE_DELIVERY_COUNT_LIMIT: i32 = int("share.delivery.count.limit").default("5").at_least(2)
        .inherits(broker_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT.declaration);
    /// How often members of the group send heartbeats.
    SHARE_HEARTBEAT_INTERVAL_MS: Duration = int("share.heartbeat.interval.ms").default("5000")
        .at_least(1).inherits(broker_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS.declaration);
    /// Whether the group reads records of open and aborted transactions, as it does in Kafka by
    /// default.
    SHARE_ISOLATION_LEVEL: String = string("share.isolation.level").default("read_committed")
        .one_of(&["read_committed", "read_uncommitted"]).at_run_time();
    /// The maximum number of records per partition that the group can have locked at a time.
    SHARE_PARTITION_MAX_RECORD_LOCKS: i32 = int("share.partition.max.record.locks").default("2000")
        .at_least(100).inherits(broker_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS.declaration);
    /// How long a member holds the acquisition lock on a record.
    SHARE_RECORD_LOCK_DURATION_MS: Duration = int("share.record.lock.duration.ms").default("30000")
        .at_least(1_000).inherits(broker_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS.declaration);
    /// Allows members to renew the acquisition lock on a record (KIP-1222).
    SHARE_RENEW_ACKNOWLEDGE_ENABLE: bool = boolean("share.renew.acknowledge.enable")
        .default("true").at_run_time();
    /// A member that sends no heartbeat for this long is removed.
    SHARE_SESSION_TIMEOUT_MS: Duration = int("share.session.timeout.ms").default("45000")
        .at_least(1).inherits(broker_keys::GROUP_SHARE_SESSION_TIMEOUT_MS.declaration);
    /// The largest lag, in offsets, at which a member of the group counts as caught up.
    STREAMS_ACCEPTABLE_RECOVERY_LAG: i64 = long("streams.acceptable.recovery.lag")
        .default("10000").at_least(0).unlisted()
        .inherits(broker_keys::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG.declaration);
    /// The minimum interval between assignment updates for the group.
    STREAMS_ASSIGNMENT_INTERVAL_MS: Duration = int("streams.assignment.interval.ms")
        .default("1000").at_least(0)
        .inherits(broker_keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS.declaration);
    /// The assignor of the group.
    STREAMS_ASSIGNOR_NAME: String = string("streams.assignor.name").default("sticky")
        .one_of(TASK_ASSIGNORS).alias(&[("", "sticky")]).at_run_time();
    /// How often members of the group send heartbeats.
    STREAMS_HEARTBEAT_INTERVAL_MS: Duration = int("streams.heartbeat.interval.ms").default("5000")
        .at_least(1).inherits(broker_keys::GROUP_STREAMS_HEARTBEAT_INTERVAL_MS.declaration);
    /// How long an empty group waits for more members before its first assignment.
    STREAMS_INITIAL_REBALANCE_DELAY_MS: Duration = int("streams.initial.rebalance.delay.ms")
        .default("3000").at_least(0)
        .inherits(broker_keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS.declaration);
    /// The number of standby replicas for each task.
    STREAMS_NUM_STANDBY_REPLICAS: i32 = int("streams.num.standby.replicas").default("0")
        .at_least(0).inherits(broker_keys::GROUP_STREAMS_NUM_STANDBY_REPLICAS.declaration);
    /// The maximum number of warm-up tasks.
    STREAMS_NUM_WARMUP_REPLICAS: i32 = int("streams.num.warmup.replicas").default("2").at_least(0)
        .unlisted().inherits(broker_keys::GROUP_STREAMS_NUM_WARMUP_REPLICAS.declaration)
        .without_effect(NO_WARMUP);
    /// The client tags across which standby replicas are distributed.
    STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: Vec<String> = list("streams.rack.aware.assignment.tags")
        .default("").inherits(broker_keys::GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.declaration)
        .no_empty_element().without_effect(STICKY_ASSIGNOR);
    /// A member that sends no heartbeat for this long is removed.
    STREAMS_SESSION_TIMEOUT_MS: Duration = int("streams.session.timeout.ms").default("45000")
        .at_least(1).inherits(broker_keys::GROUP_STREAMS_SESSION_TIMEOUT_MS.declaration);
    /// How often members of the group report the offsets of their tasks.
    STREAMS_TASK_OFFSET_INTERVAL_MS: Duration = int("streams.task.offset.interval.ms")
        .default("60000").at_least(1).unlisted()
        .inherits(broker_keys::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS.declaration);
}
