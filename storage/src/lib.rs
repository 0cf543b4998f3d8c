//! On-disk partition logs, byte-compatible with Kafka's layout.
//!
//! A [`LogDirectory`] holds logs. A [`Log`] is the single writer of a log, a [`LogReader`] reads it
//! from any thread without a lock, and [`GroupCommit`] makes it durable. Storage knows nothing
//! about replication: the caller sets the high watermark.
//!
//! Modules, each importing only those above it:
//!
//! | module | what |
//! |---|---|
//! | `config`, `error`, `planted` | settings, errors, and the bugs that a simulation plants |
//! | `producer_budget` | counts the memory of producer state |
//! | `id_map`, `use_time` | a hash map and a time of last use that are cheap enough for appends |
//! | `work_queue` | threads that start on demand |
//! | `disk` | system calls, mapped files (the only unsafe code), small files |
//! | `state_files` | the table of Milena's own files |
//! | `meta_guards` | the lines in `meta.properties` that keep other programs out |
//! | `migrations` | converts the files of older formats |
//! | `failure`, `health`, `space` | the failures and the free space of a data directory |
//! | `marks` | how far each log is durable |
//! | `fast_writes` | the write buffer and the sync journal |
//! | `environment` | what the logs of a data directory share: the above, checkpoints and work queues |
//! | `index` | indexes, leader epochs and producer state |
//! | `inspect` | the content of those files, for tools |
//! | `segment` | one file with its indexes, and whether its batches are intact |
//! | `log` | one open log: appends, reads, syncs, retention, truncation |
//! | `group_commit` | one sync for many requests |
//! | `recovery` | opens a log |
//! | `compaction` | compacts a log |
//! | `repair` | finds damage and repairs it from another replica |
//! | `directory` | all logs of a data directory, its threads and its identity |
//! | `relocation` | moves a log to another data directory |

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::indexing_slicing))]

mod compaction;
mod config;
mod directory;
pub mod disk;
mod environment;
mod error;
mod failure;
mod fast_writes;
mod group_commit;
mod health;
pub mod id_map;
mod index;
pub mod inspect;
mod log;
mod marks;
mod meta_guards;
mod migrations;
mod mirrored;
mod planted;
mod producer_budget;
mod recovery;
mod relocation;
mod repair;
mod segment;
mod space;
pub mod state_files;
mod use_time;
mod wait_timer;
mod work_queue;

pub use compaction::{
    CompactionAssessment, CompactionBudget, CompactionHandle, CompactionStats, DetachedCompaction,
    DetachedPass, FilteredBatches, IoThrottle,
};
pub use config::{
    LocalRetention, LogCleanupPolicy, LogCompression, LogConfig, LogTimestamps, RecordValidation,
};
pub use directory::future_logs::fits_future_name;
pub use directory::identity::{StoppedDirectory, restore_identity};
pub use directory::losses::LossReport;
pub use directory::move_progress::MoveMark;
pub use directory::previous_process::LossWitness;
pub use directory::purge::{TopicFile, TopicFileKind};
pub use directory::replay::salvage::SalvagedBatches;
pub use directory::replay::undelivered::UndeliveredRecords;
pub use directory::set_aside::SetAside;
pub use directory::trims::advance_starts;
pub use directory::{DirectoryOptions, DirectoryUsage, FoundPartition, LogDirectory};
pub use disk::checkpoint;
pub use disk::map::arenas::{limit_allocator_arenas, trim_allocator_arenas};
pub use disk::map::posix;
pub use disk::map::views::{ensure_intact, is_intact, release_maps_with, send_views};
pub use disk::{Disk, RealDisk};
pub use environment::background::BackgroundPacer;
pub use error::{
    AppendError, CompactError, OpenDirectoryError, OpenLogError, ReadError, StorageError,
};
pub use failure::{FailureScope, StorageFailure};
pub use fast_writes::write_options::WriteOptions;
pub use group_commit::{GroupCommit, LogSyncs, NotSynced, SyncJob, SyncListener};
pub use index::AbortedTransaction;
pub use index::leader_epochs::EpochEntry;
pub use index::producers::{ActiveProducer, PRODUCER_ENTRY_BYTES, ProducerBatch};
pub use log::admission::{AdmittedBatch, AppendOrigin, ContentCheck, check_batch, single_batch};
pub use log::copy_source::CopySource;
pub use log::cut::{LogCut, OpenOutcomes, ProducerSnapshot};
pub use log::damage::LogDamage;
pub use log::evidence::IncompleteLog;
pub use log::file_view::FileView;
pub use log::flush::FlushHandle;
pub use log::quarantine::QuarantinedRecords;
pub use log::reader::{FoundOffset, LogOffsets, LogReader, ReadLimit, ReadSlice};
pub use log::remote_batches;
pub use log::retention::{RemovedSegment, RetentionReason, RetentionTime};
pub use log::start_offset::StartHandle;
pub use log::writer::{AppendContext, AppendInfo, Log};
pub use planted::SpaceBug;
pub use producer_budget::ProducerBudget;
pub use recovery::{RecoveryRules, SafeRecoveryRules};
pub use relocation::{LogLocation, LogRelocation, MoveError, locate_log};
pub use repair::fill::is_placeholder;
pub use repair::offline_check::{LogVerifier, VerifiedLog, verify_snapshot};
pub use repair::offset_comparison::{DisputedBatch, OffsetComparison};
pub use repair::scrub::{SegmentScrub, inspect_damage};
pub use repair::{LogMerge, LogRepair, RepairError, RepairRules, SafeRepairRules, SkipPlan};
pub use segment::batch_check::{DamageKind, DamagedRange};
pub use space::{DirectorySpace, MetadataReserve, Shortage, SpaceState, omit_reserve_files};
pub use wait_timer::{TimedWait, WaitTimer};
