//! Replicas and voters that find less at their start than they had, and logs behind symbolic links.

mod links;
mod partitions;
mod support;
mod voters;
