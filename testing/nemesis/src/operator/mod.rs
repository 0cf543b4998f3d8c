//! An operator of a cluster with a bucket, whose actions are the faults. It writes records and
//! takes the actions one at a time, while the brokers work in the background. The same operator
//! runs real nodes (`workload::operator`) and simulated ones (`testing/brokers`).
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `plan` | the cluster and the actions of a seed |
//! | `site` | what the operator needs from machines and a store |
//! | `session`, `requests`, `responses` | requests, and what they return |
//! | `model` | what a topic must still contain |
//! | `workload` | writes records and transactions |
//! | `actions` | carries out a plan |

mod actions;
mod model;
mod plan;
mod requests;
mod responses;
mod session;
mod site;
mod workload;

pub use actions::operate;
pub use plan::Plan;
pub use requests::{fetch_request, produce_request};
pub use responses::{batches_of, committed_batches, first_difference, succeeded, visible_records};
pub use session::retry;
pub use site::{CopyKind, Failure, Site, StoreFault, Transcript};
