//! The security state of a node.

use std::sync::{Arc, OnceLock};

use milena_auth::sasl::token::TokenKey;

use super::audit::AuditLog;
use super::authorizer::Authorizer;
use super::sessions::Sessions;

/// The security state of a node.
pub struct SecurityState {
    /// Authorizes the operations of principals.
    pub authorizer: Authorizer,
    /// Records denied requests and changes, with their principals.
    pub audit: AuditLog,
    /// The authenticated sessions, which end when their credentials do.
    pub sessions: Arc<Sessions>,
    /// The key for delegation token secrets; unset if tokens are disabled.
    pub token_key: OnceLock<TokenKey>,
}
