//! The faults: their kinds, their schedules, and how they are injected.

pub mod catalog;
pub mod certificate;
pub mod clock;
pub mod contract;
pub mod disk;
pub mod membership;
pub mod mirror;
pub mod mistake;
pub mod network;
pub mod process;
pub mod release;
pub mod schedule;
pub mod store;
