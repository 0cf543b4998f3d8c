//! Plans what a link copies besides records and offsets. A round reads both clusters, gets a plan
//! from a [`Destination`], and applies it. A preview prints the same plan.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `destination` | The link's topics in this cluster, including those that it is about to mirror |
//! | `topics`, `groups` | New mirrors, and the settings of topics and share groups |
//! | `access` | What is read for ACLs and quotas, who owns an entry, and the steps of a plan |
//! | `acl`, `territory`, `acls` | ACL patterns, where a link may place them, and their plan |
//! | `quota`, `quotas` | The keys of quotas, and their plan |

mod access;
mod acl;
mod acls;
mod destination;
mod groups;
mod quota;
mod quotas;
mod territory;
mod topics;

pub use access::{AccessPlan, AccessReading, AccessStep, GroupTopics, copied_from};
pub use acl::{Acl, ResourcePattern};
pub use destination::{Destination, next_access_rank, previewed_link};
pub use groups::{SourceShareGroup, copies_group};
pub use quota::{QuotaKey, Quotas};
pub use topics::{SettingChanges, SettingsPlan, SourceCandidate, TopicPlan, describe_settings};
