//! The filters of ListTransactions whose cost the client chooses. They are applied once to the
//! transactions of all coordinators, without a coordinator's lock.

use milena_cluster::pattern::{Alphabet, NamePattern, StepBudget};
use milena_protocol::api::list_transactions::{
    ListTransactionsRequest, ListTransactionsTransaction,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::ProducerId;

/// Selects transactions by producer id and by a pattern for the whole transactional id.
#[derive(Debug)]
pub struct TransactionIdFilter {
    producers: Vec<ProducerId>,
    pattern: Option<Text>,
}

impl TransactionIdFilter {
    /// Moves these filters out of a request. What is left is cheap to copy for each coordinator.
    pub fn take_from(request: &mut ListTransactionsRequest) -> Self {
        Self {
            producers: std::mem::take(&mut request.producer_id_filters),
            pattern: request.transactional_id_pattern.take().filter(|text| !text.is_empty()),
        }
    }

    /// The transactions that pass both filters.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION if the pattern is invalid or too complex.
    pub fn apply(
        mut self,
        mut listed: Vec<ListTransactionsTransaction>,
    ) -> Result<Vec<ListTransactionsTransaction>, ErrorCode> {
        if !self.producers.is_empty() {
            self.producers.sort();
            listed.retain(|listed| self.producers.binary_search(&listed.producer_id).is_ok());
        }
        let Some(pattern) = &self.pattern else { return Ok(listed) };
        let invalid = |_| ErrorCode::INVALID_REGULAR_EXPRESSION;
        let mut budget = StepBudget::for_all_names();
        let pattern =
            NamePattern::compile(pattern, Alphabet::Unicode, &mut budget).map_err(invalid)?;
        let mut matcher = pattern.matcher(budget);
        let mut matching = Vec::new();
        for transaction in listed {
            if matcher.is_match(&transaction.transactional_id).map_err(invalid)? {
                matching.push(transaction);
            }
        }
        Ok(matching)
    }
}
