//! Reading partitions that the caller assigns.
//!
//! [`Consumer::poll`] keeps one fetch in flight to each leader, so that the next records arrive
//! while the caller processes the last ones. A position advances when its records are returned.
//! With [`Isolation::ReadCommitted`], records of aborted transactions are skipped (KIP-98); control
//! records always are. A partition that cannot be read is retried later and does not hold up the
//! others. If a new leader lacks records that were read, reading resumes at the first of their
//! offsets (KIP-320).

mod fetch;
mod options;
mod place;
mod poll;
mod record;
mod start;
mod statistics;

pub use options::{ConsumerOptions, Reset, Start};
pub use place::{Ends, Key};
pub use poll::Consumer;
pub(crate) use poll::RECV_TURN;
pub(crate) use record::{AbortedProducers, is_abort, read_records};
pub use record::{ConsumedRecord, TimestampKind};
pub use statistics::ConsumerStatistics;

pub use crate::offsets::Isolation;
