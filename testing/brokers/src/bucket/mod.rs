//! Simulates a cluster with a bucket, whose faults are the actions of the nemesis's operator
//! ([`milena_nemesis::operator`]). That has the plan, the workload and the checker.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `bugs` | bugs that must be found, each with actions that reveal it |
//! | `store` | the bucket and its faults |
//! | `machine`, `site` | one node, and all that the operator works with |
//! | `run` | runs one seed |

mod bugs;
mod machine;
mod run;
mod site;
mod store;

pub use bugs::BucketBug;
pub use run::simulate;
