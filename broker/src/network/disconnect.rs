//! Why a connection ends, and how that is logged.

use std::io;
use std::net::SocketAddr;

use milena_runtime::limits::response_budget::EVICTED;
use milena_runtime::request::RequestRejection;
use milena_runtime::security::SessionEnd;

use super::authentication::LoginError;
use super::frame::BadFrame;
use super::rejected_clients::RejectedClients;

#[derive(Debug)]
pub enum DisconnectReason {
    ByPeer,
    /// No request came for `connections.max.idle.ms`.
    Idle,
    /// It was evicted at a connection limit.
    Displaced,
    /// The client stopped in the middle of a frame, or sent it too slowly.
    PartialFrame,
    /// The client did not read its responses, or read them too slowly.
    UnreadResponses,
    /// A frame had an invalid length.
    BadFrame(BadFrame),
    /// A request was rejected without a response.
    BadRequest(RequestRejection),
    /// The client did not re-authenticate in time.
    SessionExpired,
    /// The client's credential was revoked or has expired.
    SessionEnded(SessionEnd),
    /// Re-authentication failed.
    BadLogin(LoginError),
    /// The memory for requests is used up.
    OutOfMemory,
    /// The client did not read a response, and others needed its memory.
    Evicted,
    /// The client has to use another broker, because a disk of this one is degraded.
    Redirected,
    Failed(io::Error),
}

/// Logs why a connection ended, so that the operator notices misconfigured clients.
#[cold]
pub fn log_closed(
    closed: &DisconnectReason,
    address: SocketAddr,
    listener: &str,
    rejected: &RejectedClients,
) {
    match closed {
        DisconnectReason::ByPeer => {
            debug!(%address, listener, "connection closed by the client")
        }
        DisconnectReason::Idle => debug!(%address, listener, "idle connection closed"),
        DisconnectReason::Displaced => {
            debug!(%address, listener, "idle connection closed for a new client");
        }
        DisconnectReason::PartialFrame => {
            debug!(%address, listener, "connection closed: incomplete frame");
        }
        DisconnectReason::UnreadResponses => {
            debug!(%address, listener, "connection closed: the client does not read its responses");
        }
        DisconnectReason::BadFrame(frame) if frame.is_tls() => {
            rejected.log(address, listener, frame);
        }
        DisconnectReason::Evicted => rejected.log(address, listener, &EVICTED),
        DisconnectReason::BadLogin(error) => rejected.log(address, listener, error),
        DisconnectReason::BadRequest(error @ RequestRejection::TooLarge(_)) => {
            rejected.log(address, listener, error);
        }
        DisconnectReason::BadFrame(frame) => {
            debug!(%address, listener, %frame, "connection closed: invalid request length");
        }
        DisconnectReason::BadRequest(refusal) => {
            debug!(%address, listener, %refusal, "connection closed: bad request");
        }
        DisconnectReason::SessionExpired => {
            debug!(%address, listener, "connection closed: the session has expired");
        }
        DisconnectReason::SessionEnded(end) => {
            debug!(%address, listener, "connection closed: {end}");
        }
        DisconnectReason::Redirected => {
            debug!(%address, listener, "connection closed: a disk is degraded");
        }
        DisconnectReason::OutOfMemory => {
            debug!(%address, listener, "connection closed: no memory for requests");
        }
        DisconnectReason::Failed(error) => {
            debug!(%address, listener, %error, "connection failed");
        }
    }
}
