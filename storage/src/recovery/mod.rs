//! Log recovery: determines what a log holds while reading as little as possible.
//!
//! Where reading starts:
//!
//! * After the tail mark, if this kernel wrote it and the log can continue there: the page cache is
//!   unchanged, so everything before the mark is as intact as when the mark was written.
//! * Otherwise at the start of the segment that holds the recovery point: everything before that
//!   was synced.
//!
//! From there on every batch must parse, follow the previous one and match its checksum. The log
//! ends before the first one that does not. Non-zero bytes after that, and later segments, are kept
//! in files with the suffix `.quarantined`. Nothing is deleted, and the log reports what was
//! discarded. Indexes, epochs and producer state are rebuilt from the batches that are read.

mod files;
mod indexes;
mod misnamed;
mod open;
mod scan;
mod scan_start;
mod target;

pub(crate) use files::holds_records;
pub(crate) use open::recover;
pub(crate) use target::RecoveryTarget;
