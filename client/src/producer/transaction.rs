//! The state of a producer's transactions: which calls are allowed now, and what an error means. No
//! socket and no clock: `transact` talks to the coordinator and reports the results here.
//!
//! ```text
//! new ── init ──► ready ── begin ──► open ── commit, abort ──► ending ──► ready
//!                   ▲                  │ an error                │
//!                   │                  ▼                         ▼ a fence
//!                   └──── abort ── spoilt                       over
//! ```

use std::collections::BTreeSet;

use milena_protocol::error_code::ErrorCode;

use super::lane::ProducerIdentity;
use crate::consumer::Key;
use crate::error::{ClientError, Refused};

/// How to end a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionResult {
    Commit,
    Abort,
}

/// The state of a producer's transactions.
#[derive(Debug, Default)]
pub struct TransactionManager {
    phase: TransactionPhase,
    identity: Option<ProducerIdentity>,
    /// The broker raises the epoch with each transaction and adds partitions by itself (KIP-890).
    is_implicit: bool,
    /// The coordinator may know of the transaction: records were sent that make the broker add
    /// partitions, or partitions were added explicitly.
    is_known: bool,
    /// Sequences may have a gap, so the next transaction needs a new epoch.
    needs_epoch: bool,
    /// The partitions that were added to the transaction.
    added: BTreeSet<Key>,
}

#[derive(Clone, Debug, Default)]
enum TransactionPhase {
    #[default]
    New,
    Ready,
    Open,
    /// The transaction can only be aborted.
    AbortOnly(ClientError),
    /// A request to end the transaction was sent and may not have had a response. Only the same
    /// request may be repeated.
    Ending(TransactionResult),
    Fatal(ClientError),
}

impl TransactionManager {
    /// Returns the identity for new batches; `None` while no transaction is open.
    pub fn identity(&self) -> Option<ProducerIdentity> {
        self.identity.filter(|_| matches!(self.phase, TransactionPhase::Open))
    }

    /// Returns the identity for requests to the coordinator.
    ///
    /// # Errors
    /// Before the first [`TransactionManager::initialised`].
    pub fn name(&self) -> Result<ProducerIdentity, ClientError> {
        self.identity.ok_or(misused("transactions are not initialised"))
    }

    /// Returns whether the broker adds partitions by itself.
    pub fn is_implicit(&self) -> bool {
        self.is_implicit
    }

    /// Returns whether the next transaction needs a new epoch.
    pub fn needs_epoch(&self) -> bool {
        self.needs_epoch && !self.is_implicit
    }

    /// Checks that the producer may request its identity.
    ///
    /// # Errors
    /// When it already has one, or is fenced.
    pub fn may_initialise(&self) -> Result<(), ClientError> {
        match &self.phase {
            TransactionPhase::New => Ok(()),
            TransactionPhase::Fatal(error) => Err(error.clone()),
            _ => Err(misused("transactions are already initialised")),
        }
    }

    /// Stores the identity of the producer.
    pub fn initialised(&mut self, identity: ProducerIdentity, is_implicit: bool) {
        self.identity = Some(identity);
        self.is_implicit = is_implicit;
        self.needs_epoch = false;
        self.phase = TransactionPhase::Ready;
    }

    /// Opens a transaction.
    ///
    /// # Errors
    /// When one is already open, or the producer cannot open one.
    pub fn begin(&mut self) -> Result<(), ClientError> {
        match &self.phase {
            TransactionPhase::Ready => {
                self.phase = TransactionPhase::Open;
                Ok(())
            }
            TransactionPhase::New => Err(misused("transactions are not initialised")),
            TransactionPhase::Fatal(error) => Err(error.clone()),
            TransactionPhase::Open
            | TransactionPhase::AbortOnly(_)
            | TransactionPhase::Ending(_) => Err(misused("a transaction is already open")),
        }
    }

