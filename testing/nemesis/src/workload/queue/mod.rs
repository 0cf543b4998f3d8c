//! The workload `queues`: share groups work on jobs, whose history `history::queue` checks.
//!
//! | Option | Default | Meaning |
//! | --- | --- | --- |
//! | `name` | `queue` | The prefix of its topics and groups |
//! | `groups` | `dead-letters+ordered` | Also `plain`, `retries`, and with `counted` `defaults` |
//! | `workers` | `rust+rust` | Those of each group; also `java`, `librdkafka` and `http` |
//! | `rate` | 60 | Jobs per second |
//! | `delivery-times` | with `ordered` | Some jobs are scheduled, and all go to a target topic. |
//! | `transactions` | true | Half of the jobs are in transactions. |
//! | `tiered` | as the run | The topic is tiered. |
//! | `strict` | false | No fault freezes or isolates a leader, so no delivery may be stale. |
//! | `roaming` | 0 | The queue moves to the other cluster after this many seconds, and back. |
//! | `counted` | false | Each dropped job must be in the metrics, whose nodes must stay the same. |
//! | `grows` | false | Partitions are added, also while the workers are away and before a move. |
//! | `deletes` | false | Waiting jobs are trimmed. At the end, retention deletes some unattended. |
//! | `restore` | false | At the end, waiting jobs move to a node restored from the bucket. |
//! | `control` | false | Without Milena's settings, order and times must be found violated. |

mod clients;
mod drop_counts;
mod foreign;
mod http;
mod lifecycle;
mod options;
mod regions;
mod setup;

pub use lifecycle::create;
