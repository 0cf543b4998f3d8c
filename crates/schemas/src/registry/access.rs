//! Maps subjects to Kafka's ACLs, so that the permissions for a topic cover its schemas.

use std::collections::HashSet;

use super::error::{Operation, Permission, RegistryError, code};
use super::state::Registry;
use super::version::Version;
use crate::context;

/// The most versions that are visited to find a readable one with a reference to another.
const MAX_REFERRERS: usize = 10_000;

/// Whether the caller may do an operation to a topic or, without one, to the cluster.
pub type Access<'a> = &'a dyn Fn(Operation, Option<&str>) -> bool;

/// Returns the topic whose ACLs apply to a subject: its name without the context, and without
/// `-key` or `-value`. A scope that is not a subject has none.
pub fn topic_of(subject: &str) -> Option<&str> {
    let name = Some(context::split(subject).1).filter(|name| !name.is_empty())?;
    let topic = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
    Some(topic.filter(|topic| !topic.is_empty()).unwrap_or(name))
}

pub(super) fn sees(access: Access<'_>, subject: &str) -> bool {
    access(Operation::Describe, topic_of(subject))
}

pub(super) fn check(
    access: Access<'_>,
    operation: Operation,
    scope: &str,
) -> Result<(), RegistryError> {
    if access(operation, topic_of(scope)) { Ok(()) } else { Err(denial(operation, scope)) }
}

pub(super) fn denial(operation: Operation, scope: &str) -> RegistryError {
    let topic = topic_of(scope);
    let resource = topic.map_or_else(|| "the cluster".to_owned(), |it| format!("the topic '{it}'"));
    let message = format!("Not authorized: this needs the permission {operation:?} on {resource}.");
    let denied = Some(Permission { operation, topic: topic.map(str::to_owned) });
    RegistryError { denied, ..RegistryError::new(code::DENIED, message) }
}

/// As [`denial`], for a version that was requested by its id. The caller does not learn its name.
pub(super) fn hidden(version: &Version) -> RegistryError {
    let message = "Not authorized: this needs the permission Describe on the topic of a subject \
                   that has the schema.";
    RegistryError { message: message.to_owned(), ..denial(Operation::Describe, &version.subject) }
}

impl Registry {
    /// Whether the caller may read a version: it sees its subject, or that of a version which
    /// cannot be parsed without it.
    pub fn may_read(&self, access: Access<'_>, version: &Version) -> bool {
        if sees(access, &version.subject) {
            return true;
        }
        let (mut pending, mut visited) = (vec![version], HashSet::new());
        while let Some(version) = pending.pop() {
            for referrer in self.referrers(version) {
                if visited.len() >= MAX_REFERRERS {
                    return false;
                }
                if visited.insert(referrer.key()) {
                    if sees(access, &referrer.subject) {
                        return true;
                    }
                    pending.push(referrer);
                }
            }
        }
        false
    }

    /// Whether the caller may be allowed to read some version of a subject.
    pub(super) fn may_search(&self, access: Access<'_>, subject: &str) -> bool {
        sees(access, subject) || self.referrers.first(&|it| (*it.0).cmp(subject)).is_some()
    }
}
