//! The configuration of topics, as their logs and leaders need it.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::protection::is_protected;
use milena_cluster::configs::queues::{accepted_delay_ms, log_retention_ms, schedule_target};
use milena_cluster::configs::{
    CleanupHold, CompressionType, ConfigKey, ConfigResolver, MinInSync, RemovalUndo, StaticValues,
    TopicTiering, broker_keys, schema_validation, topic_keys as keys,
};
use milena_cluster::metadata::image::{
    ConfigResource, LETTER_NOTES_TOPIC, MetadataImage, PartitionImage, TRANSACTIONS_TOPIC,
    ZOOKEEPER_TOPIC,
};
use milena_cluster::replica::{LeaderSettings, ThrottledPartitions};
use milena_coordinators::share::coordinator as share_coordinator;
use milena_protocol::ids::NodeId;
use milena_protocol::record::Compression;
use milena_protocol::record::batch::TimestampType;
use milena_protocol::record::expected_offset::ConditionalAppend;
use milena_runtime::decompression::max_record_bytes;
use milena_storage::{
    LocalRetention, LogCleanupPolicy, LogCompression, LogConfig, LogTimestamps, RecordValidation,
};

use super::planted::DurabilityBug;
use crate::replicas::throttle::replication_quotas::ThrottledReplicaCache;

/// The local retention of a log whose tiering is being switched off.
pub(super) const KEEP_ON_DISK: LocalRetention = LocalRetention { bytes: -1, ms: -1 };

const SCHEMAS_TOPIC: &str = "_schemas";
/// The default segment size of the notes about dead letters, which holds their largest batch.
const NOTES_SEGMENT_BYTES: u32 = 64 << 20;

/// A topic's effective configuration.
#[derive(Clone, Debug)]
pub struct TopicConfig {
    pub log: LogConfig,
    min_in_sync: MinInSync,
    max_lag: Duration,
    /// Whether the topic is tiered, or its objects in the remote tier are to be deleted.
    pub uses_remote_tier: bool,
    /// Whether they are to be deleted. Its logs then count as tiered until their tasks end that.
    pub is_switched_off: bool,
    /// Whether it has `remote.storage.enable=true` in a cluster without a bucket.
    pub is_tiering_ignored: bool,
    /// The partitions that followers fetch from this broker at a limited rate.
    pub throttled_as_leader: Arc<ThrottledPartitions>,
    /// The partitions that this broker fetches at a limited rate.
    pub throttled_as_follower: Arc<ThrottledPartitions>,
}

impl TopicConfig {
    /// The settings for the leader of one of its partitions.
    pub fn leader(&self, partition: &PartitionImage) -> LeaderSettings {
        LeaderSettings {
            min_insync_replicas: self.min_in_sync.of(partition),
            max_lag: self.max_lag,
        }
    }
}

/// Resolves the configuration of topics on one broker.
pub struct TopicConfigs {
    node: NodeId,
    static_values: StaticValues,
    record_validation: RecordValidation,
    throttled_replicas: ThrottledReplicaCache,
}

impl TopicConfigs {
    /// Creates a resolver; `static_values` holds the broker's own configuration.
    pub fn new(
        node: NodeId,
        static_values: StaticValues,
        record_validation: RecordValidation,
    ) -> Self {
        let throttled_replicas = ThrottledReplicaCache::default();
        Self { node, static_values, record_validation, throttled_replicas }
    }

    pub fn resolver<'a>(&'a self, image: &'a MetadataImage) -> ConfigResolver<'a> {
        ConfigResolver { node: self.node, static_values: &self.static_values, image }
    }

    /// A topic's configuration as of an image of the metadata.
    pub fn topic(&self, image: &MetadataImage, topic: &str) -> TopicConfig {
        let resolver = self.resolver(image);
        resolve(&resolver, topic, self.record_validation, &self.throttled_replicas)
    }

    pub fn forget_topic(&self, topic: &str) {
        self.throttled_replicas.forget_topic(topic);
    }
}

/// A topic with a schedule target accepts no record that this node could not copy.
fn max_decompressed_bytes(resolver: &ConfigResolver<'_>, topic: &str) -> u32 {
    let configured = resolver.topic(topic, keys::MAX_DECOMPRESSED_MESSAGE_BYTES);
    match (schedule_target(resolver.image, topic), u32::try_from(max_record_bytes())) {
        (Some(_), Ok(copied)) => configured.min(copied),
        _ => configured,
    }
}

