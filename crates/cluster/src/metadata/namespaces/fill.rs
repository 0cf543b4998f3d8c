//! How close a namespace is to its limits on bytes.
//!
//! One broker adds up the sizes that all brokers report, and has the controller store each change
//! of level. So the limits are soft, by some seconds of traffic.

use serde::{Deserialize, Serialize};

use super::definition::Limits;

/// For each level, the percentage of the limit at which it begins, and below which it ends.
const THRESHOLDS: [(FillLevel, u128, u128); 2] =
    [(FillLevel::Full, 100, 95), (FillLevel::High, 80, 75)];
/// The space beyond a limit for the records that a full namespace still takes, as a percentage of
/// the limit and at least.
const RESERVE: (u64, u64) = (10, 1 << 20);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FillLevel {
    #[default]
    Normal,
    High,
    /// Its topics reject new records, except those that let them shrink, such as tombstones.
    Full,
    /// It has used up the reserve for those too.
    Exceeded,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fill {
    pub disk: FillLevel,
    pub bucket: FillLevel,
}

/// The size of a namespace, as its [`Limits`] count it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredBytes {
    pub disk: u64,
    pub bucket: u64,
    /// Whether the leaders of all its partitions have reported.
    pub is_complete: bool,
}

/// A change of level. Its JSON is part of the wire protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FillReport {
    pub namespace: String,
    /// The limits with which the sizes were compared.
    pub limits: Limits,
    pub fill: Fill,
}

impl FillLevel {
    fn next(self, limit: Option<u64>, bytes: u64, is_complete: bool) -> Self {
        let Some(limit) = limit else { return Self::Normal };
        let (percent, min_bytes) = RESERVE;
        if bytes.saturating_sub(limit) >= (limit / 100 * percent).max(min_bytes) {
            return Self::Exceeded;
        }
        let reached = THRESHOLDS.into_iter().find(|(level, begins, ends)| {
            let percent = if self >= *level { ends } else { begins };
            u128::from(bytes) * 100 >= u128::from(limit) * percent
        });
        let measured = reached.map_or(Self::Normal, |(level, ..)| level);
        if is_complete { measured } else { measured.max(self) }
    }
}

impl Fill {
    /// The levels after a measurement. An incomplete one lowers none that has a limit.
    #[must_use]
    pub fn next(self, limits: Limits, stored: StoredBytes) -> Self {
        Self {
            disk: self.disk.next(limits.disk, stored.disk, stored.is_complete),
            bucket: self.bucket.next(limits.bucket, stored.bucket, stored.is_complete),
        }
    }

    pub fn is_full(self) -> bool {
        self.disk.max(self.bucket) >= FillLevel::Full
    }
}
