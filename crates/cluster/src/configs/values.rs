//! The types of configuration values in code.

use std::time::Duration;

use milena_protocol::record::Compression;
use milena_protocol::record::batch::TimestampType;
use milena_protocol::record::expected_offset::ConditionalAppend;
use milena_protocol::record::schema_validation::SchemaValidationLevel;

use super::secret::Secret;

pub trait ConfigValue: Sized {
    /// Converts a canonical text; `unit_ms` is the unit of durations. None if the text does not fit
    /// the type.
    fn read(text: &str, unit_ms: u64) -> Option<Self>;

    /// The value if the key is not set and has no default.
    fn absent() -> Option<Self> {
        None
    }
}

/// Out-of-range integers are clamped to the type's range.
macro_rules! integers {
    ($($type:ty),+) => {$(
        impl ConfigValue for $type {
            fn read(text: &str, _: u64) -> Option<Self> {
                let number = text.parse::<i64>().ok()?;
                let nearest = if number < 0 { Self::MIN } else { Self::MAX };
                Some(Self::try_from(number).unwrap_or(nearest))
            }
        }
    )+};
}

integers!(i16, i32, i64, u32, u64, usize);

impl ConfigValue for f64 {
    fn read(text: &str, _: u64) -> Option<Self> {
        text.parse().ok()
    }
}

impl ConfigValue for bool {
    fn read(text: &str, _: u64) -> Option<Self> {
        text.parse().ok()
    }
}

impl ConfigValue for String {
    fn read(text: &str, _: u64) -> Option<Self> {
        Some(text.to_owned())
    }
}

impl ConfigValue for Secret<String> {
    fn read(text: &str, _: u64) -> Option<Self> {
        Some(Self::new(text.to_owned()))
    }
}

/// A negative duration becomes zero.
impl ConfigValue for Duration {
    fn read(text: &str, unit_ms: u64) -> Option<Self> {
        Some(Self::from_millis(u64::read(text, unit_ms)?.saturating_mul(unit_ms)))
    }
}

/// None if the key is not set or empty.
impl<T: ConfigValue> ConfigValue for Option<T> {
    fn read(text: &str, unit_ms: u64) -> Option<Self> {
        if text.is_empty() { Some(None) } else { T::read(text, unit_ms).map(Some) }
    }

    fn absent() -> Option<Self> {
        Some(None)
    }
}

impl<T: ConfigValue> ConfigValue for Vec<T> {
    fn read(text: &str, unit_ms: u64) -> Option<Self> {
        elements(text).map(|element| T::read(element, unit_ms)).collect()
    }

    fn absent() -> Option<Self> {
        Some(Self::new())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostLimit {
    /// The host name or address, without brackets.
    pub host: String,
    pub count: usize,
}

impl ConfigValue for HostLimit {
    fn read(text: &str, _: u64) -> Option<Self> {
        let (host, count) = text.rsplit_once(':')?;
        let host = trimmed(host).trim_start_matches('[').trim_end_matches(']');
        let count = trimmed(count).parse().ok()?;
        (!host.is_empty()).then(|| Self { host: host.to_owned(), count })
    }
}

/// Splits a comma-separated list into its non-empty elements.
pub fn elements(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(trimmed).filter(|element| !element.is_empty())
}

/// Trims a text, including invisible characters that web pages and editors leave behind.
pub fn trimmed(text: &str) -> &str {
    let is_invisible = |c: char| matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
    text.trim_matches(|c: char| c.is_whitespace() || is_invisible(c))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Old segments are deleted.
    pub delete: bool,
    /// Only the last record of each key is kept.
    pub compact: bool,
}

impl ConfigValue for CleanupPolicy {
    fn read(text: &str, _: u64) -> Option<Self> {
        let has = |policy| elements(text).any(|element| element == policy);
        Some(Self { delete: has("delete"), compact: has("compact") })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// The codec of the producer.
    Producer,
    /// This codec for all batches.
    Codec(Compression),
}

impl ConfigValue for CompressionType {
    fn read(text: &str, _: u64) -> Option<Self> {
        match text {
            "producer" => Some(Self::Producer),
            codec => Compression::from_name(codec).map(Self::Codec),
        }
    }
}

/// Read by its id in the batch format.
impl ConfigValue for Compression {
    fn read(text: &str, _: u64) -> Option<Self> {
        Self::from_id(text.parse().ok()?)
    }
}

impl ConfigValue for TimestampType {
    fn read(text: &str, _: u64) -> Option<Self> {
        match text {
            "CreateTime" => Some(Self::CreateTime),
            "LogAppendTime" => Some(Self::LogAppendTime),
            _ => None,
        }
    }
}

/// What the balancer does by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalanceMode {
    Off,
    /// It reports its plan in health checks.
    Advise,
    /// It carries out its plan.
    On,
}

impl BalanceMode {
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Advise => "advise",
            Self::On => "on",
        }
    }
}

