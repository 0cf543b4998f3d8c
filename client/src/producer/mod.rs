//! Writing records.
//!
//! ```text
//! send() ─► partition ─► Lane (one per partition) ─► batches
//!                                                      │
//!           Delivery ◄─ one request per leader ◄─ Sender
//! ```
//!
//! Records of a partition are collected into batches, sent in order, and retried until they are
//! acknowledged or time out. With idempotence (the default), a retry never writes a record twice,
//! and a partition can have up to five requests in flight without losing its order (KIP-98).
//! Without idempotence it has one.
//!
//! With a `transactional_id`, records are written in transactions: all or nothing, together with
//! the committed offsets of a group. Call `init_transactions` once. Then, for each transaction,
//! call `begin_transaction`, send records, call `send_offsets` if needed, and end with
//! `commit_transaction` or `abort_transaction`. To consume, transform and produce, use
//! [`pipeline`](crate::pipeline).

mod conditional;
mod delivery;
mod failures;
mod lane;
mod options;
mod partitioner;
mod record;
mod send;
mod sender;
mod shared;
mod statistics;
mod topic_map;
mod transact;
mod transaction;
mod transactions;

pub use conditional::AppendAtError;
pub use delivery::{Delivered, Delivery, DeliveryFuture};
pub use milena_protocol::record::expected_offset::OffsetConflict;
pub use options::{Acks, ProducerOptions};
pub use partitioner::{murmur2, partition_of_key};
pub use record::NewRecord;
pub use send::Producer;
pub use statistics::ProducerStatistics;
