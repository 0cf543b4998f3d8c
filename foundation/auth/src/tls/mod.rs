//! TLS: keystores and truststores, the configurations of server and client, and the principal of a
//! client certificate.
//!
//! rustls speaks the protocol, and OpenSSL parses and verifies certificates (decision 0011).

mod algorithms;
mod asn1;
mod certificate;
mod chain;
mod cipher_suites;
mod client;
mod crl;
mod encryption;
mod error;
mod handshake;
mod jks;
mod live_identity;
mod live_truststore;
mod no_trust;
mod pem;
mod pinned;
mod pkcs12;
mod principal_rules;
mod provider;
mod renewal;
mod server;
mod signing;
mod store_entries;
mod store_error;
mod stores;
mod subject;
mod system;
mod truststore;
mod validity;
mod verifier;
mod watched_file;
mod webpki_path;

pub use chain::PeerRole;
pub use cipher_suites::CipherSuites;
pub use client::{ClientTls, HostCheck, client_config, live_client_config};
pub use error::{ReloadError, TlsError};
pub use handshake::try_handshake;
pub use live_identity::{KeyStoreFile, LiveIdentity, Renewal};
pub use live_truststore::{LiveTruststore, TruststoreFiles};
pub use no_trust::no_trust_client_config;
pub use pinned::{PinnedCa, pinned_client_config, pinned_server_config, without_resumption};
pub use principal_rules::{PrincipalRules, RuleError};
pub use renewal::{AllowedChanges, RenewalError, check_renewal};
pub use server::{ClientAuth, ServerTls, TlsVersions, live_server_config, server_config};
pub use store_entries::StoreEntries;
pub use store_error::StoreError;
pub use stores::{CertificateStore, Identity, StorePasswords, parse_store};
pub use subject::{distinguished_name, subject};
pub use system::system_authorities;
pub use truststore::Truststore;
pub use validity::{Validity, ValidityProblem};

#[cfg(test)]
mod tests;
