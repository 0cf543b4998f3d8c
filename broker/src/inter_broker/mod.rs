//! Requests from this broker to others: transaction markers, transaction partitions, and requests
//! on behalf of HTTP clients.

mod batched_request;
mod batching_client;
mod clients;
mod connection_pool;
mod former_leaders;
mod record_forwarder;
mod replica_positions;
mod share_states;
mod txn_markers;
mod txn_partitions;

pub use batched_request::BatchedRequest;
pub use batching_client::{BatchingClient, MissingResponse};
pub use clients::InterBrokerClients;
pub use connection_pool::BrokerConnectionPool;
pub use record_forwarder::RecordForwarder;
pub use replica_positions::query_replica_positions;
pub use share_states::{ShareStateBatch, ShareStateClients};
