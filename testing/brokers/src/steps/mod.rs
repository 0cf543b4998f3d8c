//! Cuts the power of any subset of the nodes, and fills any disk, at every step of an operation.
//!
//! A scenario first runs without a fault, which yields its steps and the logs that are unsynced at
//! each. Every case then repeats that run in a process of its own, up to the step of its fault.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `scenario` | the operations and their variants |
//! | `case` | a fault at a step, and its name |
//! | `volume` | the free space and the unsynced logs of a disk |
//! | `counter` | numbers the steps, and triggers the fault |
//! | `disk` | decides which disk operations are steps |
//! | `cluster` | starts nodes, and cuts their power |
//! | `requests` | writes and reads one partition |
//! | `full_disk` | what must hold while a disk is full |
//! | `stage` | runs an operation beside its fault |
//! | `producer` | a transactional producer of either transaction version |
//! | `transactions`, `reassignment`, `catch_up`, `repair`, `deletion` | an operation, and what must hold after it |
//! | `bugs` | bugs that must be found |
//! | `run` | one case |
//! | `campaign` | many cases |

mod bugs;
mod campaign;
mod case;
mod catch_up;
mod cluster;
mod counter;
mod deletion;
mod disk;
mod full_disk;
mod producer;
mod reassignment;
mod repair;
mod requests;
mod run;
mod scenario;
mod stage;
mod transactions;
mod volume;

pub use bugs::{BUGS, StepBug};
pub use campaign::run_cases;
pub use case::Case;
pub use run::simulate;
