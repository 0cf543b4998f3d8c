//! Runs the balancer of `milena_cluster::balance`.
//!
//! | Task | Runs on | Does |
//! | --- | --- | --- |
//! | `watch_brokers` | every node | Notes when brokers leave, return and join |
//! | `measure_and_advise` | every broker | Measures write rates; one plans for health checks |
//! | `drive` | the active controller | Starts and cancels moves, and removes drained nodes |

mod commands;
mod driver;
mod observer;
mod removal;
mod report;
mod state;

pub use commands::execute;
pub use report::{LoadQuery, balance_report, hide_in_balance, own_load};
pub use state::Balancer;
