//! The suite `regions`: what applications need beside their records must follow them through every
//! switch. One operator changes the *home* cluster, notes each change in a model, and runs the
//! operations of the command line against the *standby*. The model has none of the link's rules.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `model` | the items that applications rely on, and the values that they may have |
//! | `region` | reads and changes the items of one cluster |
//! | `pair` | both clusters with the model, and the invariants between them |
//! | `changes`, `switches`, `exercises` | what users do, the commands, and sequences of both |
//! | `queues` | a share group and a target topic across a switch |
//! | `course` | the setup, the steps of a plan, and the last round trip |

mod changes;
mod course;
mod exercises;
mod model;
mod pair;
mod queues;
mod region;
mod switches;

pub(super) use course::operate;
pub(super) use model::broker_settings;
