//! ZooKeeper's client protocol (version 3.9), for both ends of a connection.
//!
//! A frame is a big-endian `i32` length and a body. Every `encode` appends one whole frame, and
//! every `decode` takes the body of one. Decoding borrows from the frame, uses memory in proportion
//! to its size, and never panics.

mod connect;
mod error_code;
mod opcode;
mod primitives;
mod request;
mod response;
#[cfg(test)]
mod tests;
mod types;

pub use connect::{ConnectRequest, ConnectResponse, PASSWORD_BYTES};
pub use error_code::ErrorCode;
pub use opcode::Opcode;
pub use primitives::{DecodeError, MAX_FRAME_BYTES, Reader, Writer, frame_length, split_frame};
pub use request::{Create, Request, RequestHeader, SetWatches};
pub use response::{MultiResult, Response, ResponseHeader};
pub use types::{
    ANY_VERSION, AUTH_XID, Acl, CreateMode, EVENT_XID, EventType, PING_XID, Stat, WatchEvent,
    WatchKind,
};
