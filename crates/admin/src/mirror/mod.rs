//! Links that mirror another cluster, from outside: their reports, and operations on them.

pub mod batches;
pub mod catch_up;
mod check;
mod compare;
pub mod control;
pub mod failover;
pub mod merge;
pub mod options;
pub mod promote;
pub mod read;
pub mod repair;
mod reversal;
pub mod setup;
pub mod status;
mod switch;
pub mod torn;
pub mod verify;
