//! Enumerates a stop together with a second fault: every kind of stop and mount, with every kind of
//! damage to every file, on one node and on three.
//!
//! A first cluster writes one partition of each kind and stops. The files that it leaves determine
//! the cases, so a new file is covered without a change here. Each case of a log's own file then
//! gets a partition, and many share a cluster. The other cases each restart the first cluster from
//! a copy of its files.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `case` | the dimensions, and the name of a case |
//! | `damage` | what happens to a file |
//! | `files` | copies of directories |
//! | `journal` | what a background journal holds |
//! | `cluster` | starts and stops nodes |
//! | `requests` | requests for many partitions at once |
//! | `records` | the batches that are produced |
//! | `script` | writes the logs |
//! | `expectation` | what a partition must return |
//! | `verify` | compares the restarted cluster with that |
//! | `runs` | assigns cases to clusters |

mod case;
mod cluster;
mod damage;
mod expectation;
mod files;
mod journal;
mod records;
mod requests;
mod runs;
mod script;
mod verify;

pub use case::{Scenario, Selection};
pub(crate) use cluster::{DAY_MS, RunError};
pub(crate) use requests::{Partition, Session, Source, node_id};
pub use runs::{Tally, run};
