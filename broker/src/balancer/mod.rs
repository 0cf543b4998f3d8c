//! Runs the balancer of `milena_cluster::balance`.
//!
//! | Task | Runs on | Does |
//! | --- | --- | --- |
//! | [`watch_brokers`] | every node | Notes when brokers leave, return and join |
//! | [`measure_and_advise`] | every broker | Measures write rates; one plans for health checks |
//! | [`drive`] | the active controller | Starts and cancels moves, and removes drained nodes |

mod commands;
mod driver;
mod observer;
mod removal;

pub use commands::execute;
pub use driver::drive;
pub use observer::{measure_and_advise, watch_brokers};
