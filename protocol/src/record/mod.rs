//! Record batches: the bytes that producers send, logs keep and consumers read.

pub mod batch;
pub mod budget;
pub mod builder;
pub mod compression;
pub mod control;
pub mod deliver_at;
pub mod delivery_scan;
pub mod expansion;
pub mod expected_offset;
mod lz4;
pub mod outline;
pub mod reader;
pub mod rebuild;
#[allow(clippy::module_inception, reason = "a record is what it is called")]
pub mod record;
pub mod run;
pub mod schema_validation;
pub mod sent_back;
mod snappy;
pub mod validate;
mod zstd_context;
mod zstd_frame;

pub use batch::{Batch, BatchError, SharedBatch};
pub use builder::{BatchBuilder, BatchOptions};
pub use compression::Compression;
