//! Transactions: those of a coordinator, and aborting one.

use milena_client::ClientError;
use milena_client::admin::{Admin, DescribedTransaction, TransactionFilter};
use milena_coordinators::transaction::TransactionState;
use milena_protocol::ids::{NodeId, ProducerEpoch};

#[derive(Debug, Default)]
pub struct CoordinatedTransactions {
    /// The first few transactions, open ones first.
    pub described: Vec<DescribedTransaction>,
    /// The transactional ids of all.
    pub ids: Vec<String>,
    /// Whether some are missing, because a partition of the transaction log is unavailable.
    pub is_incomplete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    /// Whether a transaction was in progress.
    pub was_open: bool,
    /// Producers with an earlier epoch are fenced.
    pub epoch: ProducerEpoch,
}

/// Whether a transaction in this state has begun and is not complete.
pub fn is_open(state: &str) -> bool {
    matches!(TransactionState::from_name(state), Ok(Some(known)) if !known.is_idle())
}

/// Lists the transactions of one broker, and describes up to `max_described` of them.
pub async fn of_coordinator(
    admin: &Admin,
    node_id: NodeId,
    max_described: usize,
) -> Result<CoordinatedTransactions, ClientError> {
    let all = TransactionFilter::default();
    let (mut listed, completeness) = admin.available_transactions_of(node_id, &all).await?;
    listed.sort_by_key(|transaction| !is_open(&transaction.state));
    let ids: Vec<String> = listed.into_iter().map(|it| it.transactional_id).collect();
    let first: Vec<&str> = ids.iter().take(max_described).map(String::as_str).collect();
    let described = admin.describe_transactions_at(node_id, &first).await?;
    // An id may have expired since it was listed.
    let described = described.into_iter().filter_map(|(_, described)| described.ok()).collect();
    Ok(CoordinatedTransactions { described, ids, is_incomplete: completeness.is_err() })
}

/// Aborts the open transaction of a transactional id by fencing its producer, and waits until the
/// abort is complete.
pub async fn abort(admin: &Admin, id: &str) -> Result<Aborted, ClientError> {
    // Fencing would create an id that does not exist.
    let before = admin.describe_transaction(id).await?;
    let (_, epoch) = admin.fence_producer(id).await?;
    Ok(Aborted { was_open: before.state == TransactionState::Ongoing.name(), epoch })
}
