//! Reading topics as a member of a group: the group assigns partitions and keeps the committed
//! offsets.
//!
//! ```text
//! GroupConsumer ── wishes ──► driver ── questions ──► coordinator
//!   │    ▲                      │  ▲                      │
//!   │    └────── notices ───────┘  └────── answers ───────┘
//!   └─ Consumer (fetches), offsets (commits)
//! ```
//!
//! A state machine without sockets and clock decides what a member does: `member` for the consumer
//! protocol (KIP-848), `classic` for the older one. The driver runs it in a background task, so
//! that the membership stays alive while the application processes records. An application that
//! does not poll for [`GroupOptions::max_poll_interval`] loses its membership.

mod assignor;
mod classic;
mod consumer;
mod driver;
mod embedded;
mod member;
mod offsets;
mod options;
mod step;

pub use consumer::{GroupConsumer, GroupEvent, GroupMetadata};
pub use offsets::{CommittedOffset, Offsets};
pub(crate) use offsets::{commit_request, send_commit, try_fetch};
pub use options::{ClassicAssignor, GroupOptions, GroupProtocol, Subscription};
