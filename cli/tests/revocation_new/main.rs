//! Revoked credentials and ACLs end open sessions, on every node.

mod delegation_tokens;
mod revocation;
