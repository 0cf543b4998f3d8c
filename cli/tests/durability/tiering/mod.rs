//! Tiered topics on real nodes, with a directory as their bucket.

mod bad_days;
mod compaction;
mod fixture;
mod reads;
mod replicas;
mod settings;
