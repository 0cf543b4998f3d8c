//! A client configuration for code that needs one but does not use TLS.

use rustls::{ClientConfig, RootCertStore};

use super::error::TlsError;
use super::provider::provider;

/// A configuration that trusts no server, and so needs no truststore on this machine.
///
/// # Errors
/// When the cryptography provider supports no TLS version.
pub fn no_trust_client_config() -> Result<ClientConfig, TlsError> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth())
}
