//! Reads records from the bucket, with read-ahead, within one memory budget.

mod cache;
mod reader;

pub use reader::{RemoteSlice, TierReader};
