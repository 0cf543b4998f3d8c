//! Links that mirror another cluster, from outside: their reports, and operations on them.

pub mod report;
