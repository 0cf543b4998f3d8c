//! Keys of replication and leadership.

use std::time::Duration;

use super::super::declaration::{boolean, int, long, string};
use super::super::key::keys;
use super::super::reasons::{PACED_MOVES, WITH_MARKS};
use super::super::values::{LEADER_SELECTOR, RACK_AWARE_SELECTOR, ReplicaSelector};

keys! { REPLICATION_KEYS =>
    /// Windows over which the rate of moves between data directories is measured.
    ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_NUM: i32 =
        int("alter.log.dirs.replication.quota.window.num").default("11").at_least(1)
        .without_effect(PACED_MOVES);
    /// The length of one such window.
    ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_SIZE_SECONDS: Duration =
        int("alter.log.dirs.replication.quota.window.size.seconds").default("1").at_least(1)
        .without_effect(PACED_MOVES);
    /// Periodically returns the leadership of each partition to its first replica.
    AUTO_LEADER_REBALANCE_ENABLE: bool = boolean("auto.leader.rebalance.enable").default("true");
    /// Bytes in a second that throttled replicas may fetch.
    FOLLOWER_REPLICATION_THROTTLED_RATE: i64 = long("follower.replication.throttled.rate")
        .default("9223372036854775807").at_least(0).at_run_time().unlisted();
    /// How often leaderships return to first replicas that are in sync. Apache Kafka's default is
    /// 300.
    LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS: Duration =
        long("leader.imbalance.check.interval.seconds").default("30").at_least(1);
    /// Bytes in a second that throttled replicas may be sent.
    LEADER_REPLICATION_THROTTLED_RATE: i64 = long("leader.replication.throttled.rate")
        .default("9223372036854775807").at_least(0).at_run_time().unlisted();
    /// Replicas that must be in sync for a write with acks=all to succeed.
    MIN_INSYNC_REPLICAS: usize = int("min.insync.replicas").default("1").at_least(1).at_run_time();
    /// Replicas that move between data directories at the same time. The default is one for each
    /// directory.
    NUM_REPLICA_ALTER_LOG_DIRS_THREADS: Option<i32> = int("num.replica.alter.log.dirs.threads");
    /// Connections over which a follower fetches from one leader.
    NUM_REPLICA_FETCHERS: u32 = int("num.replica.fetchers").default("1").at_least(1).at_run_time();
    /// Bytes in a second that are copied for replicas that move between data directories.
    REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND: i64 =
        long("replica.alter.log.dirs.io.max.bytes.per.second").default("9223372036854775807")
        .at_least(0).at_run_time().unlisted();
    /// How long a follower pauses after an error.
    REPLICA_FETCH_BACKOFF_MS: Duration = int("replica.fetch.backoff.ms").default("1000")
        .at_least(0);
    /// The most record bytes of one partition that a follower asks for at once.
    REPLICA_FETCH_MAX_BYTES: i32 = int("replica.fetch.max.bytes").default("1048576").at_least(0);
    /// The fewest record bytes for which a leader answers a follower before
    /// replica.fetch.wait.max.ms is over.
    REPLICA_FETCH_MIN_BYTES: i32 = int("replica.fetch.min.bytes").default("1");
    /// The most record bytes that a follower asks for at once.
    REPLICA_FETCH_RESPONSE_MAX_BYTES: i32 = int("replica.fetch.response.max.bytes")
        .default("10485760").at_least(0);
    /// How long a leader may wait for records until it answers a follower.
    REPLICA_FETCH_WAIT_MAX_MS: Duration = int("replica.fetch.wait.max.ms").default("500");
    /// How often high watermarks are written to a checkpoint.
    REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS: Duration =
        long("replica.high.watermark.checkpoint.interval.ms").default("5000")
        .without_effect(WITH_MARKS);
    /// A follower that has not caught up for this long leaves the in-sync replicas. Where this is
    /// not set, a frozen one leaves them within two seconds.
    REPLICA_LAG_TIME_MAX_MS: Duration = long("replica.lag.time.max.ms").default("30000");
    /// From which replica consumers read: the leader, or one in their own rack (KIP-392).
    REPLICA_SELECTOR_CLASS: ReplicaSelector = string("replica.selector.class")
        .one_of(&[LEADER_SELECTOR, RACK_AWARE_SELECTOR])
        .alias(&[("RackAwareReplicaSelector", RACK_AWARE_SELECTOR)]);
    /// The receive buffer of a follower's sockets. Where it is -1 or not set, the system sizes
    /// buffers by what a connection carries.
    REPLICA_SOCKET_RECEIVE_BUFFER_BYTES: i32 = int("replica.socket.receive.buffer.bytes")
        .default("65536");
    /// How long a follower waits for an answer.
    REPLICA_SOCKET_TIMEOUT_MS: Duration = int("replica.socket.timeout.ms").default("30000");
    /// Windows over which the rate of throttled replicas is measured.
    REPLICATION_QUOTA_WINDOW_NUM: u32 = int("replication.quota.window.num").default("11")
        .at_least(1);
    /// The length of one such window.
    REPLICATION_QUOTA_WINDOW_SIZE_SECONDS: Duration = int("replication.quota.window.size.seconds")
        .default("1").at_least(1);
    /// Lets an out-of-sync replica lead if no in-sync one is left: records can be lost.
    UNCLEAN_LEADER_ELECTION_ENABLE: bool = boolean("unclean.leader.election.enable")
        .default("false").at_run_time();
    /// How often partitions without a leader are looked for.
    UNCLEAN_LEADER_ELECTION_INTERVAL_MS: Duration = long("unclean.leader.election.interval.ms")
        .default("300000").at_least(1).internal()
        .without_effect("looked at together with the balance of leaders");
}
