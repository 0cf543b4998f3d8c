//! The write buffer and the sync journal of a data directory (docs/decisions/0014).

pub(crate) mod file_witness;
pub(crate) mod segment_address;
pub(crate) mod sync_journal;
pub(crate) mod write_buffer;
pub(crate) mod write_options;
