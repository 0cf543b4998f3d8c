//! The leader's state machine.
//!
//! | file | responsibility |
//! | --- | --- |
//! | `state` | the state, and the types that a driver passes in |
//! | `connections` | opens and closes connections, and dispatches their requests |
//! | `handshake` | opens and resumes sessions |
//! | `reads` | serves reads, and sets and removes watches |
//! | `writes` | applies writes, and fires watches |
//! | `rounds` | timers, commits and snapshots |
//! | `status` | counters and the list of sessions |

mod connections;
mod handshake;
mod reads;
mod rounds;
mod state;
mod status;
#[cfg(test)]
mod tests;
mod writes;

pub(crate) use reads::node_response;
pub use rounds::{Round, TICK_MS};
pub use state::{Client, Now, Server, ServerSettings};
pub use status::{ServerCounters, SessionSummary};
