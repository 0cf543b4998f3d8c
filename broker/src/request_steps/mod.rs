//! The steps that several requests share: resolving topics, calling a coordinator, throttling,
//! and taking a change to the active controller.

pub mod client_change;
pub mod copy_grant;
pub mod cordon;
pub mod dead_letter_topic;
pub mod described_groups;
pub mod forward;
pub mod groups;
pub mod isolation;
pub mod leader_hint;
pub mod letter_notes;
pub mod listener_change;
pub mod owner;
pub mod quorum_members;
pub mod resolve;
pub mod schedule_target;
pub mod sign_out;
pub mod throttle;
pub mod token_origin;
pub mod transactions;
