//! The outcome of a run, as text and as JSON.

pub mod outcome;
pub mod rounds;
pub mod statistics;
pub mod verdict;
