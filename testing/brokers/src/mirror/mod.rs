//! Simulates two clusters that mirror each other in turn. An operator's commands are faults too.
//! Applications run against the *primary*, which takes the writes; the other is the *secondary*.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `plan`, `bugs` | the actions of a seed, and the bugs that must be found |
//! | `site` | what the operator, the applications and the loop of the simulation share |
//! | `applications` | producers, a read-process-write pipeline, and a consumer with a group |
//! | `operator`, `commands`, `mishaps` | the course of a run, its commands, and its faults |
//! | `batches`, `observer` | read the logs and the metadata of all nodes after every tick |
//! | `partition`, `offsets`, `ending` | the invariants of batches, offsets and the end |
//! | `step`, `regions` | another course, which checks the state around the logs |
//! | `run` | runs one seed |

mod applications;
mod batches;
mod bugs;
mod commands;
mod ending;
mod mishaps;
mod observer;
mod offsets;
mod operator;
mod partition;
mod plan;
mod regions;
mod run;
mod site;
mod step;

pub use bugs::{BUGS, PlantedMirrorBug};
pub use plan::Plan;
pub use run::simulate;
