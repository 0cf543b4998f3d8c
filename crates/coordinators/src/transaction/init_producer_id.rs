//! InitProducerId with a transactional id: the caller becomes its producer, and the previous one is
//! fenced (KIP-360).
//!
//! An open transaction is aborted first. Kafka then returns CONCURRENT_TRANSACTIONS; here the
//! request waits for the markers.

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::api::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{ProducerEpoch, ProducerId};

use super::decision::{TransactionContext, TransactionDecision, for_version};
use super::metadata::{LAST_EPOCH, TransactionMetadata, is_exhausted};
use super::request::TransactionResponse;
use super::rules::TransactionRules;
use super::state::TransactionState;

pub(super) fn decide<R: TransactionRules>(
    case: &TransactionContext<'_>,
    request: &InitProducerIdRequest,
) -> TransactionDecision {
    let reject = |code| TransactionDecision::Reply(rejected(case.version, code));
    if request.transactional_id.as_ref().is_none_or(|id| id.is_empty()) {
        return reject(ErrorCode::INVALID_REQUEST);
    }
    if request.transaction_timeout_ms <= 0
        || request.transaction_timeout_ms > case.settings.max_timeout_ms
    {
        return reject(ErrorCode::INVALID_TRANSACTION_TIMEOUT);
    }
    let Ok(expected) = expected(request) else { return reject(ErrorCode::INVALID_REQUEST) };
    let timeout_ms = request.transaction_timeout_ms;
    let Some(known) = case.known else {
        let first = |fresh| TransactionMetadata::first(fresh, timeout_ms, case.now);
        return with_fresh(case, |fresh| given(first(fresh)));
    };
    if known.state.decision().is_some() {
        return TransactionDecision::Wait;
    }
    if expected.is_some_and(|expected| !may_hold(known, expected)) {
        return reject(ErrorCode::PRODUCER_FENCED);
    }
    if known.state == TransactionState::Ongoing {
        return match expected {
            Some(expected) if expected != known.producer => {
                // A late request from before the transaction began must not abort it.
                let is_late = expected.epoch == known.last_epoch;
                let late = || TransactionDecision::Reply(granted(known.producer));
                if is_late { late() } else { reject(ErrorCode::PRODUCER_FENCED) }
            }
            _ => {
                let version = case.settings.transaction_version;
                TransactionDecision::AbortAndWait(known.fenced::<R>(version, case.now))
            }
        };
    }
    next_epoch::<R>(case, known, expected, timeout_ms)
}

/// The producer id and epoch with which the caller wants to continue, if any.
fn expected(request: &InitProducerIdRequest) -> Result<Option<ProducerIdentity>, ()> {
    let producer = ProducerIdentity { id: request.producer_id, epoch: request.producer_epoch };
    match (producer.id == ProducerId::NONE, producer.epoch == ProducerEpoch::NONE) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(producer)),
        _ => Err(()),
    }
}

/// Whether the caller's producer id is the current one, or the previous one whose epochs are
/// exhausted.
fn may_hold(known: &TransactionMetadata, expected: ProducerIdentity) -> bool {
    expected.id == known.producer.id
        || (expected.id == known.previous_producer_id && is_exhausted(expected.epoch))
}

/// Increases the epoch, or assigns a new producer id if the epochs are exhausted.
fn next_epoch<R: TransactionRules>(
    case: &TransactionContext<'_>,
    known: &TransactionMetadata,
    expected: Option<ProducerIdentity>,
    timeout_ms: i32,
) -> TransactionDecision {
    let current = known.producer;
    let last_epoch =
        if R::may_retry(expected.is_some()) { current.epoch } else { ProducerEpoch::NONE };
    let becomes = |producer, last_epoch| {
        given(known.with_new_producer(producer, last_epoch, timeout_ms, case.now))
    };
    let raised = ProducerIdentity {
        id: current.id,
        epoch: ProducerEpoch(current.epoch.0.saturating_add(1)),
    };
    match expected.map(|expected| expected.epoch) {
        Some(epoch) if epoch != current.epoch && epoch != known.last_epoch => {
            TransactionDecision::Reply(rejected(case.version, ErrorCode::PRODUCER_FENCED))
        }
        // This is a retry after a lost response; no other producer has received this epoch.
        Some(epoch) if epoch != current.epoch && current.epoch != LAST_EPOCH => {
            becomes(current, known.last_epoch)
        }
        _ if known.is_exhausted() => with_fresh(case, |fresh| {
            becomes(ProducerIdentity { id: fresh, epoch: ProducerEpoch(0) }, last_epoch)
        }),
        _ => becomes(raised, last_epoch),
    }
}

fn with_fresh(
    case: &TransactionContext<'_>,
    then: impl FnOnce(ProducerId) -> TransactionDecision,
) -> TransactionDecision {
    case.fresh_producer_id
        .map_or(TransactionDecision::Reply(TransactionResponse::NeedsProducerId), then)
}

fn given(transaction: TransactionMetadata) -> TransactionDecision {
    let producer = transaction.producer;
    TransactionDecision::Become(transaction, granted(producer))
}

fn granted(producer: ProducerIdentity) -> TransactionResponse {
    TransactionResponse::InitProducerId(InitProducerIdResponse {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        ..Default::default()
    })
}

pub(super) fn rejected(version: i16, code: ErrorCode) -> TransactionResponse {
    TransactionResponse::InitProducerId(InitProducerIdResponse {
        error_code: for_version(code, version, 4),
        producer_epoch: ProducerEpoch::NONE,
        ..Default::default()
    })
}
