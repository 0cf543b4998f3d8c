//! Real nodes and commands with identity providers, proxies and collectors on loopback.

mod identity_provider;
mod key_endpoint;
mod mock_server;
mod otlp_export;
mod token_endpoint;
