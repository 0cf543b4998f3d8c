//! EndTxn, with which a producer commits or aborts its transaction (KIP-890).
//!
//! The decision is final when its record is in the log. The producer gets its response then, and
//! the markers follow. Up to version 4 the epoch stays the same, so a retry cannot be distinguished
//! from the end of the next transaction. From version 5 on, each end bumps the epoch:
//!
//! | state | abort, old epoch | abort, current epoch | commit, old epoch | commit, current epoch |
//! | --- | --- | --- | --- | --- |
//! | Empty | fenced | an empty abort | fenced | INVALID_TXN_STATE |
//! | CompleteAbort | repeats the response | an empty abort | INVALID_TXN_STATE | INVALID_TXN_STATE |
//! | CompleteCommit | INVALID_TXN_STATE | an empty abort | repeats the response | INVALID_TXN_STATE |
//!
//! While the markers are being written, a retry gets the same response again, and the end of the
//! next transaction waits. Kafka rejects both with CONCURRENT_TRANSACTIONS.

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::api::end_txn::{EndTxnRequest, EndTxnResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{ProducerEpoch, ProducerId};

use super::decision::{TransactionContext, TransactionDecision, check_holder, for_version};
use super::metadata::{
    LAST_EPOCH, RAISES_EPOCH, TransactionEnd, TransactionMetadata, is_exhausted,
};
use super::request::TransactionResponse;
use super::rules::TransactionRules;
use super::state::TransactionState;

/// The first version in which the end of a transaction increases the epoch.
const FIRST_TO_RAISE: i16 = 5;

pub(super) fn decide<R: TransactionRules>(
    case: &TransactionContext<'_>,
    request: &EndTxnRequest,
) -> TransactionDecision {
    let reject = |code| TransactionDecision::Reply(rejected(case.version, code));
    if request.transactional_id.is_empty() {
        return reject(ErrorCode::INVALID_REQUEST);
    }
    let Some(known) = case.known else { return reject(ErrorCode::INVALID_PRODUCER_ID_MAPPING) };
    let producer = ProducerIdentity { id: request.producer_id, epoch: request.producer_epoch };
    let raises = case.version >= FIRST_TO_RAISE;
    if raises && is_retry(known, producer) {
        return TransactionDecision::Reply(repeat_response(case, known, request.committed));
    }
    if let Err(code) = check_holder(known, producer) {
        return reject(code);
    }
    match known.state {
        TransactionState::Ongoing => end::<R>(case, known, request.committed),
        _ if !raises => TransactionDecision::Reply(repeat_response(case, known, request.committed)),
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
            TransactionDecision::Wait
        }
        // The transaction is empty, so it cannot be committed. An abort is allowed for cleanup.
        _ if request.committed => reject(ErrorCode::INVALID_TXN_STATE),
        _ => end::<R>(case, known, false),
    }
}

/// Whether the request repeats the one that ended the previous transaction. If that end did not
/// increase the epoch, the previous epoch belonged to another producer, which must not get the
/// current one.
fn is_retry(known: &TransactionMetadata, producer: ProducerIdentity) -> bool {
    let is_ended = known.state.decision().or(known.state.outcome()).is_some()
        && known.client_version >= RAISES_EPOCH;
    let epoch_after = producer.epoch.0.checked_add(1).map(ProducerEpoch);
    let is_raised = producer.id == known.producer.id && epoch_after == Some(known.producer.epoch);
    let is_rotated = producer.id == known.previous_producer_id
        && producer.id != known.producer.id
        && is_exhausted(producer.epoch)
        && known.producer.epoch == ProducerEpoch(0);
    is_ended && (is_raised || is_rotated)
}

/// Repeats the response to the previous decision, which a retry cannot change.
fn repeat_response(
    case: &TransactionContext<'_>,
    known: &TransactionMetadata,
    is_commit: bool,
) -> TransactionResponse {
    let decided = known.state.decision().or(known.state.outcome());
    if decided != Some(is_commit) {
        return rejected(case.version, ErrorCode::INVALID_TXN_STATE);
    }
    // A producer that was fenced with the last epoch has to call InitProducerId.
    if known.holder().epoch == LAST_EPOCH {
        return rejected(case.version, ErrorCode::PRODUCER_FENCED);
    }
    accepted(known.holder())
}

fn end<R: TransactionRules>(
    case: &TransactionContext<'_>,
    known: &TransactionMetadata,
    is_commit: bool,
) -> TransactionDecision {
    let raises = case.version >= FIRST_TO_RAISE;
    let mut end = TransactionEnd {
        is_commit,
        version: if raises { RAISES_EPOCH } else { 0 },
        next_producer_id: ProducerId::NONE,
    };
    if raises && known.is_exhausted() {
        let Some(fresh) = case.fresh_producer_id else {
            return TransactionDecision::Reply(TransactionResponse::NeedsProducerId);
        };
        end.next_producer_id = fresh;
    }
    let next = known.ended::<R>(end, case.now);
    let holder = next.holder();
    TransactionDecision::Become(next, accepted(holder))
}

fn accepted(next: ProducerIdentity) -> TransactionResponse {
    TransactionResponse::EndTransaction(EndTxnResponse {
        producer_id: next.id,
        producer_epoch: next.epoch,
        ..Default::default()
    })
}

pub(super) fn rejected(version: i16, code: ErrorCode) -> TransactionResponse {
    TransactionResponse::EndTransaction(EndTxnResponse {
        error_code: for_version(code, version, 2),
        ..Default::default()
    })
}