fn resolve(
    resolver: &ConfigResolver<'_>,
    topic: &str,
    record_validation: RecordValidation,
    lists: &ThrottledReplicaCache,
) -> TopicConfig {
    let cleanup = resolver.topic(topic, keys::CLEANUP_POLICY);
    let segment_bytes = resolver.topic(topic, keys::INTERNAL_SEGMENT_BYTES);
    let overrides = resolver.image.config(&ConfigResource::topic(topic.into()));
    let hold = CleanupHold::of(resolver, topic);
    let mut log = LogConfig {
        segment_bytes: segment_bytes.unwrap_or_else(|| resolver.topic(topic, keys::SEGMENT_BYTES)),
        segment_ms: resolver.topic(topic, keys::SEGMENT_MS),
        segment_jitter_ms: resolver.topic(topic, keys::SEGMENT_JITTER_MS),
        index_interval_bytes: resolver.topic(topic, keys::INDEX_INTERVAL_BYTES),
        segment_index_bytes: resolver.topic(topic, keys::SEGMENT_INDEX_BYTES),
        retention_bytes: resolver.topic(topic, keys::RETENTION_BYTES),
        retention_ms: log_retention_ms(resolver, topic),
        retains_after_write: milena_cluster::configs::retains_after_write(resolver, topic),
        retains_until_upload: RemovalUndo::uploads_first(resolver, topic),
        retention_paused_until: hold.retention_until,
        compaction_paused_until: hold.compaction_until,
        cleanup: LogCleanupPolicy { delete: cleanup.delete, compact: cleanup.compact },
        min_cleanable_dirty_ratio: resolver.topic(topic, keys::MIN_CLEANABLE_DIRTY_RATIO),
        min_compaction_lag_ms: resolver.topic(topic, keys::MIN_COMPACTION_LAG_MS),
        max_compaction_lag_ms: resolver.topic(topic, keys::MAX_COMPACTION_LAG_MS),
        delete_retention_ms: resolver.topic(topic, keys::DELETE_RETENTION_MS),
        preallocate: resolver.topic(topic, keys::PREALLOCATE),
        file_delete_delay_ms: resolver.topic(topic, keys::FILE_DELETE_DELAY_MS),
        flush_messages: resolver.topic(topic, keys::FLUSH_MESSAGES),
        flush_ms: resolver.topic(topic, keys::FLUSH_MS),
        max_message_bytes: resolver.topic(topic, keys::MAX_MESSAGE_BYTES),
        max_decompressed_message_bytes: max_decompressed_bytes(resolver, topic),
        timestamp_type: match resolver.topic(topic, keys::MESSAGE_TIMESTAMP_TYPE) {
            TimestampType::LogAppendTime => LogTimestamps::LogAppendTime,
            TimestampType::CreateTime => LogTimestamps::CreateTime,
        },
        timestamp_before_max_ms: resolver.topic(topic, keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS),
        timestamp_after_max_ms: resolver.topic(topic, keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS),
        compression: compression(resolver, topic),
        producer_id_expiration_ms: resolver.broker(broker_keys::PRODUCER_ID_EXPIRATION_MS),
        record_validation,
        conditional_append: resolver.topic(topic, keys::MILENA_CONDITIONAL_APPEND),
        schedule_max_ms: accepted_delay_ms(resolver.image, topic),
        schema_validation: overrides
            .and_then(|it| schema_validation(resolver, topic, it))
            .map(Arc::new),
        local_retention: TopicTiering::of(resolver, topic).map(|tiering| LocalRetention {
            bytes: tiering.local_retention_bytes,
            ms: tiering.local_retention_ms,
        }),
    };
    let has_mode =
        overrides.is_some_and(|it| it.contains_key(keys::MILENA_CONDITIONAL_APPEND.name()));
    if record_validation == RecordValidation::Batch && !has_mode {
        // Finding the header would take the walk of the records that this node was told to skip.
        log.conditional_append = ConditionalAppend::Off;
    }
    let is_switched_off = TopicTiering::of_switched_off(resolver, topic).is_some();
    if is_switched_off {
        log.local_retention = Some(KEEP_ON_DISK);
    }
    let mut max_lag = resolver.broker(broker_keys::REPLICA_LAG_TIME_MAX_MS);
    if topic == share_coordinator::TOPIC {
        // Only the coordinator knows which records are obsolete.
        log.cleanup = LogCleanupPolicy { delete: true, compact: false };
        (log.retention_ms, log.retention_bytes) = (-1, -1);
    }
    if matches!(topic, TRANSACTIONS_TOPIC | "__consumer_offsets")
        || matches!(topic, SCHEMAS_TOPIC | LETTER_NOTES_TOPIC)
            && is_protected(resolver.image, topic)
    {
        // Without its record, a transaction stays open forever and a group loses its offset.
        log.cleanup = LogCleanupPolicy { delete: false, compact: true };
    }
    if topic == LETTER_NOTES_TOPIC {
        // Owners may fill only a few segments, so compaction must free even one of them.
        log.min_cleanable_dirty_ratio = log.min_cleanable_dirty_ratio.min(0.1);
        if !overrides.is_some_and(|it| it.contains_key(keys::SEGMENT_BYTES.name())) {
            log.segment_bytes = log.segment_bytes.min(NOTES_SEGMENT_BYTES);
        }
    }
    if topic == TRANSACTIONS_TOPIC {
        // Records and markers in other logs outlive a power cut, so what they rest on must too.
        let is_synced = !DurabilityBug::TransactionLogNotSynced.is_planted();
        log.flush_messages = if is_synced { 1 } else { u64::MAX };
    }
    if topic == SCHEMAS_TOPIC || resolver.topic(topic, keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE) {
        // Records in other topics rely on their schema, and archived ones on their dead letter.
        log.flush_messages = 1;
    }
    if topic == ZOOKEEPER_TOPIC {
        pin_zookeeper_settings(resolver, &mut log, &mut max_lag);
    }
    let throttled = |key: ConfigKey<String>| {
        lists.read(resolver.node, (topic, key.name()), resolver.topic(topic, key))
    };
    TopicConfig {
        uses_remote_tier: log.local_retention.is_some()
            || resolver.topic(topic, keys::REMOTE_LOG_DELETE_ON_DISABLE),
        is_switched_off,
        is_tiering_ignored: TopicTiering::is_ignored(resolver, topic),
        log,
        min_in_sync: resolver.min_in_sync(topic),
        max_lag,
        throttled_as_leader: throttled(keys::LEADER_REPLICATION_THROTTLED_REPLICAS),
        throttled_as_follower: throttled(keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS),
    }
}

