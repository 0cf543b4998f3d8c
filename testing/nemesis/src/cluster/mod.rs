//! Broker processes: their settings, their lifecycle, and the state that they report.

pub mod access;
pub mod broker;
pub mod clock;
pub mod cpu;
pub mod inspect;
pub mod kafka;
pub mod launch;
pub mod manual;
pub mod members;
pub mod memory;
pub mod metrics;
pub mod milena;
pub mod needs;
pub mod plan;
pub mod process;
pub mod properties;
pub mod secure;
pub mod store;
pub mod topology;
pub mod watch;
