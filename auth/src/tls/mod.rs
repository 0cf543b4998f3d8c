//! TLS: key stores and trust stores, the configurations of server and client, and the user that a
//! client certificate stands for.

mod certificate;
mod client;
mod der;
mod ec_key;
mod encryption;
mod error;
mod handshake;
mod live_identity;
mod no_trust;
mod pinned;
mod pkcs12;
mod principal_rules;
mod provider;
mod renewal;
mod server;
mod store_error;
mod stores;
mod subject;
mod validity;

pub use client::{ClientTls, HostCheck, client_config, system_authorities};
pub use error::TlsError;
pub use handshake::try_handshake;
pub use live_identity::{KeyStoreFile, LiveIdentity, ReloadError};
pub use no_trust::no_trust_client_config;
pub use pinned::{pinned_client_config, pinned_server_config};
pub use principal_rules::{PrincipalRules, RuleError};
pub use renewal::{AllowedChanges, RenewalError, check_renewal};
pub use server::{ClientAuth, ServerTls, TlsVersions, server_config};
pub use store_error::StoreError;
pub use stores::{CertificateStore, Identity, StorePasswords};
pub use subject::subject;
pub use validity::{Validity, ValidityProblem};

#[cfg(test)]
mod tests;
