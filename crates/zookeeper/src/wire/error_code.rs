//! ZooKeeper's error codes. Clients look them up in tables, so the server uses no others.

/// The error of a response, or of one operation of a multi. Code 0 is success, and has no variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ErrorCode {
    #[error("the operation was not tried, because an earlier one of the multi failed")]
    RuntimeInconsistency,
    #[error("the connection was lost, so the outcome is unknown")]
    ConnectionLoss,
    #[error("the message could not be encoded or decoded")]
    Marshalling,
    #[error("the server does not support the operation")]
    Unimplemented,
    #[error("an argument is invalid")]
    BadArguments,
    #[error("the node does not exist")]
    NoNode,
    #[error("the node's ACL denies the operation")]
    NoAuth,
    #[error("the node has a different version")]
    BadVersion,
    #[error("an ephemeral node cannot have children")]
    NoChildrenForEphemerals,
    #[error("the node already exists")]
    NodeExists,
    #[error("the node has children")]
    NotEmpty,
    #[error("the session has expired")]
    SessionExpired,
    #[error("the ACL is invalid")]
    InvalidAcl,
    #[error("authentication failed")]
    AuthFailed,
    #[error("the session has moved to another connection")]
    SessionMoved,
    #[error("the server is read-only")]
    NotReadOnly,
    #[error("there is no such watch")]
    NoWatcher,
    #[error("reconfiguration is disabled")]
    ReconfigDisabled,
    #[error("the server requires authentication")]
    AuthenticationRequired,
    #[error("a limit of the server is exceeded")]
    QuotaExceeded,
    #[error("the server is overloaded")]
    Throttled,
    /// Any other code, from another server.
    #[error("the server returned error {0}")]
    Other(i32),
}

/// The code on the wire of every error but [`ErrorCode::Other`].
const CODES: &[(i32, ErrorCode)] = &[
    (-2, ErrorCode::RuntimeInconsistency),
    (-4, ErrorCode::ConnectionLoss),
    (-5, ErrorCode::Marshalling),
    (-6, ErrorCode::Unimplemented),
    (-8, ErrorCode::BadArguments),
    (-101, ErrorCode::NoNode),
    (-102, ErrorCode::NoAuth),
    (-103, ErrorCode::BadVersion),
    (-108, ErrorCode::NoChildrenForEphemerals),
    (-110, ErrorCode::NodeExists),
    (-111, ErrorCode::NotEmpty),
    (-112, ErrorCode::SessionExpired),
    (-114, ErrorCode::InvalidAcl),
    (-115, ErrorCode::AuthFailed),
    (-118, ErrorCode::SessionMoved),
    (-119, ErrorCode::NotReadOnly),
    (-121, ErrorCode::NoWatcher),
    (-123, ErrorCode::ReconfigDisabled),
    (-124, ErrorCode::AuthenticationRequired),
    (-125, ErrorCode::QuotaExceeded),
    (-127, ErrorCode::Throttled),
];

impl ErrorCode {
    /// Returns the error with this code, or `None` for 0.
    pub fn from_code(code: i32) -> Option<Self> {
        let known = CODES.iter().find(|(known, _)| *known == code);
        (code != 0).then(|| known.map_or(Self::Other(code), |(_, error)| *error))
    }

    pub fn code(self) -> i32 {
        if let Self::Other(code) = self {
            return code;
        }
        CODES.iter().find(|(_, error)| *error == self).expect("every error has a code").0
    }
}
