//! The transactional methods of [`Producer`].

use super::lane;
use super::send::Producer;
use super::transact::CoordinatorClient;
use super::transaction::TransactionResult;
use crate::error::ClientError;
use crate::group::{GroupMetadata, Offsets};

impl Producer {
    /// Fences every earlier producer with the same transactional id and aborts its open
    /// transaction. Call it once, before the first transaction.
    ///
    /// # Errors
    /// When the producer has no transactional id, or its coordinator does not respond or rejects
    /// the request.
    pub async fn init_transactions(&self) -> Result<(), ClientError> {
        let coordinator = self.coordinator()?;
        self.shared.transaction().may_initialise()?;
        let timeout = self.shared.options.transaction_timeout;
        match coordinator.initialise(timeout, None).await {
            Ok((identity, is_implicit)) => {
                self.shared.transaction().initialised(identity, is_implicit);
                Ok(())
            }
            Err(error) => {
                self.shared.fail_transaction(&error);
                Err(error)
            }
        }
    }

    /// Begins a transaction: records sent from now on belong to it.
    ///
    /// # Errors
    /// When one is already open, transactions are not initialised, or the producer is fenced.
    pub fn begin_transaction(&self) -> Result<(), ClientError> {
        self.shared.transaction().begin()
    }

    /// Commits a group's offsets as part of the transaction. An offset is that of the next record
    /// to read.
    ///
    /// The consumer must not commit automatically, and must seek back after an abort. Take its
    /// metadata right after the poll, and abort if the epoch is −1: the coordinator does not fence
    /// a commit that names no member. [`Pipeline`](crate::pipeline::Pipeline) does all of this.
    ///
    /// # Errors
    /// When no transaction is open, or a coordinator does not respond or rejects the request, for
    /// example because the consumer is no longer a member. The transaction can then only be
    /// aborted.
    pub async fn send_offsets(
        &self,
        offsets: &Offsets,
        group: &GroupMetadata,
    ) -> Result<(), ClientError> {
        let coordinator = self.coordinator()?;
        if offsets.is_empty() {
            return Ok(());
        }
        let (identity, is_implicit) = {
            let mut transaction = self.shared.transaction();
            transaction.take()?;
            (transaction.name()?, transaction.is_implicit())
        };
        let outcome = async {
            if !is_implicit {
                coordinator.add_offsets(identity, group).await?;
                self.shared.transaction().add([]);
            }
            coordinator.commit_offsets(identity, is_implicit, offsets, group).await
        };
        outcome.await.inspect_err(|error| self.shared.fail_transaction(error))
    }

    /// Sends all queued records, and commits the transaction once they are acknowledged. Do not
    /// send records during this call.
    ///
    /// # Errors
    /// - When a record was lost: only [`Producer::abort_transaction`] is possible.
    /// - When another producer has fenced this one ([`ClientError::ends_producer`]).
    /// - When the coordinator does not respond: the outcome is unknown, and this method may be
    ///   called again.
    pub async fn commit_transaction(&self) -> Result<(), ClientError> {
        let coordinator = self.coordinator()?;
        self.shared.discard_if_failed();
        self.settle_queued().await;
        self.shared.discard_if_failed();
        self.end(&coordinator, TransactionResult::Commit).await
    }

    /// Aborts the transaction. Queued records are discarded, and consumers that read only committed
    /// records never see those already sent.
    ///
    /// # Errors
    /// When no transaction is open, the producer is fenced, or the coordinator does not respond; in
    /// the last case this method may be called again.
    pub async fn abort_transaction(&self) -> Result<(), ClientError> {
        let coordinator = self.coordinator()?;
        self.shared.fail_transaction(&ClientError::Aborted);
        // Requests in flight must return before the transaction ends.
        self.settle_queued().await;
        let _nothing_is_added = self.shared.adding.lock().await;
        self.end(&coordinator, TransactionResult::Abort).await
    }

    fn coordinator(&self) -> Result<CoordinatorClient, ClientError> {
        let what = "the producer has no transactional id";
        self.shared.coordinator().ok_or(ClientError::Misused { what })
    }

    async fn end(
        &self,
        coordinator: &CoordinatorClient,
        end: TransactionResult,
    ) -> Result<(), ClientError> {
        let (is_known, identity, is_implicit, needs_epoch) = {
            let mut transaction = self.shared.transaction();
            let is_known = transaction.end(end)?;
            let needs_epoch = transaction.needs_epoch();
            (is_known, transaction.name()?, transaction.is_implicit(), needs_epoch)
        };
        let outcome = async {
            let mut next = None;
            if is_known {
                next = coordinator.end(identity, end, is_implicit).await?;
            }
            if needs_epoch {
                // Sequences have a gap, and this broker does not raise the epoch by itself.
                let timeout = self.shared.options.transaction_timeout;
                next = Some(coordinator.initialise(timeout, Some(identity)).await?.0);
            }
            Ok(next)
        };
        match outcome.await {
            Ok(next) => {
                let is_renamed = next.is_some_and(|next| next != identity);
                lane::lock(&self.shared.lanes).reset_after_transaction(is_renamed);
                let mut transaction = self.shared.transaction();
                if needs_epoch && let Some(next) = next {
                    transaction.initialised(next, is_implicit);
                }
                transaction.ended(next);
                tracing::debug!(transactional_id = coordinator.id, ?end, "transaction ended");
                Ok(())
            }
            Err(error) => {
                // Without a response the outcome is unknown, so only the same request may be
                // repeated.
                if !matches!(error, ClientError::GaveUp { .. }) {
                    self.shared.fail_transaction(&error);
                }
                Err(error)
            }
        }
    }
}