    /// Checks that a record or offset may join the transaction.
    ///
    /// # Errors
    /// When none is open, or it can only be aborted.
    pub fn take(&mut self) -> Result<(), ClientError> {
        match &self.phase {
            TransactionPhase::Open => {
                self.is_known |= self.is_implicit;
                Ok(())
            }
            TransactionPhase::AbortOnly(error) | TransactionPhase::Fatal(error) => {
                Err(error.clone())
            }
            TransactionPhase::New | TransactionPhase::Ready | TransactionPhase::Ending(_) => {
                Err(misused("no transaction is open"))
            }
        }
    }

    /// Records a failure: from now on the transaction can only be aborted, or the producer is
    /// fenced.
    pub fn mark_failed(&mut self, error: &ClientError) {
        if error.ends_producer() {
            self.phase = TransactionPhase::Fatal(error.clone());
        } else if matches!(
            self.phase,
            TransactionPhase::Open | TransactionPhase::Ending(TransactionResult::Commit)
        ) {
            self.needs_epoch = true;
            self.phase = TransactionPhase::AbortOnly(error.clone());
        }
    }

    /// Returns the error that made the transaction abort-only or the producer unusable, if any.
    pub fn failure(&self) -> Option<ClientError> {
        match &self.phase {
            TransactionPhase::AbortOnly(error) | TransactionPhase::Fatal(error) => {
                Some(error.clone())
            }
            TransactionPhase::New
            | TransactionPhase::Ready
            | TransactionPhase::Open
            | TransactionPhase::Ending(_) => None,
        }
    }

    /// Starts ending the transaction. Returns whether to contact the coordinator, which does not
    /// know of an empty transaction.
    ///
    /// # Errors
    /// When none is open, it can no longer be committed, or the producer is fenced.
    pub fn end(&mut self, end: TransactionResult) -> Result<bool, ClientError> {
        match (&self.phase, end) {
            (TransactionPhase::Fatal(error), _)
            | (TransactionPhase::AbortOnly(error), TransactionResult::Commit) => {
                return Err(error.clone());
            }
            (TransactionPhase::Open | TransactionPhase::AbortOnly(_), _) => {}
            (TransactionPhase::Ending(before), end) if *before == end => {}
            (TransactionPhase::Ending(_), _) => {
                return Err(misused("the transaction is already being committed or aborted"));
            }
            (TransactionPhase::New | TransactionPhase::Ready, _) => {
                return Err(misused("no transaction is open"));
            }
        }
        self.phase = TransactionPhase::Ending(end);
        Ok(self.is_known)
    }

    /// Completes the end of the transaction. `next` is the identity for the next one, if it
    /// changes.
    pub fn ended(&mut self, next: Option<ProducerIdentity>) {
        self.identity = next.or(self.identity);
        self.is_known = false;
        self.added.clear();
        self.phase = TransactionPhase::Ready;
    }

    /// Returns whether a partition may be written to.
    pub fn has(&self, key: &Key) -> bool {
        self.is_implicit || self.added.contains(key)
    }

    /// Records that the coordinator knows of the transaction, through these partitions or, if
    /// `keys` is empty, through a group's offsets.
    pub fn add(&mut self, keys: impl IntoIterator<Item = Key>) {
        self.is_known = true;
        self.added.extend(keys);
    }
}

fn misused(what: &'static str) -> ClientError {
    ClientError::Misused { what }
}

