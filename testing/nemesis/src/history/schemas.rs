//! What clients of the schema registry saw, and its checker.
//!
//! The checker assumes that a subject is not used again after a hard delete, and that a schema is
//! not registered again once every version of it may be gone. Both would rightly start anew.

use std::collections::BTreeMap;
use std::time::Duration;

use SchemaAction::{ById, ByVersion, HardDelete, Lookup, LookupDeleted, Register, SoftDelete};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaAction {
    Register,
    SoftDelete,
    HardDelete,
    Lookup,
    /// A lookup that includes soft-deleted versions.
    LookupDeleted,
    ByVersion,
    ById,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaOutcome {
    Ok,
    /// A read has found nothing.
    Absent,
    /// A timeout, a lost connection or a retriable error. A write may take effect at any time.
    Unknown,
    /// Any other error, or a response with another schema.
    Unexpected(String),
}

/// A schema in a subject. Both are numbered by the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaEntry {
    pub subject: u64,
    pub schema: u64,
}

#[derive(Clone, Debug)]
pub struct SchemaOperation {
    pub action: SchemaAction,
    pub entry: SchemaEntry,
    pub outcome: SchemaOutcome,
    pub id: Option<u64>,
    pub version: Option<u64>,
    /// The index of the node that got the request.
    pub node: usize,
    pub invoked_at: Duration,
    pub completed_at: Duration,
}

impl SchemaAction {
    pub const ALL: [Self; 7] =
        [Register, SoftDelete, HardDelete, Lookup, LookupDeleted, ByVersion, ById];

    pub fn is_read(self) -> bool {
        !matches!(self, Register | SoftDelete | HardDelete)
    }

    /// Returns whether `read` misses a schema after this.
    fn hides_from(self, read: Self) -> bool {
        self == HardDelete || (self == SoftDelete && matches!(read, Lookup | ByVersion))
    }
}

impl SchemaOperation {
    /// Returns whether this may take effect after `other`.
    fn may_follow(&self, other: &Self) -> bool {
        self.outcome == SchemaOutcome::Unknown || self.completed_at > other.invoked_at
    }
}

/// Returns a line for each violation, which starts with the violated rule.
pub fn violations(history: &[SchemaOperation]) -> Vec<String> {
    let mut writes = BTreeMap::<_, Vec<_>>::new();
    let mut registration_counts = BTreeMap::<_, u64>::new();
    for write in history.iter().filter(|it| !it.action.is_read()) {
        writes.entry(write.entry).or_default().push(write);
        *registration_counts.entry(write.entry.subject).or_default() +=
            u64::from(write.action == Register);
    }
    let writes_of = |entry| writes.get(&entry).map_or(&[][..], Vec::as_slice);
    let mut found = [
        conflicts("two ids for a schema", history, |it| Some((it.entry.schema, it.id?))),
        conflicts("two schemas for an id", history, |it| Some((it.id?, it.entry.schema))),
        conflicts("two schemas for a version", history, |it| {
            Some(((it.entry.subject, it.version?), it.entry.schema))
        }),
        conflicts("two versions for a schema", history, |it| {
            let is_kept = writes_of(it.entry).iter().all(|write| write.action == Register);
            is_kept.then_some((it.entry, it.version?))
        }),
        falling_ids(history),
    ]
    .concat();
    for operation in history {
        if matches!(operation.outcome, SchemaOutcome::Unexpected(_)) {
            found.push(format!("unexpected response: {operation:?}"));
        } else if operation.action.is_read() {
            found.extend(wrong_read(operation, writes_of(operation.entry)));
        }
        if operation.version > registration_counts.get(&operation.entry.subject).copied() {
            found.push(format!("a version is skipped: {operation:?}"));
        }
    }
    found
}

/// Returns the successes that give a key another value than the first one did.
fn conflicts<Key: Ord>(
    rule: &str,
    history: &[SchemaOperation],
    key_and_value: impl Fn(&SchemaOperation) -> Option<(Key, u64)>,
) -> Vec<String> {
    let mut witnesses = BTreeMap::new();
    let conflict = |operation| {
        let (key, value) = key_and_value(operation)?;
        let (known, first) = *witnesses.entry(key).or_insert((value, operation));
        (value != known).then(|| format!("{rule}: {first:?} and {operation:?}"))
    };
    history.iter().filter(|it| it.outcome == SchemaOutcome::Ok).filter_map(conflict).collect()
}

/// A new schema's id exceeds all that were acknowledged before the first attempt to register it.
fn falling_ids(history: &[SchemaOperation]) -> Vec<String> {
    let mut registrations: Vec<_> = history.iter().filter(|it| it.action == Register).collect();
    registrations.sort_by_key(|it| it.invoked_at);
    let first_attempts: BTreeMap<_, _> =
        registrations.iter().rev().map(|it| (it.entry.schema, it.invoked_at)).collect();
    registrations.retain(|it| it.outcome == SchemaOutcome::Ok);
    registrations.sort_by_key(|it| it.id);
    let (mut found, mut higher_seen_at) = (Vec::new(), Duration::MAX);
    for registration in registrations.into_iter().rev() {
        if higher_seen_at < first_attempts[&registration.entry.schema] {
            found.push(format!("the id goes back: {registration:?}"));
        }
        higher_seen_at = higher_seen_at.min(registration.completed_at);
    }
    found
}

/// Checks a read against the writes of its entry.
fn wrong_read(read: &SchemaOperation, writes: &[&SchemaOperation]) -> Option<String> {
    let earlier = writes.iter().copied().filter(|write| read.may_follow(write));
    let registrations: Vec<_> = earlier.clone().filter(|it| it.action == Register).collect();
    let deletes: Vec<_> = earlier.filter(|it| it.action.hides_from(read.action)).collect();
    let (rule, contradicted, opposites) = match read.outcome {
        SchemaOutcome::Absent => ("an acknowledged schema is missing", registrations, deletes),
        // An id also resolves through other subjects, and on a node that lags behind a hard delete.
        SchemaOutcome::Ok if read.action == ById => return None,
        SchemaOutcome::Ok if registrations.is_empty() => {
            return Some(format!("a schema was never registered: {read:?}"));
        }
        SchemaOutcome::Ok => ("a deleted schema is served", deletes, registrations),
        _ => return None,
    };
    let is_final = |write: &&SchemaOperation| {
        !write.may_follow(read) && !opposites.iter().any(|it| it.may_follow(write))
    };
    contradicted.into_iter().find(is_final).map(|write| format!("{rule}: {read:?} after {write:?}"))
}
