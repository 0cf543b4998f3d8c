//! The state that clients make a node hold, and who may add to it when memory is short.

mod ledger;
mod table;

pub use ledger::{GrowthLedger, Shortage, StateLevel};
pub use table::{ClientState, StateRow, kind_limit_bytes};
