//! The result of a decision about a group.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_protocol::error_code::ErrorCode;

pub(super) const MAX_KEY_TEXT: usize = i16::MAX as usize;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupError {
    pub code: ErrorCode,
    pub message: String,
}

impl GroupError {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

#[derive(Clone, Debug)]
pub struct GroupDecision<A> {
    /// Records to append as one atomic batch and replay before the next request. Empty if nothing
    /// changes or the request is rejected.
    pub records: Vec<CoordinatorRecord>,
    /// The response to send once they are committed.
    pub response: Result<A, GroupError>,
}

impl<A> GroupDecision<A> {
    pub(super) fn of(result: Result<(Vec<CoordinatorRecord>, A), GroupError>) -> Self {
        match result {
            Ok((records, response)) => Self { records, response: Ok(response) },
            Err(error) => Self { records: Vec::new(), response: Err(error) },
        }
    }
}
