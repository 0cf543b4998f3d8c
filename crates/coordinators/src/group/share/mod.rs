//! Share groups: several members read the same partitions, and each record goes to one of them
//! (KIP-932).
//!
//! The group only determines which member reads which partitions. There is no revocation: a member
//! moves to the newest assignment with its next heartbeat, and the partition leaders ensure that no
//! record is delivered to two members at a time.
//!
//! A partition is assigned only if the share coordinator has a [state](PartitionStates) for it. A
//! member that joins waits until the states exist, so that it gets its partitions at once.
//!
//! As in consumer groups, handling a request produces records, and only their replay changes the
//! group. Timers and pending requests are not in the log.

mod assignor;
mod describe;
mod group;
mod heartbeat;
mod member;
mod memory;
mod offsets;
mod pending;
mod plan;
mod record;
mod replay;
mod settings;
mod states;
mod step;
mod steps;
mod timers;

pub use assignor::{PROXY_MEMBER_PREFIX, ShareGroupSpec, ShareSubscription, assign};
pub use group::{ShareGroup, ShareGroupState};
pub use heartbeat::is_member_id;
pub use member::ShareGroupMember;
pub use record::ShareGroupRecord;
pub use settings::ShareGroupSettings;
pub use states::{PartitionStates, StatesByTopic, TopicStates};
pub use step::ShareGroupStep;

pub(super) use heartbeat::check_form;
