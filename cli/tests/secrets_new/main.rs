//! `--secure` with other settings, client configuration files, and secrets in errors.

#[path = "../revocation_new/revocation/issuers.rs"]
#[allow(dead_code, reason = "another binary uses the rest")]
mod issuers;
mod malformed_secrets;
mod request_bodies;
mod secure_combinations;
