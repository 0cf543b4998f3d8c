//! What recovery concludes from its evidence. Nothing here reads or writes a file.
//!
//! | module | decides | from the recorded offsets and |
//! |---|---|---|
//! | `scan_policy` | which bytes may be torn | what has happened to the page cache |
//! | `extent` | the log's offsets, and the gaps in it | what the scan has found |
//! | `completeness` | whether it may have lost records | its extent, `reached-offset` and `incomplete` |
//!
//! They are separate because each verdict says what is read for the next one. `recorded` has the
//! meaning of each mark and checkpoint.

pub(super) mod completeness;
pub(super) mod extent;
pub(super) mod recorded;
pub(super) mod scan_policy;
