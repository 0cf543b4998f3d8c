//! Replicas and voters that are missing data on startup, and logs behind symbolic links.

mod damaged_starts;
mod damaged_voters;
mod links;
mod new_mounts;
mod partitions;
mod positions;
mod support;
mod voters;
