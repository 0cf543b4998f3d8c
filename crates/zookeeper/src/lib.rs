//! The client protocol of Apache ZooKeeper, and its tree as a state machine.
//!
//! [`wire`] has the messages for both ends of a connection. [`Replay`] rebuilds the state from a
//! replicated log, and [`Server`] serves clients from that state on the log's leader.
//! [`FollowerReads`] serves some reads from a follower's replay.
//!
//! No IO, no clock, no entropy: the driver passes them in.

#![forbid(unsafe_code)]

mod acl;
mod follower;
mod log;
mod outboxes;
pub mod path;
mod server;
mod sessions;
mod transaction;
mod tree;
mod watches;
pub mod wire;
mod zxids;

pub use acl::digest_id;
pub use follower::FollowerReads;
pub use log::{LEASE_MS, Recovered, Replay, ReplayError, TreeBackup};
pub use outboxes::{Output, SENT_REPORT_BYTES};
pub use server::{
    Client, Now, Round, Server, ServerCounters, ServerSettings, SessionSummary, TICK_MS,
};
pub use transaction::MAX_EPHEMERAL_BYTES;
