//! TLS on the client's connections. Without the feature `tls`, `no_tls.rs` replaces this folder.

mod connector;
mod properties;
mod retirement;
mod server_trust;

pub(crate) use connector::{CertificateChain, Tls};
pub(crate) use retirement::Retirement;
