//! The cluster's decision logic: the metadata quorum, the controller, the metadata image and
//! partition replication. No IO, clock, entropy, hash order or async.
//!
//! The path of a metadata change: a method of [`controller::Controller`] returns records and a
//! response → [`metadata::batch::encode_records_at`] encodes them → [`quorum::KraftMember`] assigns
//! their offsets and outputs the batch to append ([`metadata::batch::encode_batch`]) →
//! [`controller::Controller::replay`] applies them → the driver writes and syncs
//! `__cluster_metadata-0` → the quorum commits → [`metadata::delta::MetadataDelta`] builds the next
//! [`metadata::image::MetadataImage`] and lists what changed.
//!
//! At start the image is rebuilt from [`metadata::snapshot::read`] and
//! [`metadata::batch::decode_records`] of each batch that follows the snapshot in the log.
//!
//! [`configs::ConfigResolver`] returns the effective value of a setting and its source; the
//! `describe_*` functions in [`configs`] implement DescribeConfigs.

#![forbid(unsafe_code)]

pub mod authorization;
pub mod backup;
pub mod balance;
pub mod client_metrics;
pub mod client_state;
pub mod clock_trust;
pub mod configs;
pub mod controller;
pub mod coordinator;
pub mod copy_grants;
pub mod eligibility;
pub mod finished_ranges;
pub mod formation;
pub mod identity;
pub mod liveness;
pub mod machine;
pub mod metadata;
pub mod mirror;
pub mod pattern;
pub mod placement;
pub mod previous_password;
pub mod purge;
pub mod quorum;
pub mod quota;
pub mod reachability;
pub mod release;
pub mod replica;
pub mod request_limits;
pub mod sign_out;
pub mod teams;
pub mod tier;
pub mod time;
pub mod trust;
pub mod unreadable;
pub mod wire;
