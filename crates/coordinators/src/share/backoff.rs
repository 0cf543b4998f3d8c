//! How long a record waits after a failed delivery.

use std::time::Duration;

use milena_cluster::configs::{ConfigKey, ConfigValue, group_keys};
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_protocol::ids::Timestamp;

/// Added to each wait. Both a timestamp and the clock that it is compared with lack the fraction of
/// a millisecond.
pub(super) const ROUNDING_MS: i64 = 2;
/// More failures than any delivery limit allows. It bounds the work for a stored count.
const MAX_FAILURES: i16 = 64;

/// An exponential backoff. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryBackoff {
    /// The wait after the first failed delivery; zero disables the backoff.
    pub initial: Duration,
    /// The wait stops growing here. It does not shorten the first wait.
    pub max: Duration,
    /// The factor for each further failure, in thousandths.
    pub multiplier_permille: u32,
    /// The largest part of the wait that is added at random, in thousandths.
    pub jitter_permille: u32,
}

impl RetryBackoff {
    /// Returns the backoff of a group, from its settings `milena.share.retry.backoff.*`.
    pub fn of(image: &MetadataImage, group: &str) -> Self {
        let initial = group_keys::MILENA_SHARE_RETRY_BACKOFF_MS;
        if image.config_entry(ConfigResource::GROUP, group, initial.name()).is_none() {
            return Self::default();
        }
        let permille = |key: ConfigKey<f64>| (setting(image, group, key) * 1_000.0).round() as u32;
        Self {
            initial: setting(image, group, initial),
            max: setting(image, group, group_keys::MILENA_SHARE_RETRY_BACKOFF_MAX_MS),
            multiplier_permille: permille(group_keys::MILENA_SHARE_RETRY_BACKOFF_MULTIPLIER),
            jitter_permille: permille(group_keys::MILENA_SHARE_RETRY_BACKOFF_JITTER),
        }
    }

    pub fn is_enabled(self) -> bool {
        !self.initial.is_zero()
    }

    /// Returns the earliest and the latest time at which a record can be due.
    pub(super) fn due_between(self, failed_at: Timestamp, failures: i16) -> [Timestamp; 2] {
        if !self.is_enabled() {
            return [failed_at; 2];
        }
        let wait = self.wait_ms(failures);
        let jitter = wait.saturating_mul(self.jitter_permille.into()) / 1_000;
        let earliest = failed_at.0.saturating_add(wait).saturating_add(ROUNDING_MS);
        [Timestamp(earliest), Timestamp(earliest.saturating_add(jitter))]
    }

    /// Returns when a record is due. The jitter depends only on the time, so records that fail
    /// together stay one range, and their batch is sent once more instead of once for each.
    pub(super) fn due_at(self, failed_at: Timestamp, failures: i16) -> Timestamp {
        let [earliest, latest] = self.due_between(failed_at, failures);
        if earliest == latest {
            return earliest;
        }
        let jitter = mix(failed_at.0 as u64) % (latest.0.abs_diff(earliest.0) + 1);
        Timestamp(earliest.0 + jitter as i64)
    }

    fn wait_ms(self, failures: i16) -> i64 {
        let [initial, max] = [self.initial, self.max.max(self.initial)].map(|it| it.as_micros());
        let (mut wait, max) = (initial as u64, max as u64);
        for _ in 1..failures.min(MAX_FAILURES) {
            wait = (wait.saturating_mul(self.multiplier_permille.into()) / 1_000).min(max);
        }
        wait.div_ceil(1_000) as i64
    }
}

fn setting<T: ConfigValue>(image: &MetadataImage, group: &str, key: ConfigKey<T>) -> T {
    key.read(|it| it.normalised(image.config_entry(ConfigResource::GROUP, group, it.name)?))
}

/// The finalizer of SplitMix64.
fn mix(number: u64) -> u64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
