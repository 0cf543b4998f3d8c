//! Plans moves greedily, one goal after the other. A later goal never undoes an earlier one.
//!
//! | Module | Goals |
//! | --- | --- |
//! | `safety` | Drains, dead brokers, racks and full disks |
//! | `counts` | Equal numbers of replicas |
//! | `loads` | Equal disk usage and traffic, by swaps that keep the numbers |
//! | `leaders` | Equal numbers of preferred leaders, which copies nothing |

mod counts;
mod goals;
mod layout;
mod leaders;
mod loads;
mod safety;

pub use goals::{PlanScope, plan};
