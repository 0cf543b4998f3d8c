//! ZooKeeper's error codes. Clients look them up in tables, so the server uses no others.

/// The error of a response, or of one operation of a multi. Code 0 is success, and has no variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ErrorCode {
    /// Code -2.
    #[error("the operation was not tried, because an earlier one of the multi failed")]
    RuntimeInconsistency,
    /// Code -4.
    #[error("the connection was lost, so the outcome is unknown")]
    ConnectionLoss,
    /// Code -5.
    #[error("the message could not be encoded or decoded")]
    Marshalling,
    /// Code -6.
    #[error("the server does not support the operation")]
    Unimplemented,
    /// Code -8.
    #[error("an argument is invalid")]
    BadArguments,
    /// Code -101.
    #[error("the node does not exist")]
    NoNode,
    /// Code -102.
    #[error("the node's ACL denies the operation")]
    NoAuth,
    /// Code -103.
    #[error("the node has a different version")]
    BadVersion,
    /// Code -108.
    #[error("an ephemeral node cannot have children")]
    NoChildrenForEphemerals,
    /// Code -110.
    #[error("the node already exists")]
    NodeExists,
    /// Code -111.
    #[error("the node has children")]
    NotEmpty,
    /// Code -112.
    #[error("the session has expired")]
    SessionExpired,
    /// Code -114.
    #[error("the ACL is invalid")]
    InvalidAcl,
    /// Code -115.
    #[error("authentication failed")]
    AuthFailed,
    /// Code -118.
    #[error("the session has moved to another connection")]
    SessionMoved,
    /// Code -119.
    #[error("the server is read-only")]
    NotReadOnly,
    /// Code -121.
    #[error("there is no such watch")]
    NoWatcher,
    /// Code -123.
    #[error("reconfiguration is disabled")]
    ReconfigDisabled,
    /// Code -124.
    #[error("the server requires authentication")]
    AuthenticationRequired,
    /// Code -125.
    #[error("a limit of the server is exceeded")]
    QuotaExceeded,
    /// Code -127.
    #[error("the server is overloaded")]
    Throttled,
    /// Any other code, from another server.
    #[error("the server returned error {0}")]
    Other(i32),
}

impl ErrorCode {
    /// Returns the error with this code, or `None` for 0.
    pub fn from_code(code: i32) -> Option<Self> {
        Some(match code {
            0 => return None,
            -2 => Self::RuntimeInconsistency,
            -4 => Self::ConnectionLoss,
            -5 => Self::Marshalling,
            -6 => Self::Unimplemented,
            -8 => Self::BadArguments,
            -101 => Self::NoNode,
            -102 => Self::NoAuth,
            -103 => Self::BadVersion,
            -108 => Self::NoChildrenForEphemerals,
            -110 => Self::NodeExists,
            -111 => Self::NotEmpty,
            -112 => Self::SessionExpired,
            -114 => Self::InvalidAcl,
            -115 => Self::AuthFailed,
            -118 => Self::SessionMoved,
            -119 => Self::NotReadOnly,
            -121 => Self::NoWatcher,
            -123 => Self::ReconfigDisabled,
            -124 => Self::AuthenticationRequired,
            -125 => Self::QuotaExceeded,
            -127 => Self::Throttled,
            other => Self::Other(other),
        })
    }

    pub fn code(self) -> i32 {
        match self {
            Self::RuntimeInconsistency => -2,
            Self::ConnectionLoss => -4,
            Self::Marshalling => -5,
            Self::Unimplemented => -6,
            Self::BadArguments => -8,
            Self::NoNode => -101,
            Self::NoAuth => -102,
            Self::BadVersion => -103,
            Self::NoChildrenForEphemerals => -108,
            Self::NodeExists => -110,
            Self::NotEmpty => -111,
            Self::SessionExpired => -112,
            Self::InvalidAcl => -114,
            Self::AuthFailed => -115,
            Self::SessionMoved => -118,
            Self::NotReadOnly => -119,
            Self::NoWatcher => -121,
            Self::ReconfigDisabled => -123,
            Self::AuthenticationRequired => -124,
            Self::QuotaExceeded => -125,
            Self::Throttled => -127,
            Self::Other(code) => code,
        }
    }
}
