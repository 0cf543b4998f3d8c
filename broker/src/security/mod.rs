//! Principals, and the authorizer that decides what they may do.

pub mod audit;
mod authorizer;
mod credential;
pub mod initial_users;
pub mod key_set_source;
mod origin;
mod principal;
pub mod sasl;
mod session_state;
pub mod sessions;
pub mod token_verifier;
pub mod tokens;

pub use audit::AuditLog;
pub use authorizer::{AclOperation, AclResource, AclResourceType, Authorizer, NO_AUTHORIZER};
pub use credential::{Credential, CredentialCheck, CredentialKind};
pub use origin::{RequestOrigin, RequestedApi};
pub use principal::{Principal, Requester};
pub use session_state::{SessionEnd, SessionWatch};
pub use sessions::{Session, Sessions};
