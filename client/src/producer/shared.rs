//! The state that a producer shares with its sender task.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, Semaphore};

use super::lane::{self, RecordAccumulator};
use super::options::ProducerOptions;
use super::transact::{CoordinatorCache, CoordinatorClient};
use super::transaction::TransactionManager;
use crate::client::Client;
use crate::error::ClientError;

/// The state that a producer shares with its sender task.
#[derive(Debug)]
pub(crate) struct ProducerShared {
    pub client: Client,
    pub options: ProducerOptions,
    pub lanes: Mutex<RecordAccumulator>,
    /// Wakes the sender: there is something to send, or a wait is over.
    pub wake: Notify,
    /// The free memory for records, in bytes.
    pub memory: Arc<Semaphore>,
    /// The state of the transaction, if the producer is transactional.
    pub transaction: Mutex<TransactionManager>,
    /// Held while partitions are added to the transaction.
    pub adding: Arc<tokio::sync::Mutex<()>>,
    /// The coordinators that the producer uses.
    pub coordinators: Arc<CoordinatorCache>,
}

impl ProducerShared {
    /// Locks the transaction. Where the queues are locked as well, this lock comes first.
    pub fn transaction(&self) -> MutexGuard<'_, TransactionManager> {
        self.transaction.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether records are written in transactions.
    pub fn is_transactional(&self) -> bool {
        self.options.transactional_id.is_some()
    }

    /// Gives up the queued records if the transaction has lost one: it can only be aborted.
    pub fn discard_if_failed(&self) {
        if !self.is_transactional() {
            return;
        }
        let loss = lane::lock(&self.lanes).loss();
        let spoilt = {
            let mut transaction = self.transaction();
            if let Some(error) = &loss {
                transaction.mark_failed(error);
            }
            transaction.failure()
        };
        if let Some(error) = spoilt {
            lane::lock(&self.lanes).give_up_queued(&error);
        }
    }

    /// Marks the transaction as failed.
    pub fn fail_transaction(&self, error: &ClientError) {
        self.transaction().mark_failed(error);
        self.discard_if_failed();
    }

    /// Returns the client for the transaction coordinator, if the producer is transactional.
    pub fn coordinator(&self) -> Option<CoordinatorClient> {
        Some(CoordinatorClient {
            client: self.client.clone(),
            id: self.options.transactional_id.clone()?,
            known: Arc::clone(&self.coordinators),
            patience: self.options.request_timeout.max(self.client.options().patience),
        })
    }
}