impl ConfigValue for BalanceMode {
    fn read(text: &str, _: u64) -> Option<Self> {
        [Self::Off, Self::Advise, Self::On].into_iter().find(|mode| mode.name() == text)
    }
}

/// How thoroughly a client's batch is checked before it is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordValidation {
    /// Every record, after decompression.
    #[default]
    Records,
    /// The header and checksum only.
    Batch,
}

impl ConfigValue for RecordValidation {
    fn read(text: &str, _: u64) -> Option<Self> {
        match text {
            "records" => Some(Self::Records),
            "batch" => Some(Self::Batch),
            _ => None,
        }
    }
}

impl ConfigValue for ConditionalAppend {
    fn read(text: &str, _: u64) -> Option<Self> {
        match text {
            "off" => Some(Self::Off),
            "optional" => Some(Self::Optional),
            "required" => Some(Self::Required),
            _ => None,
        }
    }
}

impl ConfigValue for SchemaValidationLevel {
    fn read(text: &str, _: u64) -> Option<Self> {
        match text {
            "none" => Some(Self::None),
            "id" => Some(Self::Id),
            "full" => Some(Self::Full),
            _ => None,
        }
    }
}

/// Confluent's classes for [`SubjectNameStrategy`], in its order.
pub(super) const SUBJECT_NAME_STRATEGIES: &[&str] = &[
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// The names from which a serializer derives the subject of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectNameStrategy {
    Topic,
    Record,
    TopicRecord,
}

impl ConfigValue for SubjectNameStrategy {
    fn read(text: &str, _: u64) -> Option<Self> {
        let index = SUBJECT_NAME_STRATEGIES.iter().position(|class| *class == text)?;
        [Self::Topic, Self::Record, Self::TopicRecord].get(index).copied()
    }
}

/// Kafka's selector that lets consumers read from the leader.
pub(super) const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";
/// Kafka's selector that lets consumers read from a replica in their rack.
pub(super) const RACK_AWARE_SELECTOR: &str =
    "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The replica from which consumers read (KIP-392).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaSelector {
    #[default]
    Leader,
    RackAware,
}

impl ConfigValue for ReplicaSelector {
    fn read(text: &str, _: u64) -> Option<Self> {
        match text {
            "" | LEADER_SELECTOR => Some(Self::Leader),
            RACK_AWARE_SELECTOR => Some(Self::RackAware),
            _ => None,
        }
    }

    fn absent() -> Option<Self> {
        Some(Self::Leader)
    }
}

/// How a coordinator assigns partitions to the members of a consumer group (KIP-848).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AssignorKind {
    /// Balances partitions evenly and minimises movement.
    Uniform,
    /// Assigns contiguous ranges, co-partitioning topics that have the same subscribers.
    Range,
}

impl AssignorKind {
    pub fn of_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|kind| kind.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

impl ConfigValue for AssignorKind {
    fn read(text: &str, _: u64) -> Option<Self> {
        Self::of_name(text)
    }
}

/// The directions in which a group may migrate between protocols while it has members of both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupMigrationPolicy {
    Disabled,
    /// Classic groups become consumer groups.
    Upgrade,
    /// Consumer groups become classic groups.
    Downgrade,
    #[default]
    Bidirectional,
}

impl GroupMigrationPolicy {
    pub const fn upgrades(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    pub const fn downgrades(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

impl ConfigValue for GroupMigrationPolicy {
    fn read(text: &str, _: u64) -> Option<Self> {
        let all = [
            ("disabled", Self::Disabled),
            ("upgrade", Self::Upgrade),
            ("downgrade", Self::Downgrade),
            ("bidirectional", Self::Bidirectional),
        ];
        all.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, it)| it)
    }
}
