//! The errors of a ZooKeeper session.

use milena_zookeeper::wire::{DecodeError, ErrorCode};

use crate::output::CliError;

/// Why a request failed.
#[derive(Debug)]
pub enum SessionError {
    /// No server accepted the session in time. Holds the last error of each.
    Unreachable(String),
    /// The connection was lost, so the request may or may not have been applied.
    ConnectionLoss,
    /// The session has ended, and its ephemeral znodes are gone.
    Expired,
    Rejected(ErrorCode),
    /// The response does not match the request.
    Malformed,
}

impl From<DecodeError> for SessionError {
    fn from(_: DecodeError) -> Self {
        Self::Malformed
    }
}

impl SessionError {
    /// Returns whether the session may still be alive, and a later attempt may succeed.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable(_) | Self::ConnectionLoss)
    }

    /// Converts the error of a request for `path`.
    pub fn at(self, path: &str) -> CliError {
        let Self::Rejected(code) = self else { return self.into() };
        let message = format!("{}: {code}", path.escape_debug());
        match code {
            ErrorCode::BadVersion | ErrorCode::NodeExists => CliError::Conflict(message),
            ErrorCode::NoAuth => CliError::Cannot(format!(
                "{message}; pass a client certificate or zookeeper.digest with --command-config"
            )),
            _ => CliError::Cannot(message),
        }
    }
}

impl From<SessionError> for CliError {
    fn from(error: SessionError) -> Self {
        Self::Cannot(match error {
            SessionError::Unreachable(tried) => format!(
                "no ZooKeeper server accepts a session: {tried}\n        set \
                 milena.zookeeper.listeners on the nodes, or specify another with --server \
                 HOST:PORT\n        if a node closes the connection, `milena cluster health` shows \
                 why"
            ),
            SessionError::ConnectionLoss => ErrorCode::ConnectionLoss.to_string(),
            SessionError::Expired => ErrorCode::SessionExpired.to_string(),
            SessionError::Rejected(code) => code.to_string(),
            SessionError::Malformed => "the response is not valid ZooKeeper protocol".to_owned(),
        })
    }
}
