//! Consuming from a share group (KIP-932): each record is delivered to one member, which
//! acknowledges it.
//!
//! ```text
//! ShareConsumer ◄── partitions ── membership ── heartbeats ──► coordinator
//!   └─ one session with each leader: fetches with the acknowledgements of earlier records
//! ```
//!
//! A record that a member has acquired is locked for it, by default for 30 seconds. If the member
//! does not [acknowledge](ShareConsumer::acknowledge) or [renew](ShareConsumer::renew) it in that
//! time, or its connection breaks, another member gets it. After a number of deliveries, by default
//! five, it is not delivered again.

mod acknowledgements;
mod consumer;
mod membership;
mod options;
mod records;
mod session;

pub use consumer::ShareConsumer;
pub use options::{Acknowledgement, ShareOptions};
pub use records::SharedRecord;
