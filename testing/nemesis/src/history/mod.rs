//! The history of what clients did and saw, and its checker.

pub mod check;
pub mod file;
pub mod flood;
pub mod growth;
pub mod numbers;
pub mod operation;
pub mod outages;
pub mod partition;
pub mod queue;
pub mod recorder;
pub mod schemas;
pub mod writes;
pub mod znodes;
