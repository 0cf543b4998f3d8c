//! Injects faults into the requests of clients, on a node of `milena dev`.

mod apis;
mod failable;
mod injection;
mod lookups;
mod partitions;
mod share;

pub use injection::{delay, query, start};
