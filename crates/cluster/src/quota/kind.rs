//! The kinds of quotas.

use super::meter::QuotaRule;
use crate::replica::quota::QuotaWindows;

/// The resource that a user or client id quota limits. IP addresses have a separate quota for new
/// connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum QuotaKind {
    /// Bytes of produce requests per second.
    Produce,
    /// Bytes of fetched records per second.
    Fetch,
    /// The processor time of requests, in percent of one core.
    Request,
    /// Partitions that are created and deleted per second.
    ControllerMutation,
}

impl QuotaKind {
    pub const ALL: [Self; 4] =
        [Self::Produce, Self::Fetch, Self::Request, Self::ControllerMutation];

    /// Returns the key under which the metadata stores the quota.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
        }
    }

    /// The rule for a limit per second. Clients are measured over these windows.
    pub fn rule(self, per_second: f64, windows: QuotaWindows) -> QuotaRule {
        match self {
            Self::Produce | Self::Fetch => QuotaRule::averaged(per_second, windows),
            Self::Request => QuotaRule::averaged(per_second, windows).with_short_waits(windows),
            Self::ControllerMutation => QuotaRule::bucket(per_second, windows),
        }
    }
}
