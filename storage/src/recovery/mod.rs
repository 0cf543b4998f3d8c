//! Opening a log: finding out what it holds while reading as little as possible.
//!
//! Where reading starts:
//!
//! * Behind the tail mark, if this kernel wrote it and the log may go on there: the page cache is
//!   what it was, so everything before the mark is as whole as when the mark was made.
//! * Else at the beginning of the segment that holds the recovery point: everything before that
//!   was synced.
//!
//! From there on every batch must parse, follow the one before and match its checksum. The log ends
//! before the first one that does not. Bytes behind that are kept in files with the suffix
//! `.quarantined` if they are not zeros, and so are later segments. Nothing is deleted, and the log
//! reports what was given up. Indexes, epochs and producers are rebuilt from the batches that are
//! read.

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
