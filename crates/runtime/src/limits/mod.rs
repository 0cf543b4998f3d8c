//! Limits on the connections, requests, request memory and log lines that clients cause.

pub mod address_quotas;
mod client_limits;
pub mod connection_quotas;
mod connection_rate;
pub mod memory_budget;
pub mod memory_plan;
pub mod pinned_pages;
pub mod quota_meters;
pub mod response_budget;
pub mod state_budget;

pub use client_limits::ClientLimits;
