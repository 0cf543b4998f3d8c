//! Mirroring between two clusters. A standing link copies the other workloads' topics. Beside it,
//! *lanes* switch back and forth, each with its own link, topic, producers and group, so that one
//! fault meets every step of a switch.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `links` | the users, the standing link and the threads |
//! | `lane` | the cycle of one topic: switch, writes on both sides, reversal |
//! | `session` | a lane's requests to one cluster |
//! | `clients` | its producers and its group |
//! | `invariants` | what a switch must preserve |

mod clients;
mod invariants;
mod lane;
mod links;
mod session;

pub use links::create;
