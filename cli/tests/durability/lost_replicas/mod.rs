//! Replicas and voters that are missing data on startup, and logs behind symbolic links.

mod links;
mod partitions;
mod support;
mod voters;
