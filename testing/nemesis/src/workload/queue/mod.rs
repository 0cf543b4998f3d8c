//! The workload `queues`: share groups work on jobs, whose history `history::queue` checks.
//!
//! | Option | Default | Meaning |
//! | --- | --- | --- |
//! | `name` | `queue` | The prefix of its topics and groups |
//! | `groups` | `dead-letters+ordered` | Also `plain` and `retries` |
//! | `workers` | `rust+rust` | Those of each group; also `java`, `librdkafka` and `http` |
//! | `rate` | 60 | Jobs per second |
//! | `delivery-times` | with `ordered` | Some jobs are scheduled, and all go to a target topic. |
//! | `transactions` | true | Half of the jobs are in transactions. |
//! | `tiered` | as the run | The topic is tiered. |
//! | `strict` | false | No fault freezes or isolates a leader, so no delivery may be stale. |
//! | `roaming` | 0 | The queue moves to the other cluster after this many seconds, and back. |
//! | `control` | false | Without Milena's settings, order and times must be found violated. |

mod clients;
mod foreign;
mod http;
mod lifecycle;
mod options;
mod regions;
mod setup;

pub use lifecycle::create;
