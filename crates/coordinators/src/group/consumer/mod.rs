//! Consumer groups: the coordinator assigns, and each member converges independently (KIP-848).
//!
//! There are three epochs. The *group epoch* increases with every change of members, subscriptions
//! or topics. The *assignment epoch* is the group epoch for which the target assignment was
//! computed. The *member epoch* is the assignment epoch that a member has reached: the member first
//! revokes partitions that it loses, moves to the epoch, and then gets partitions that others have
//! revoked.
//!
//! All of this is stored in the log. Handling a request produces records, and only their replay
//! changes the group; responses are sent once the records are committed. Only timers are not in the
//! log: session timeouts, revocation deadlines, and the time of the next assignment. They restart
//! after loading.

mod classic;
mod commit;
mod describe;
mod expression;
mod group;
mod heartbeat;
mod librdkafka;
mod member;
mod memory;
mod migrate;
mod plan;
mod reconcile;
mod record;
mod replay;
mod rules;
mod settings;
mod subscription_counts;
mod timers;
mod topics;

#[doc(hidden)]
pub use expression::compile as compile_expression;
pub use group::{ConsumerGroup, ConsumerGroupState};
pub use member::{ClassicMember, ClassicProtocol, ConsumerGroupMember, OwnedPartitions};
pub use migrate::{NeutralGroup, NeutralMember};
pub use record::ConsumerGroupRecord;
pub use rules::{ConsumerGroupRules, Kip848Rules};
pub use settings::{ConsumerGroupSettings, GroupMigrationPolicy};

pub use super::decision::{GroupDecision, GroupError};
