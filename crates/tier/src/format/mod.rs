//! The bytes of everything in the bucket. `docs/internals/storage-format.md` describes them.

pub(crate) mod backup;
pub(crate) mod envelope;
pub(crate) mod found_object;
pub(crate) mod manifest;
pub(crate) mod object;
