//! Streams groups (KIP-1071): applications of Kafka Streams whose tasks the broker assigns.
//!
//! A member sends its topology when it joins. The group computes the number of tasks
//! (`partition_counts`), lists the internal topics to create, assigns the tasks (`assignor`), and
//! moves each member to its assignment (`reconcile`).

mod adoption;
mod assignor;
mod commit;
mod describe;
mod description;
mod draft;
mod endpoints;
#[cfg(test)]
mod fixture;
mod group;
mod heartbeat;
mod member;
mod memory;
mod partition_counts;
mod reconcile;
mod record;
mod replay;
mod request;
mod rules;
mod settings;
mod status;
mod task;
#[cfg(test)]
mod tests;
mod timers;
mod topology;

pub use group::{StreamsGroup, StreamsGroupState};
pub use heartbeat::StreamsHeartbeatResult;
pub use member::{StreamsGroupMember, UserEndpoint};
pub use partition_counts::InternalTopicSpec;
pub use record::StreamsGroupRecord;
pub(in crate::group) use request::check_form;
pub use rules::{Kip1071Rules, StreamsGroupRules};
pub use settings::StreamsGroupSettings;
pub use status::StatusCode;
pub use task::{HeldTasks, TargetTasks, TaskId, TaskRole};
