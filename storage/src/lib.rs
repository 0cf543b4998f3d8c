//! The log of one partition on disk, in Kafka's own layout and bytes.
//!
//! A [`LogDirectory`] holds logs; a [`Log`] is the one writer of one; a [`LogReader`] reads it
//! from any thread without a lock; a [`FlushHandle`] waits for it to be durable. Storage knows
//! nothing of replication: the high watermark is something it is told.
//!
//! Modules, each importing only those above it:
//!
//! | module | what |
//! |---|---|
//! | `config`, `error`, `failure` | settings and failures as values |
//! | `disk` | the trait, the real disk, one that fails on purpose |
//! | `map` | mapped files and their faults, the only unsafe code |
//! | `descriptors`, `checkpoint`, `ledger`, `health` | open files, small files, what is remembered of all logs, whether the directory is sound |
//! | `index`, `epochs`, `producers` | what is derived from a log |
//! | `reserve`, `growth` | space that is there when there is none; how fast a log grows |
//! | `environment` | what the logs of a directory share |
//! | `segment`, `swap`, `state` | one file with its indexes; one that takes the place of several; one log |
//! | `place` | where a log lies now |
//! | `derived` | verifies and rebuilds indexes and epochs |
//! | `admission`, `append`, `room`, `flush`, `save`, `recovery`, `truncate`, `retention`, `start`, `reader`, `compaction`, `log` | one verb each |
//! | `copy_source` | which leader a log is being copied from |
//! | `evidence`, `completeness`, `quarantine` | whether a log has lost records; keeping those that a truncation removes |
//! | `batch_check`, `verified`, `file_window`, `file_scan`, `holes` | whether batches are intact, and where the damage in a file is |
//! | `suspected_logs`, `suspicion`, `scrub`, `repair`, `verify` | reporting, finding and repairing damage; checking a log that is not open |
//! | `inspect` | what stands in the small files, for tools |
//! | `move_mark` | which of two directories has a log |
//! | `registry`, `directory` | all logs of a directory, its threads, its identity |
//! | `relocation` | moves a log to another directory |

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::indexing_slicing))]

mod admission;
mod append;
mod batch_check;
pub mod checkpoint;
mod compaction;
mod completeness;
mod config;
mod copy_source;
mod damage;
mod derived;
mod descriptors;
mod directory;
pub mod disk;
mod environment;
mod epochs;
mod error;
mod evidence;
mod failure;
mod file_scan;
mod file_window;
mod flush;
mod growth;
mod health;
mod holes;
mod index;
pub mod inspect;
mod ledger;
mod log;
mod loss_witness;
mod manifest;
#[allow(unsafe_code, reason = "mapping files is unsafe; the module's head says why it holds")]
mod map;
mod move_mark;
mod place;
mod producer_replay;
mod producers;
mod quarantine;
mod reader;
mod recovery;
mod registry;
mod relocation;
mod repair;
mod reserve;
mod retention;
mod room;
mod save;
mod scrub;
mod segment;
mod start;
mod state;
mod suspected_logs;
mod suspicion;
mod swap;
mod truncate;
mod verified;
mod verify;

pub use admission::{AdmittedBatch, AppendOrigin, single_batch};
pub use batch_check::{DamageKind, DamagedRange};
pub use compaction::{
    CompactionAssessment, CompactionBudget, CompactionHandle, CompactionStats, IoThrottle,
};
pub use config::{LogCleanupPolicy, LogCompression, LogConfig, LogTimestamps, RecordValidation};
pub use copy_source::CopySource;
pub use damage::LogDamage;
pub use directory::future_logs::fits_future_name;
pub use directory::losses::LossReport;
pub use directory::{DirectoryOptions, DirectoryUsage, FoundPartition, LogDirectory};
pub use disk::{Disk, RealDisk};
pub use epochs::EpochEntry;
pub use error::{
    AppendError, CompactError, OpenDirectoryError, OpenLogError, ReadError, StorageError,
};
pub use evidence::IncompleteLog;
pub use failure::{FailureScope, StorageFailure};
pub use flush::FlushHandle;
pub use index::AbortedTransaction;
pub use log::{AppendContext, AppendInfo, Log};
pub use loss_witness::LossWitness;
pub use map::views::{ensure_intact, is_intact, send_views};
pub use move_mark::MoveMark;
pub use producers::{ActiveProducer, ProducerBatch};
pub use quarantine::QuarantinedRecords;
pub use reader::{FoundOffset, LogOffsets, LogReader, ReadLimit, ReadSlice};
pub use relocation::{LogLocation, LogRelocation, MoveError, locate_log};
pub use repair::{LogRepair, RepairError, RepairRules, SafeRepairRules};
pub use retention::{RemovedSegment, RetentionReason};
pub use scrub::{SegmentScrub, inspect_damage};
pub use start::StartHandle;
pub use verify::{LogVerifier, VerifiedLog, verify_snapshot};
