//! For how long a topic's removals can be undone, and until when its cleanup is paused.

use milena_protocol::codec::Text;
use milena_protocol::ids::Timestamp;

use super::resolve::ConfigResolver;
use super::tiering::TopicTiering;
use super::topic_keys as keys;
use crate::metadata::image::{BrokerImage, ConfigOverrides, MILENA_VERSION, NEWEST_LEVEL};
use crate::metadata::private::has_pending_purge;

/// The shortest pause of a restored topic's cleanup.
const LEAST_HOLD_MS: i64 = 24 * 3_600_000;

/// Returns a topic's `milena.undo.ms`.
pub fn undo_ms(resolver: &ConfigResolver<'_>, topic: &str) -> i64 {
    resolver.topic(topic, keys::MILENA_UNDO_MS)
}

/// Returns the `milena.undo.ms` of a topic that is not in the image, such as a deleted one.
pub fn undo_ms_with(resolver: &ConfigResolver<'_>, overrides: &ConfigOverrides) -> i64 {
    let key = keys::MILENA_UNDO_MS;
    resolver.with_own(overrides.get(key.name()).map(Text::as_str), key)
}

/// Whether the bucket keeps what a trim, retention, compaction or a switch-off removes from a
/// topic. A deleted topic stays for [`undo_ms`] in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalUndo {
    /// It keeps it for this many milliseconds, which are more than 0.
    Kept(i64),
    NotTiered,
    /// `milena.undo.ms` is 0.
    Disabled,
    /// A leader of the previous release would delete what is kept.
    UpgradeUnfinished,
    /// `max.compaction.lag.ms` is a deadline for erasure. Whatever is kept may hold a value that
    /// must be gone by then.
    Erased,
    /// A purge of the topic is not done yet.
    Purging,
}

impl RemovalUndo {
    pub fn of(resolver: &ConfigResolver<'_>, topic: &str) -> Self {
        match Self::configured(resolver, topic) {
            Self::NotTiered => Self::NotTiered,
            _ if has_pending_purge(resolver.image, topic) => Self::Purging,
            configured => configured,
        }
    }

    /// As [`Self::of`], without regard to a purge.
    pub(crate) fn configured(resolver: &ConfigResolver<'_>, topic: &str) -> Self {
        let tiering = TopicTiering::of(resolver, topic);
        if tiering.or_else(|| TopicTiering::of_switched_off(resolver, topic)).is_none() {
            return Self::NotTiered;
        }
        match undo_ms(resolver, topic) {
            _ if has_erasure_deadline(resolver, topic) => Self::Erased,
            0 => Self::Disabled,
            _ if !resolver.image.is_upgrade_finished() => Self::UpgradeUnfinished,
            ms => Self::Kept(ms),
        }
    }

    /// Whether trims and retention wait until the records are uploaded, so that the bucket can keep
    /// them for an undo, or for the groups of a restore.
    pub fn uploads_first(resolver: &ConfigResolver<'_>, topic: &str) -> bool {
        Self::uploads(resolver, topic)
            && matches!(Self::configured(resolver, topic), Self::Kept(_) | Self::UpgradeUnfinished)
    }

    /// Whether removed records stay in the manifest until no restored group would need them. A
    /// broker of the previous release never confirms that.
    pub(crate) fn awaits_groups(resolver: &ConfigResolver<'_>, topic: &str) -> bool {
        let is_upgraded = |broker: &BrokerImage| {
            broker.features.get(MILENA_VERSION).is_some_and(|(_, max)| *max >= NEWEST_LEVEL)
        };
        match Self::configured(resolver, topic) {
            Self::UpgradeUnfinished => {
                resolver.image.brokers().all(|it| it.fenced || is_upgraded(it))
            }
            undo => matches!(undo, Self::Kept(_)),
        }
    }

    /// Whether the topic's new records go to the bucket.
    pub fn uploads(resolver: &ConfigResolver<'_>, topic: &str) -> bool {
        TopicTiering::of(resolver, topic).is_some_and(|tiering| !tiering.is_copy_disabled)
    }

    /// Whether the bucket keeps the topic after its deletion.
    pub fn of_deletion(resolver: &ConfigResolver<'_>, topic: &str) -> Self {
        match undo_ms(resolver, topic) {
            _ if TopicTiering::of(resolver, topic).is_none() => Self::NotTiered,
            0 => Self::Disabled,
            ms => Self::Kept(ms),
        }
    }
}

fn has_erasure_deadline(resolver: &ConfigResolver<'_>, topic: &str) -> bool {
    resolver.topic(topic, keys::CLEANUP_POLICY).compact
        && resolver.topic(topic, keys::MAX_COMPACTION_LAG_MS) < i64::MAX
}

/// Until when `milena.cleanup.paused.until` keeps records from being removed, on the disks and in
/// the bucket. Uploaded records still leave the disks, and a trim still takes effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanupHold {
    pub retention_until: Option<Timestamp>,
    /// A deadline for erasure is never paused.
    pub compaction_until: Option<Timestamp>,
}

impl CleanupHold {
    pub fn of(resolver: &ConfigResolver<'_>, topic: &str) -> Self {
        let until = Timestamp(resolver.topic(topic, keys::MILENA_CLEANUP_PAUSED_UNTIL));
        let retention_until = (until.0 > 0).then_some(until);
        let compaction_until = retention_until.filter(|_| !has_erasure_deadline(resolver, topic));
        Self { retention_until, compaction_until }
    }

    pub fn pauses_retention(self, now: Timestamp) -> bool {
        Some(now) < self.retention_until
    }

    pub fn pauses_compaction(self, now: Timestamp) -> bool {
        Some(now) < self.compaction_until
    }

    /// Pauses the cleanup of a topic that is restored with these overrides. Its records may have
    /// expired while they were only in the bucket.
    pub fn begin(resolver: &ConfigResolver<'_>, overrides: &mut ConfigOverrides, now: Timestamp) {
        let key = keys::MILENA_CLEANUP_PAUSED_UNTIL;
        let earlier = resolver.with_own(overrides.get(key.name()).map(Text::as_str), key);
        let hold_ms = undo_ms_with(resolver, overrides).max(LEAST_HOLD_MS);
        let until = now.0.saturating_add(hold_ms).max(earlier);
        overrides.insert(key.name().into(), until.to_string().as_str().into());
    }
}

/// Rejects a new value that a node of the previous release, or of Apache Kafka, would ignore.
///
/// # Errors
/// The message for the client.
pub(crate) fn check_undo_keys(
    resolver: &ConfigResolver<'_>,
    before: &ConfigOverrides,
    after: &ConfigOverrides,
) -> Result<(), String> {
    let is_new = |key: &&str| after.get(*key).is_some_and(|value| before.get(*key) != Some(value));
    let keys = [keys::MILENA_UNDO_MS.name(), keys::MILENA_CLEANUP_PAUSED_UNTIL.name()];
    match keys.into_iter().find(is_new) {
        Some(key) if !resolver.image.is_upgrade_finished() => Err(format!(
            "{key} needs a higher feature level; upgrade all nodes, then run `milena cluster \
             features upgrade {MILENA_VERSION}={NEWEST_LEVEL}`"
        )),
        _ => Ok(()),
    }
}
