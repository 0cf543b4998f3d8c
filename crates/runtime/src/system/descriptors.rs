//! Shares the file descriptors of this process between logs and connections.
//!
//! Logs get as many as they need, but at most half of all; connections get the rest. Connections
//! must not take the descriptors of logs, because a log that cannot be opened is not synced.

use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::platform::MAX_DESCRIPTOR_LIMIT;

/// Reserved for listeners, checkpoints and connections to other nodes.
const RESERVED_DESCRIPTORS: usize = 128;
/// Further descriptors of logs, for segments that are being rolled, read or compacted.
const ACTIVE_LOG_DESCRIPTORS: usize = 64;
/// The largest number of connections of one HTTP listener.
const MAX_PER_HTTP_LISTENER: usize = 1024;
/// The largest number of HTTP connections.
const MAX_HTTP: usize = 4 * MAX_PER_HTTP_LISTENER;
/// The bounds of [`DescriptorAllocation::provisional`].
const MIN_PROVISIONAL: usize = 8;
const MAX_PROVISIONAL: usize = 512;
/// The maximum for logs and for connections each, however high the system's limit is.
const MAX_DESCRIPTORS: usize = 1 << 19;
/// The minimum for logs and for each kind of connection.
const MIN_DESCRIPTORS: usize = 16;

/// The descriptors for each use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescriptorAllocation {
    /// Files that logs may keep open.
    pub logs: usize,
    /// Connections of clients and other nodes that speak Kafka's protocol.
    pub connections: usize,
    /// The connections of all HTTP and schema registry listeners.
    pub http: usize,
    /// Connections beyond the limits that may be from nodes. As many rejected ones may be held open
    /// to slow down their clients.
    pub provisional: usize,
}

impl DescriptorAllocation {
    /// The allocation on a node with this many logs.
    pub fn with_logs(logs: usize) -> Self {
        Self::of(limit(), logs)
    }

    /// The connections of each of this many HTTP and schema registry listeners.
    pub fn per_http_listener(self, listeners: usize) -> usize {
        (self.http / listeners.max(1)).clamp(1, MAX_PER_HTTP_LISTENER)
    }

    fn of(limit: usize, logs: usize) -> Self {
        let at_most = |part: usize, wanted: usize| wanted.min(limit / part).max(MIN_DESCRIPTORS);
        // A log has one file open while it is written to.
        let logs = at_most(2, logs.saturating_add(ACTIVE_LOG_DESCRIPTORS).min(MAX_DESCRIPTORS));
        let http = at_most(16, MAX_HTTP);
        let provisional = (limit / 32).clamp(MIN_PROVISIONAL, MAX_PROVISIONAL);
        let reserved = 2 * provisional + at_most(8, RESERVED_DESCRIPTORS);
        let rest = limit.saturating_sub(logs + http + reserved);
        Self { logs, connections: rest.clamp(MIN_DESCRIPTORS, MAX_DESCRIPTORS), http, provisional }
    }
}

/// Raises the limit as far as this process may. The default of a shell is low for the sake of
/// programs that use `select`.
pub fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let highest = maximum.into_iter().chain(MAX_DESCRIPTOR_LIMIT).min();
    let current = current.zip(highest).map(|(current, highest)| current.max(highest));
    // If this fails, the old limit remains.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}

/// Whether an operation failed because no descriptor is left.
pub fn are_exhausted(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

fn limit() -> usize {
    let current = getrlimit(Resource::Nofile).current;
    current.map_or(usize::MAX, |current| usize::try_from(current).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients must not be able to keep logs from being opened and synced.
    #[test]
    fn shares_fit_into_the_limit() {
        for limit in [128, 256, 1024, 1 << 20, usize::MAX] {
            for logs in [0, 100, 10_000, usize::MAX] {
                let shares = DescriptorAllocation::of(limit, logs);
                let DescriptorAllocation { logs, connections, http, provisional } = shares;
                assert!(3 * shares.per_http_listener(3) <= http, "{limit}");
                assert!(logs + connections + http + 2 * provisional <= limit, "{limit}");
                assert!(logs.min(connections).min(http) >= MIN_DESCRIPTORS, "{limit}");
            }
        }
    }

    #[test]
    fn connections_get_what_logs_do_not_need() {
        assert!(DescriptorAllocation::of(1024, 10).connections > 690);
        assert_eq!(DescriptorAllocation::of(1024, 10_000).logs, 512);
    }
}
