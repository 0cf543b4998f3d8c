//! Real nodes and commands with identity providers, proxies, collectors and registries on loopback.

mod claimed_groups;
mod identity_provider;
mod key_endpoint;
mod otlp_export;
mod otlp_logs;
mod schema_registry;
mod sign_out;
mod token_endpoint;
