//! Verifying the files that are derived from a log's batches, and rebuilding those that are
//! missing or damaged. Kafka's formats for them have no checksums.
//!
//! | module | file | verified |
//! |---|---|---|
//! | `aborted`, `transaction_check` | `.txnindex` | before transactional records are read or compacted |
//! | `lookup_indexes` | `.index`, `.timeindex` | at the first read that may block |
//! | `leader_epochs`, `epochs_check` | `leader-epoch-checkpoint` | when the log is opened |
//! | `log_start` | `log-start-offset-checkpoint` | when the log is opened |

pub(crate) mod aborted;
pub(crate) mod epochs_check;
pub(crate) mod leader_epochs;
pub(crate) mod log_start;
pub(crate) mod lookup_indexes;
mod scan;
pub(crate) mod transaction_check;
