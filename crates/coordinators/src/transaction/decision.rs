//! The input and the result of a decision about a transactional id.

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{ProducerId, Timestamp};

use super::metadata::{LAST_EPOCH, TransactionMetadata};
use super::request::TransactionResponse;
use super::settings::TransactionSettings;

pub(super) struct TransactionContext<'a> {
    pub(super) now: Timestamp,
    pub(super) settings: &'a TransactionSettings,
    /// The state of the transactional id; none if it is unknown.
    pub(super) known: Option<&'a TransactionMetadata>,
    /// The version of the request.
    pub(super) version: i16,
    pub(super) fresh_producer_id: Option<ProducerId>,
}

pub(super) enum TransactionDecision {
    Reply(TransactionResponse),
    /// The new state of the transaction, and the response.
    Become(TransactionMetadata, TransactionResponse),
    /// The state of the aborted transaction. The request is decided again after the abort.
    AbortAndWait(TransactionMetadata),
    /// The request waits until the current markers are written.
    Wait,
}

/// Checks that a producer holds a transactional id.
///
/// # Errors
/// INVALID_PRODUCER_ID_MAPPING if another producer id holds it, PRODUCER_FENCED if another epoch
/// does.
pub(super) fn check_holder(
    known: &TransactionMetadata,
    producer: ProducerIdentity,
) -> Result<(), ErrorCode> {
    let holder = known.holder();
    if producer.id != holder.id && producer.id != known.producer.id {
        return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    }
    // The last epoch is reserved for fencing, so no client has received it.
    if producer != holder || producer.epoch == LAST_EPOCH {
        return Err(ErrorCode::PRODUCER_FENCED);
    }
    Ok(())
}

/// Older clients know INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED.
pub(super) fn for_version(code: ErrorCode, version: i16, fenced_since: i16) -> ErrorCode {
    if code == ErrorCode::PRODUCER_FENCED && version < fenced_since {
        return ErrorCode::INVALID_PRODUCER_EPOCH;
    }
    code
}
