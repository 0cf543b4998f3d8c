//! The sparse indexes beside a segment: by offset, by time, and of aborted transactions. A log's
//! leader epochs and the state of its producers.
//!
//! All are derived from the batches and can be deleted; `log/derived/` rebuilds them.

mod growing;
pub(crate) mod leader_epochs;
mod offset;
pub(crate) mod producers;
mod time;
mod transaction;
mod verification;

pub(crate) use offset::{OffsetEntry, OffsetIndex};
pub(crate) use time::{TimeEntry, TimeIndex};
pub use transaction::AbortedTransaction;
pub(crate) use transaction::TransactionIndex;
pub(crate) use verification::{IndexVerification, OpenTransactions};
