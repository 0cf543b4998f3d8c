//! What a node does: sockets, handlers, drivers of the machines.
//!
//! All the IO is here and none of the rules: what may happen is decided in `milena_cluster`, what a
//! log keeps in `milena_storage`, what bytes mean in `milena_protocol`.

#![forbid(unsafe_code)]

pub mod authority;
pub mod background;
pub mod broker;
pub mod ca;
pub mod config;
pub mod debug;
pub mod diagnosis;
pub mod drivers;
pub mod embedded;
pub mod fetch_session;
pub mod handlers;
pub mod inter_broker;
pub mod limits;
pub mod membership;
pub mod metadata;
pub mod migration;
pub mod network;
pub mod node;
pub mod outage;
pub mod peers;
pub mod quorum_network;
pub mod registration;
pub mod replicas;
pub mod request;
pub mod security;
pub mod share;
pub mod system;
pub mod telemetry;
pub mod text;
pub mod traffic;
