//! Two clusters that switch topics back and forth under faults. Many *lanes* run at once, each with
//! its own link, topic, producers and group, so that one fault meets every step of a switch.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `run` | a run from the start of the nodes to its summary |
//! | `regions` | the nodes of both clusters, and the proxies between them |
//! | `faults` | kills, pauses and cuts |
//! | `lane` | the cycle of one topic: switch, writes on both sides, reversal |
//! | `session` | a lane's requests to one cluster |
//! | `workload` | the producers and the group |
//! | `invariants` | the checker |

mod faults;
mod invariants;
mod lane;
mod regions;
mod run;
mod session;
mod workload;

pub use run::{MirrorPlan, run};