/// Overrides the settings on which the ZooKeeper service depends, whatever the topic's are.
fn pin_zookeeper_settings(
    resolver: &ConfigResolver<'_>,
    log: &mut LogConfig,
    max_lag: &mut Duration,
) {
    log.flush_messages = 1;
    // Only a snapshot makes records obsolete.
    log.cleanup = LogCleanupPolicy { delete: false, compact: false };
    log.compression = LogCompression::Producer;
    log.segment_bytes = 32 << 20;
    log.max_message_bytes = milena_zookeeper::Round::MAX_RECORD_BYTES as u32;
    // A follower that stalls must leave the ISR before the clients' pings time out.
    let fetch_wait = resolver.broker(broker_keys::REPLICA_FETCH_WAIT_MAX_MS);
    *max_lag = (*max_lag).min((2 * fetch_wait).max(Duration::from_secs(1)));
}

fn compression(resolver: &ConfigResolver<'_>, topic: &str) -> LogCompression {
    let CompressionType::Codec(codec) = resolver.topic(topic, keys::COMPRESSION_TYPE) else {
        return LogCompression::Producer;
    };
    let level = |key| Some(resolver.topic(topic, key));
    let level = match codec {
        Compression::Gzip => level(keys::COMPRESSION_GZIP_LEVEL).filter(|level| *level != -1),
        Compression::Zstd => level(keys::COMPRESSION_ZSTD_LEVEL),
        Compression::Lz4 => level(keys::COMPRESSION_LZ4_LEVEL),
        Compression::None | Compression::Snappy => None,
    };
    LogCompression::Fixed(codec, level)
}
