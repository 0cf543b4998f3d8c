//! Tests of logs and data directories through the public API, on real files.
#![cfg_attr(not(feature = "long"), allow(dead_code, reason = "only the long tests plant bugs"))]

#[macro_use]
#[path = "../support/mod.rs"]
mod support;

mod compaction;
mod compaction_crash;
mod compaction_model;
mod completeness;
mod corruption;
mod crash;
mod deletion;
mod derived_files;
mod disk_calls;
mod fast_writes;
mod file_views;
mod flush;
mod full_disk;
mod group_commit;
mod holes;
mod identity;
mod log;
mod mapping_faults;
mod migrations;
mod mirrored;
mod model;
mod producer_memory;
mod producers;
mod recent_reads;
mod recovery;
mod relocation;
mod relocation_model;
mod repair_sim;
mod segment_repair;
mod separate_caches;
mod start;
mod stop;
mod sync_order;
mod tiered;
mod tombstones;
mod witness;
