//! What a request is, independent of its API: its context, the table of served APIs, and the
//! clients and traces that requests belong to.

pub mod api_table;
pub mod duplicates;
mod exchange;
pub mod rejected_batches;
pub mod tracer;

pub use exchange::{
    ClientSoftware, ConnectionPeer, IncomingRequest, ListenerScope, Mute, RequestContext,
    RequestRejection, ResponseAction, ResponseFuture, StartedRequest,
};
