//! Replicas and voters that find less at their start than they had, and logs behind symbolic links.

mod links;
mod partitions;
#[path = "../process/mod.rs"]
mod process;
mod support;
mod voters;
