//! Tests of canonical forms and rejected values.

use std::time::Duration;

use milena_protocol::record::Compression;
use milena_protocol::record::batch::TimestampType;

use crate::configs::{
    CleanupPolicy, CompressionType, ConfigDeclaration, ReplicaSelector, broker, broker_keys, group,
    topic, topic_keys,
};

fn canonical(
    declaration: Option<&'static ConfigDeclaration>,
    value: &str,
) -> Result<String, String> {
    declaration.unwrap().check_value(value).map(|value| value.into_owned())
}

#[test]
fn values_are_checked() {
    let topic_takes = |name, value| canonical(topic(name), value).is_ok();
    assert!(topic_takes("cleanup.policy", "compact,delete"));
    assert!(topic_takes("cleanup.policy", ""));
    assert!(!topic_takes("cleanup.policy", "shred"));
    assert!(topic_takes("compression.type", "zstd"));
    assert!(!topic_takes("compression.type", "ZSTD"));
    assert!(!topic_takes("compression.type", "brotli"));
    assert!(topic_takes("compression.gzip.level", "-1"));
    assert!(!topic_takes("compression.gzip.level", "0"));
    assert!(topic_takes("retention.ms", "-1") && !topic_takes("retention.ms", "-2"));
    assert!(!topic_takes("segment.bytes", "1048575"));
    assert!(topic_takes("follower.replication.throttled.replicas", "0:1,1:2"));
    for wrong in ["0-1", "0:1,*", "**", "0:-1", "+0:1", "0", "0:", ":1", "0:1:2", "0:3000000000"] {
        assert!(!topic_takes("leader.replication.throttled.replicas", wrong), "{wrong}");
    }
    for right in ["*", "", "0:1,,", " 0:1 , 2:3 "] {
        assert!(topic_takes("leader.replication.throttled.replicas", right), "{right}");
    }
    assert!(!topic_takes("min.cleanable.dirty.ratio", "1.5"));
    assert!(!topic_takes("min.cleanable.dirty.ratio", "NaN"));
    let message = canonical(broker("num.partitions"), "x").unwrap_err();
    assert!(message.contains("num.partitions") && message.contains("at least 1"), "{message}");
    let secret = broker("ssl.key.password").unwrap();
    assert!(secret.is_sensitive() && secret.check_value("hush").is_ok());
}

/// Code matches on the canonical form, so a value stored in another form would have no effect.
#[test]
fn values_are_kept_in_one_form() {
    for (declaration, written, kept) in [
        (topic("message.timestamp.type"), "LogAppendTime ", "LogAppendTime"),
        (topic("compression.type"), "\tzstd ", "zstd"),
        (topic("preallocate"), "TRUE", "true"),
        (broker("auto.create.topics.enable"), " False\u{a0}", "false"),
        (broker("broker.rack"), "\u{200b}r1\u{feff}", "r1"),
        (topic("cleanup.policy"), "compact, delete,compact", "compact,delete"),
        (topic("retention.ms"), " +0060 ", "60"),
        (topic("retention.ms"), "-1", "-1"),
        (topic("retention.ms"), "-0", "0"),
        (broker("num.partitions"), "\"3\"", "3"),
        (broker("broker.rack"), "'r1'", "r1"),
        (broker("broker.rack"), "'r1", "'r1"),
        (broker("log.dirs"), "/a, /b,/a,", "/a,/b"),
        (broker("log.dirs"), "\"/a\", \"/b\"", "/a,/b"),
        (
            broker("group.consumer.assignors"),
            "org.apache.kafka.coordinator.group.assignor.RangeAssignor,uniform",
            "range,uniform",
        ),
        (broker("ssl.key.password"), " 'hush' ", " 'hush' "),
    ] {
        assert_eq!(canonical(declaration, written), Ok(kept.to_owned()), "{written}");
    }
}

/// A misspelled value must not silently fall back to the default.
#[test]
fn unknown_words_are_rejected() {
    for (name, value) in [
        ("group.consumer.assignors", "com.example.MyAssignor"),
        ("group.consumer.assignors", ""),
        ("replica.selector.class", "com.example.MySelector"),
        ("group.consumer.migration.policy", "sometimes"),
        ("process.roles", "broker,chef"),
    ] {
        assert!(canonical(broker(name), value).is_err(), "{name}={value}");
    }
    assert!(canonical(group("share.auto.offset.reset"), "Latest").is_err());
}

/// A setting must not promise a protection that Milena does not provide.
#[test]
fn protection_that_there_is_not_is_rejected() {
    for (name, value) in [
        ("create.topic.policy.class.name", "com.example.Policy"),
        ("alter.config.policy.class.name", "com.example.Policy"),
        ("client.quota.callback.class", "com.example.Quotas"),
    ] {
        let message = canonical(broker(name), value).unwrap_err();
        assert!(message.contains("remove the key"), "{message}");
    }
}

#[test]
fn values_have_types() {
    assert_eq!(
        topic_keys::CLEANUP_POLICY.typed(Some("compact,delete")),
        CleanupPolicy { delete: true, compact: true }
    );
    assert_eq!(topic_keys::CLEANUP_POLICY.typed(Some("")), CleanupPolicy::default());
    let codec = topic_keys::COMPRESSION_TYPE.typed(Some("zstd"));
    assert_eq!(codec, CompressionType::Codec(Compression::Zstd));
    let clock = topic_keys::MESSAGE_TIMESTAMP_TYPE.typed(Some("LogAppendTime"));
    assert_eq!(clock, TimestampType::LogAppendTime);
    let window = broker_keys::REPLICATION_QUOTA_WINDOW_SIZE_SECONDS.typed(Some("3"));
    assert_eq!(window, Duration::from_secs(3));
    assert_eq!(broker_keys::OFFSETS_RETENTION_MINUTES.typed(None), Duration::from_secs(7 * 86_400));
    assert_eq!(broker_keys::BROKER_RACK.typed(None), None);
    assert_eq!(broker_keys::REPLICA_SELECTOR_CLASS.typed(None), ReplicaSelector::Leader);
    assert_eq!(broker_keys::LOG_RETENTION_MS.typed(None), 7 * 86_400_000);
}
