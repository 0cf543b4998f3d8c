//! Transactions: one [`TransactionCoordinator`] for each partition of `__transaction_state`.

mod add_partitions;
mod attempt;
mod decision;
mod describe;
mod end_transaction;
mod fate;
mod id_filter;
mod init_producer_id;
mod machine;
mod marking;
mod metadata;
pub mod record;
mod request;
mod rules;
mod settings;
mod state;
pub mod verification;

pub use attempt::MarkerAttempt;
pub use describe::empty_list_response;
pub use fate::{OpenTransaction, TransactionFate};
pub use id_filter::TransactionIdFilter;
pub use machine::{TransactionCoordinator, TransactionMachine};
pub use metadata::TransactionMetadata;
pub use request::{
    DeferrableRequest, MarkerOutcome, MarkerReport, ProducerRequest, TransactionEffect,
    TransactionMarkers, TransactionRequest, TransactionResponse,
};
pub use rules::{KafkaTransactionRules, TransactionRules};
pub use settings::TransactionSettings;
pub use state::TransactionState;
