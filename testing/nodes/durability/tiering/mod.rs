//! Tiered topics on real nodes, with a directory or a mock of S3 as their bucket.

mod bad_days;
mod compaction;
mod elections;
mod fixture;
mod flush;
mod outdated;
mod purge;
mod queues;
mod reads;
mod replicas;
mod restorable;
mod s3;
mod settings;
mod state_files;
