//! The queue workload: share group members acquire the topic's records, accept, release or reject
//! them, and occasionally die while holding records.

pub mod finish;
pub mod letters;
pub mod member;
pub mod setup;

const GROUP: &str = "nemesis-queue";
/// The group's dead-letter topic.
const LETTERS: &str = "dlq.nemesis";
