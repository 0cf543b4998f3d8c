//! ResolveTransactions (24005), version 0: how a partition's leader finds out what has become of
//! transactions that are open in its log. Only nodes use this API; ApiVersions does not list it.

use super::{ApiKey, Request};
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId};
use crate::message;

message! {
    /// Open transactions, and the coordinators to query.
    pub struct ResolveTransactionsRequest: 0..=0, flexible 0 {
        coordinators: Vec<ResolveTransactionsCoordinator> [0..],
        transactions: Vec<ResolveTransactionsTransaction> [0..],
    }

    /// A partition of `__transaction_state`, which the broker must lead in this epoch.
    pub struct ResolveTransactionsCoordinator {
        partition_index: PartitionIndex [0..],
        leader_epoch: LeaderEpoch [0..],
    }

    /// A transaction that is open in a partition.
    pub struct ResolveTransactionsTransaction {
        topic: Text [0..],
        partition_index: PartitionIndex [0..],
        producer_id: ProducerId [0..],
        producer_epoch: ProducerEpoch [0..],
    }

    /// What these coordinators know together.
    pub struct ResolveTransactionsResponse: 0..=0, flexible 0 {
        /// The error of a coordinator that is unavailable. The fates are those of the others.
        error_code: ErrorCode [0..],
        /// For each transaction: 0 unknown, 1 not committed, 2 committed, 3 open.
        fates: Vec<i8> [0..],
    }
}

impl Request for ResolveTransactionsRequest {
    const KEY: ApiKey = ApiKey::ListTransactions;
    const NUMBER: i16 = 24_005;
    type Response = ResolveTransactionsResponse;
}
