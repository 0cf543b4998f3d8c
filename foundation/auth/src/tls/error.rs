//! Why TLS cannot be configured, or a changed file is not used.

use std::fmt;
use std::path::{Path, PathBuf};

/// Why a TLS configuration cannot be built.
#[derive(Debug)]
pub enum TlsError {
    /// The key and its certificate do not match or cannot be used.
    Rustls(rustls::Error),
    /// Client certificates are requested, but there is no truststore to verify them.
    NoAuthorities,
    /// There is no truststore, and the system has none either.
    NoSystemAuthorities,
    /// The certificates of the truststore cannot be used.
    Verifier(String),
    /// The file of revocation lists cannot be used.
    RevocationLists(ReloadError),
}

impl fmt::Display for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rustls(rustls::Error::General(reason)) => f.write_str(reason),
            Self::Rustls(error) => write!(f, "key and certificate cannot be used: {error}"),
            Self::NoAuthorities => f.write_str(
                "client certificates are requested, but there is no truststore to verify them: \
                 set ssl.truststore.location or ssl.truststore.certificates",
            ),
            Self::NoSystemAuthorities => f.write_str(
                "no CA certificates were found on this system (package ca-certificates, or \
                 SSL_CERT_FILE and SSL_CERT_DIR if they are set): set ssl.truststore.location or \
                 ssl.truststore.certificates",
            ),
            Self::Verifier(reason) => write!(f, "the truststore cannot be used: {reason}"),
            Self::RevocationLists(error) => write!(f, "milena.ssl.crl.location={error}"),
        }
    }
}

impl std::error::Error for TlsError {}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        Self::Rustls(error)
    }
}

/// Why the content of a changed file is not used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", file.display())]
pub struct ReloadError {
    file: PathBuf,
    reason: String,
}

impl ReloadError {
    pub(super) fn new(file: &Path, reason: &dyn fmt::Display) -> Self {
        Self { file: file.to_owned(), reason: reason.to_string() }
    }
}
