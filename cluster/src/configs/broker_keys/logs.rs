//! Keys of logs and what topics inherit.

use std::time::Duration;

use milena_protocol::record::batch::TimestampType;

use super::super::declaration::{boolean, int, list, long, string};
use super::super::key::keys;
use super::super::reasons::{INTERNAL, THREADS, UNUSED};
use super::super::values::{CleanupPolicy, CompressionType};

keys! { LOGS_KEYS =>
    /// How fast the scrubber reads the logs of a node to find damage; 0 disables it.
    MILENA_LOG_SCRUB_BYTES_PER_SECOND: u64 = long("milena.log.scrub.bytes.per.second")
        .default("4194304").at_least(0).at_run_time().unlisted();
    /// The time from the start of one pass of the scrubber to the start of the next.
    MILENA_LOG_SCRUB_INTERVAL_MS: Duration = long("milena.log.scrub.interval.ms")
        .default("86400000").at_least(100).at_run_time().unlisted();
    /// Creates a topic when a client asks for the metadata of one that does not exist.
    AUTO_CREATE_TOPICS_ENABLE: bool = boolean("auto.create.topics.enable").default("true");
    /// The level for batches that the broker compresses with gzip; -1 is the codec's own.
    COMPRESSION_GZIP_LEVEL: i32 = int("compression.gzip.level").default("-1").between(1, 9)
        .or_minus_one().at_run_time();
    /// The level for batches that the broker compresses with LZ4; 9 is the fast mode.
    COMPRESSION_LZ4_LEVEL: i32 = int("compression.lz4.level").default("9").between(1, 17)
        .at_run_time();
    /// The codec in which batches are stored; producer keeps each as it was sent.
    COMPRESSION_TYPE: CompressionType = string("compression.type").default("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]).at_run_time();
    /// The level for batches that the broker compresses with Zstandard.
    COMPRESSION_ZSTD_LEVEL: i32 = int("compression.zstd.level").default("3").between(-131_072, 22)
        .at_run_time();
    /// Data directories that get no new partitions; an asterisk means all (KIP-1066).
    CORDONED_LOG_DIRS: Vec<String> = list("cordoned.log.dirs").default("").per_broker();
    /// Replicas of each partition where the creation of a topic names no number. Where this is not
    /// set, they are 3 as soon as the cluster has three brokers.
    DEFAULT_REPLICATION_FACTOR: i32 = int("default.replication.factor").default("1");
    /// Lets clients delete topics.
    DELETE_TOPIC_ENABLE: bool = boolean("delete.topic.enable").default("true");
    /// What happens to old records: delete, compact, both, or nothing where it is empty.
    LOG_CLEANUP_POLICY: CleanupPolicy = list("log.cleanup.policy").default("delete")
        .one_of(&["compact", "delete"]).at_run_time();
    /// The data directory where log.dirs is not set.
    LOG_DIR: Vec<String> = list("log.dir");
    /// A broker ends if it cannot tell the controller of a failed data directory within this time.
    LOG_DIR_FAILURE_TIMEOUT_MS: Duration = long("log.dir.failure.timeout.ms").default("30000")
        .at_least(1);
    /// The data directories.
    LOG_DIRS: Vec<String> = list("log.dirs");
    /// Syncs a log to disk after this many records.
    LOG_FLUSH_INTERVAL_MESSAGES: u64 = long("log.flush.interval.messages")
        .default("9223372036854775807").at_least(1).at_run_time();
    /// Syncs a log to disk after this time.
    LOG_FLUSH_INTERVAL_MS: u64 = long("log.flush.interval.ms")
        .coarser(&[LOG_FLUSH_SCHEDULER_INTERVAL_MS.declaration]).at_run_time();
    /// How often the flushed end of each log is written to a checkpoint.
    LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS: Duration =
        int("log.flush.offset.checkpoint.interval.ms").default("60000").at_least(0)
        .without_effect(UNUSED);
    /// The default of log.flush.interval.ms.
    LOG_FLUSH_SCHEDULER_INTERVAL_MS: u64 = long("log.flush.scheduler.interval.ms")
        .default("9223372036854775807");
    /// How often the start offset of each log is written to a checkpoint.
    LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS: Duration =
        int("log.flush.start.offset.checkpoint.interval.ms").default("60000").at_least(0)
        .without_effect(UNUSED);
    /// Record bytes between two entries of an index.
    LOG_INDEX_INTERVAL_BYTES: u32 = int("log.index.interval.bytes").default("4096").at_least(0)
        .at_run_time();
    /// The largest index of a segment.
    LOG_INDEX_SIZE_MAX_BYTES: u32 = int("log.index.size.max.bytes").default("10485760").at_least(4)
        .at_run_time();
    /// Test only.
    LOG_INITIAL_TASK_DELAY_MS: Duration = long("log.initial.task.delay.ms").default("30000")
        .at_least(0).internal().without_effect(INTERNAL);
    /// How far the timestamp of a record may lie in the future.
    LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 = long("log.message.timestamp.after.max.ms")
        .default("3600000").at_least(0).at_run_time();
    /// How far the timestamp of a record may lie in the past.
    LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 = long("log.message.timestamp.before.max.ms")
        .default("9223372036854775807").at_least(0).at_run_time();
    /// Whose clock gives records their timestamps: the producer's (CreateTime) or the broker's
    /// (LogAppendTime).
    LOG_MESSAGE_TIMESTAMP_TYPE: TimestampType = string("log.message.timestamp.type")
        .default("CreateTime").one_of(&["CreateTime", "LogAppendTime"]).at_run_time();
    /// Allocates the whole file of a new segment at once.
    LOG_PREALLOCATE: bool = boolean("log.preallocate").default("false").at_run_time();
    /// How large a partition may get until its oldest segments are deleted; a negative number means
    /// without limit.
    LOG_RETENTION_BYTES: i64 = long("log.retention.bytes").default("-1").at_run_time();
    /// How often old segments are looked for.
    LOG_RETENTION_CHECK_INTERVAL_MS: Duration = long("log.retention.check.interval.ms")
        .default("300000").at_least(1);
    /// How long records are kept, where neither log.retention.ms nor log.retention.minutes is set.
    LOG_RETENTION_HOURS: i64 = int("log.retention.hours").default("168");
    /// How long records are kept, where log.retention.ms is not set.
    LOG_RETENTION_MINUTES: Option<i64> = int("log.retention.minutes");
    /// How long records are kept; a negative number means for ever.
    LOG_RETENTION_MS: i64 = long("log.retention.ms")
        .coarser(&[LOG_RETENTION_MINUTES.declaration, LOG_RETENTION_HOURS.declaration])
        .at_run_time();
    /// How old a segment may get until the next one begins, where log.roll.ms is not set.
    LOG_ROLL_HOURS: i64 = int("log.roll.hours").default("168").at_least(1);
    /// The default of log.roll.jitter.ms, in hours.
    LOG_ROLL_JITTER_HOURS: i64 = int("log.roll.jitter.hours").default("0").at_least(0);
    /// Begins segments earlier by a random time of at most this, so that not all begin at once.
    LOG_ROLL_JITTER_MS: i64 = long("log.roll.jitter.ms").at_least(0)
        .coarser(&[LOG_ROLL_JITTER_HOURS.declaration]).at_run_time();
    /// How old a segment may get until the next one begins.
    LOG_ROLL_MS: i64 = long("log.roll.ms").at_least(1).coarser(&[LOG_ROLL_HOURS.declaration])
        .at_run_time();
    /// The largest segment of a log.
    LOG_SEGMENT_BYTES: u32 = int("log.segment.bytes").default("1073741824").at_least(1 << 20)
        .at_run_time();
    /// How long the files of a deleted segment stay on disk.
    LOG_SEGMENT_DELETE_DELAY_MS: u64 = long("log.segment.delete.delay.ms").default("60000")
        .at_least(0).at_run_time();
    /// The largest record of a compressed batch, after decompression.
    MAX_DECOMPRESSED_MESSAGE_BYTES: u32 = int("max.decompressed.message.bytes")
        .default("2147483639").at_least(0).at_run_time();
    /// The largest batch of records.
    MESSAGE_MAX_BYTES: u32 = int("message.max.bytes").default("1048588").at_least(0).at_run_time();
    /// Partitions of a topic whose creation names no number.
    NUM_PARTITIONS: i32 = int("num.partitions").default("1").at_least(1);
    /// Threads that recover the logs of each data directory.
    NUM_RECOVERY_THREADS_PER_DATA_DIR: i32 = int("num.recovery.threads.per.data.dir").default("2")
        .at_least(1).at_run_time().without_effect(THREADS);
}
