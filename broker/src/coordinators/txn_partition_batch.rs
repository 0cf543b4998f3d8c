//! AddPartitionsToTxn requests to the coordinators of transactions (KIP-890).

use std::collections::BTreeMap;

use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTransaction,
};
use milena_protocol::codec::Text;
use milena_replication::peers::BatchedRequest;

/// Partitions that are added to transactions, or checked to be in them.
#[derive(Debug)]
pub enum TxnPartitionBatch {}

impl BatchedRequest for TxnPartitionBatch {
    type Item = AddPartitionsToTxnTransaction;
    type Key = Text;
    type Reply = AddPartitionsToTxnResult;
    type Request = AddPartitionsToTxnRequest;

    const MAX_IN_FLIGHT: usize = 4;

    fn key(item: &Self::Item) -> Text {
        item.transactional_id.clone()
    }

    fn merge_items(transactions: Vec<Self::Item>) -> Vec<Self::Request> {
        vec![AddPartitionsToTxnRequest { transactions, ..Default::default() }]
    }

    fn split_response(
        _: &Self::Request,
        response: AddPartitionsToTxnResponse,
    ) -> BTreeMap<Text, Self::Reply> {
        if !response.error_code.is_none() {
            let code = response.error_code;
            warn!(%code, "a broker failed to add partitions to transactions");
        }
        let results = response.results_by_transaction.into_iter();
        results.map(|result| (result.transactional_id.clone(), result)).collect()
    }
}