/// Converts a coordinator's error. Every code for an old epoch means that the producer is fenced.
pub fn rejected(rejected: Refused, what: &str) -> ClientError {
    let code = match rejected.code {
        ErrorCode::INVALID_PRODUCER_EPOCH => ErrorCode::PRODUCER_FENCED,
        code => code,
    };
    Refused { code, message: rejected.message }.of(what)
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{ProducerEpoch, ProducerId};

    use super::*;

    const FIRST: ProducerIdentity =
        ProducerIdentity { producer_id: ProducerId(7), producer_epoch: ProducerEpoch(0) };
    const NEXT: ProducerIdentity =
        ProducerIdentity { producer_id: ProducerId(7), producer_epoch: ProducerEpoch(1) };

    fn ready() -> TransactionManager {
        let mut transaction = TransactionManager::default();
        transaction.initialised(FIRST, true);
        transaction
    }

    fn error(code: ErrorCode) -> ClientError {
        rejected(Refused { code, message: None }, "writing")
    }

    /// Records are never written outside of a transaction or under an old epoch.
    #[test]
    fn records_belong_to_an_open_transaction() {
        let mut transaction = TransactionManager::default();
        assert!(transaction.begin().is_err() && transaction.take().is_err());
        transaction.initialised(FIRST, true);
        assert!(transaction.may_initialise().is_err());
        assert!(transaction.take().is_err() && transaction.identity().is_none());
        transaction.begin().unwrap();
        assert_eq!(transaction.identity(), Some(FIRST));
        assert!(transaction.begin().is_err());
        transaction.take().unwrap();
        assert!(transaction.end(TransactionResult::Commit).unwrap());
        assert!(transaction.identity().is_none(), "the transaction is being ended");
        transaction.ended(Some(NEXT));
        transaction.begin().unwrap();
        assert_eq!(transaction.identity(), Some(NEXT));
        assert!(
            !transaction.end(TransactionResult::Abort).unwrap(),
            "the coordinator does not know of it"
        );
    }

    #[test]
    fn a_transaction_with_a_missing_record_can_only_be_aborted() {
        let mut transaction = ready();
        transaction.begin().unwrap();
        transaction.take().unwrap();
        transaction.mark_failed(&error(ErrorCode::MESSAGE_TOO_LARGE));
        assert!(transaction.take().is_err() && transaction.identity().is_none());
        assert!(transaction.end(TransactionResult::Commit).is_err());
        assert!(transaction.end(TransactionResult::Abort).unwrap());
        transaction.ended(Some(NEXT));
        transaction.begin().unwrap();
        transaction.take().unwrap();
    }

    /// A commit that got no response may have succeeded, so it must not be followed by an abort.
    #[test]
    fn an_end_without_a_response_is_retried() {
        let mut transaction = ready();
        transaction.begin().unwrap();
        transaction.take().unwrap();
        assert!(transaction.end(TransactionResult::Commit).unwrap());
        assert!(transaction.end(TransactionResult::Abort).is_err());
        assert!(transaction.end(TransactionResult::Commit).unwrap());
    }

    #[test]
    fn a_fenced_producer_cannot_write_again() {
        let mut transaction = ready();
        transaction.begin().unwrap();
        transaction.mark_failed(&error(ErrorCode::INVALID_PRODUCER_EPOCH));
        for rejected in [
            transaction.take().unwrap_err(),
            transaction.end(TransactionResult::Abort).unwrap_err(),
            transaction.begin().unwrap_err(),
            transaction.may_initialise().unwrap_err(),
        ] {
            assert_eq!(rejected.code(), Some(ErrorCode::PRODUCER_FENCED));
        }
    }

    /// A broker without KIP-890 rejects partitions that were not added.
    #[test]
    fn partitions_are_added_again_in_each_transaction() {
        let key: Key = ("t".into(), 0.into());
        let mut transaction = TransactionManager::default();
        transaction.initialised(FIRST, false);
        transaction.begin().unwrap();
        assert!(!transaction.has(&key));
        transaction.take().unwrap();
        assert!(
            !transaction.end(TransactionResult::Abort).unwrap(),
            "such a broker has nothing to abort"
        );
        transaction.ended(None);
        transaction.begin().unwrap();
        transaction.add([key.clone()]);
        assert!(transaction.has(&key) && transaction.end(TransactionResult::Commit).unwrap());
        transaction.ended(None);
        assert!(!transaction.has(&key));
        assert!(ready().has(&key), "a newer broker adds partitions by itself");
    }
}
