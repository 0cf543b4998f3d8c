//! How far the index files of one segment can be trusted. They have no checksums, so whatever an
//! earlier process wrote is verified before its first use (`derived/`).

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use milena_protocol::ids::{Offset, ProducerId};
use parking_lot::Mutex;

use crate::error::ReadError;

/// The first offset of each producer's open transaction.
pub(crate) type OpenTransactions = BTreeMap<ProducerId, Offset>;

/// The verification state of a segment's indexes.
#[derive(Debug, Default)]
pub(crate) struct IndexVerification {
    /// The index entries for this many bytes of the segment were read from files.
    inherited_bytes: AtomicU64,
    are_transactions_verified: AtomicBool,
    are_lookup_indexes_checked: AtomicBool,
    /// Known once the whole sealed segment was scanned.
    pub(crate) open_at_end: OnceLock<OpenTransactions>,
    /// The offset below which the aborted transactions were exact in the segment that a repair has
    /// replaced by this one. Further damage may keep them from being verified again.
    pub(crate) recorded_before_repair: OnceLock<Offset>,
    /// Held during a scan. The time (in the directory's seconds) and error of the last scan that
    /// hit damage.
    pub(crate) last_failure: Mutex<Option<(u32, ReadError)>>,
}

impl IndexVerification {
    pub(crate) fn new(inherited_bytes: u64) -> Self {
        Self { inherited_bytes: AtomicU64::new(inherited_bytes), ..Self::default() }
    }

    pub(crate) fn inherited_bytes(&self) -> u64 {
        self.inherited_bytes.load(Ordering::Acquire)
    }

    /// Notes that recovery rebuilds the entries from this position on.
    pub(crate) fn set_inherited_bytes(&self, position: u64) {
        self.inherited_bytes.store(position, Ordering::Release);
    }

    /// Whether the aborted transactions in memory are known to match the batches.
    pub(crate) fn are_transactions_verified(&self) -> bool {
        self.inherited_bytes() == 0 || self.are_transactions_verified.load(Ordering::Acquire)
    }

    pub(crate) fn set_transactions_verified(&self) {
        self.are_transactions_verified.store(true, Ordering::Release);
    }

    /// Has the aborted transactions of the first `bytes` verified again before their next use.
    pub(crate) fn distrust_transactions(&self, bytes: u64) {
        self.set_inherited_bytes(bytes);
        self.are_transactions_verified.store(false, Ordering::Release);
    }

    /// Whether the caller should check the offset and time indexes. True at most once.
    pub(crate) fn claim_lookup_check(&self) -> bool {
        self.inherited_bytes() > 0 && !self.are_lookup_indexes_checked.swap(true, Ordering::AcqRel)
    }
}
