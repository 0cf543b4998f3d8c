//! Injects faults into the requests of clients, on a node of `milena dev`.

mod apis;
mod injection;

pub use injection::{query, start};
