//! What clients of the ZooKeeper protocol saw, and the checker of the manual's guarantees.
//!
//! Versions order all writes of the register, so linearizability needs no search.

use std::collections::BTreeMap;
use std::time::Duration;

/// The value of the register at version 0. Every write has a value of its own.
pub const INITIAL_VALUE: u64 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessOutcome {
    Read,
    /// With the version that the response reports.
    Written(i32),
    Rejected,
    /// The write may take effect at any later time.
    Unknown,
}

/// A read of the register after a sync, or a compare-and-set that creates `version` if it succeeds.
#[derive(Clone, Copy, Debug)]
pub struct RegisterAccess {
    pub outcome: AccessOutcome,
    pub version: i32,
    pub value: u64,
    pub zxid: i64,
    pub invoked_at: Duration,
    pub completed_at: Duration,
}

/// One observation of a client. All times are on one clock.
#[derive(Clone, Debug)]
pub enum ZnodeEvent {
    Access(RegisterAccess),
    /// A client was entitled to believe that it held the lock.
    Tenure {
        token: i64,
        start: Duration,
        end: Duration,
    },
    /// A read by a session whose watch was set at `watched_version`.
    WatchedRead {
        watched_version: i32,
        version: i32,
        was_notified: bool,
    },
    /// A read of the ephemeral znode of a session that is open, or whose close was acknowledged.
    Ephemeral {
        session: i64,
        is_open: bool,
        exists: bool,
    },
    /// A client has learned that its session has expired.
    Expiry {
        session: i64,
        at: Duration,
        guaranteed_until: Duration,
    },
    /// A response had another zxid than the previous one of its session.
    Zxid {
        session: i64,
        previous: i64,
        zxid: i64,
    },
    Unexpected(String),
}

/// Returns a line for each violation, which starts with the violated rule.
///
/// With `keeps_sessions`, no session may expire, because clients could always reach a server.
pub fn violations(history: &[ZnodeEvent], keeps_sessions: bool) -> Vec<String> {
    let (mut found, mut accesses, mut tenures) = (Vec::new(), Vec::new(), Vec::new());
    for event in history {
        let mut require = |holds: bool, rule: &str| {
            found.extend((!holds).then(|| format!("{rule}: {event:?}")));
        };
        match *event {
            ZnodeEvent::Access(ref access) => accesses.push(access),
            ZnodeEvent::Tenure { token, start, end } => tenures.push((start, end, token)),
            ZnodeEvent::WatchedRead { watched_version, version, was_notified } => {
                require(was_notified || version <= watched_version, "a watch event is missing");
                require(!was_notified || version > watched_version, "a watch event has no cause");
            }
            ZnodeEvent::Ephemeral { is_open, exists, .. } => {
                require(exists || !is_open, "the znode of a live session is gone");
                require(!exists || is_open, "a znode outlives its session");
            }
            ZnodeEvent::Expiry { at, guaranteed_until, .. } => {
                require(at >= guaranteed_until && !keeps_sessions, "a live session expires");
            }
            ZnodeEvent::Zxid { previous, zxid, .. } => {
                require(zxid >= previous, "a session's zxid goes back");
            }
            ZnodeEvent::Unexpected(_) => require(false, "unexpected response"),
        }
    }
    tenures.sort_unstable();
    for pair in tenures.windows(2) {
        let ((_, earlier_end, earlier_token), (start, _, token)) = (pair[0], pair[1]);
        if token <= earlier_token {
            found.push(format!("the fencing token does not grow: {pair:?}"));
        }
        if start < earlier_end {
            found.push(format!("two clients hold the lock: {pair:?}"));
        }
    }
    accesses.sort_by_key(|access| access.completed_at);
    found.extend(unexplained_accesses(&accesses));
    found.extend(stale_accesses(&accesses));
    found
}

impl RegisterAccess {
    fn has_succeeded(&self) -> bool {
        matches!(self.outcome, AccessOutcome::Read | AccessOutcome::Written(_))
    }
}

/// Each version has one value, and its write explains every read and rejection of that version.
fn unexplained_accesses(accesses: &[&RegisterAccess]) -> Vec<String> {
    use AccessOutcome::{Read, Rejected, Unknown, Written};
    let mut values = BTreeMap::from([(0, INITIAL_VALUE)]);
    let mut writes = BTreeMap::<_, Vec<_>>::new();
    for access in accesses {
        if access.has_succeeded() {
            values.entry(access.version).or_insert(access.value);
        }
        if matches!(access.outcome, Written(_) | Unknown) {
            writes.entry(access.version).or_default().push(access);
        }
    }
    let violation = |access: &&RegisterAccess| {
        let value = values.get(&access.version).copied();
        let has_cause = writes.get(&access.version).into_iter().flatten().any(|write| {
            write.invoked_at <= access.completed_at && value.is_none_or(|it| it == write.value)
        });
        let rule = match access.outcome {
            Written(version) if version != access.version => "a write replaces another version",
            Read | Written(_) if value != Some(access.value) => "a version has two values",
            Read if access.version != 0 && !has_cause => "no write explains a read",
            Rejected if !has_cause => "no competing write explains a rejection",
            _ => return None,
        };
        Some(format!("{rule}: {access:?}"))
    };
    accesses.iter().filter_map(violation).collect()
}

/// Each success reflects those that completed before it began. They are sorted by completion.
fn stale_accesses(accesses: &[&RegisterAccess]) -> Vec<String> {
    let mut found = Vec::new();
    // The highest version and zxid up to each completion.
    let mut highest = vec![(None, 0, 0)];
    for access in accesses.iter().filter(|access| access.has_succeeded()) {
        let earlier_count = highest.partition_point(|it| it.0 < Some(access.invoked_at));
        let (_, version, zxid) = highest[earlier_count - 1];
        let is_write = access.outcome != AccessOutcome::Read;
        if access.version < version + i32::from(is_write) {
            found.push(format!("the version goes back: {access:?} after {version}"));
        }
        if access.zxid < zxid + i64::from(is_write) {
            found.push(format!("the zxid goes back: {access:?} after {zxid}"));
        }
        let (_, version, zxid) = highest[highest.len() - 1];
        highest.push((
            Some(access.completed_at),
            version.max(access.version),
            zxid.max(access.zxid),
        ));
    }
    found
}
