//! Clients that run inside a node, with the principal of a caller. The REST API and the console
//! use them to run the same operations as the command line does over a socket.
//!
//! | Request for | Runs | Authorized and audited |
//! | --- | --- | --- |
//! | this node, or any node | through `dispatch`, like one from a socket | by its handler |
//! | the active controller | the same; the handler forwards the principal | by the controller |
//! | another broker | there, with this node's identity | here, by `relay` |

mod relay;
mod transport;

pub use transport::{Reach, client, with_caller};
