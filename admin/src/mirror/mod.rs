//! Links that mirror another cluster, from outside: their reports, and operations on them.

pub mod merge;
pub mod options;
pub mod report;
pub mod status;
