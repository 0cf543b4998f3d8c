//! The connection and the user of a request.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use milena_broker::access::{Principal, Session};
use tokio::net::TcpStream;
use tokio::sync::Notify;

pub const LISTENER: &str = "HTTP";

#[derive(Clone, Copy, Debug)]
pub struct SocketEndpoints {
    pub local: SocketAddr,
    pub remote: SocketAddr,
}

impl SocketEndpoints {
    pub fn of(stream: &TcpStream) -> io::Result<Self> {
        Ok(Self { local: stream.local_addr()?, remote: stream.peer_addr()? })
    }
}

impl fmt::Display for SocketEndpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.remote, self.local)
    }
}

#[derive(Clone, Debug)]
pub struct ClientConnection {
    pub ends: SocketEndpoints,
    pub is_encrypted: bool,
    pub requires_login: bool,
    /// Whether the metrics need no authentication, and everything else needs a loopback address.
    pub has_local_api: bool,
    /// The principal of the client certificate, if the client sent one.
    pub certificate_owner: Option<Principal>,
    /// Notified when it must close, because others need the memory of its response.
    pub evicted: Arc<Notify>,
}

/// The user on whose behalf a request is made.
#[derive(Clone, Debug)]
pub struct Caller {
    pub principal: Principal,
    /// Whether the user may see the node's state: the user is authenticated, or authentication is
    /// not required.
    pub is_admitted: bool,
    /// Whether the user has a session of single sign-on.
    pub can_sign_out: bool,
    /// It ends when the user's credential is revoked.
    pub session: Option<Arc<Session>>,
}

impl ClientConnection {
    /// Whether the client may use nothing but the metrics and the probes.
    pub fn is_for_monitoring(&self) -> bool {
        self.has_local_api && !self.is_on_loopback()
    }

    pub fn is_on_loopback(&self) -> bool {
        self.ends.local.ip().to_canonical().is_loopback()
    }
}
