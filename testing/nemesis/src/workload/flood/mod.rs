//! The workload `flood`: one client requests ten times what a node can hold of something, beside an
//! ordinary producer and consumer. Its progress stays 0 until then, so the faults come afterwards.
//!
//! | Option | Default | Meaning |
//! | --- | --- | --- |
//! | `of` | | A label of `ClientState`, `rejected-jobs`, `scheduled-jobs` or `paused-consumers` |
//! | `seconds` | 25 | The time over which the flood is spread |
//! | `baseline-seconds` | 15 | For how long the others' latency is measured before it |
//! | `rate` | 100 | The records per second of the ordinary producer |
//! | `margin-ms` | 0 | By how much their p99 may exceed twice that of the baseline |

mod bystanders;
mod clients;
mod growth;
mod jobs;
mod lifecycle;
mod paused;
mod state;

pub use lifecycle::create;
