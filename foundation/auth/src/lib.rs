//! TLS and SASL for both ends of a connection, and the format of their settings.
//!
//! Everything here takes bytes and returns bytes. The broker and the client own the sockets and the
//! clock, and share this code for their ends of a connection.

#![forbid(unsafe_code)]

pub use rustls;

pub mod authority;
pub mod basic;
pub mod client_properties;
mod fingerprint;
pub mod http;
pub mod jaas;
mod java_regex;
pub mod join_token;
pub mod node_certificate;
pub mod properties;
pub mod redact;
pub mod sasl;
pub mod text;
pub mod tls;
pub mod token;
