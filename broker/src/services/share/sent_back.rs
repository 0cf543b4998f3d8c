//! Recognizes dead letters that were sent back.
//!
//! Every share group reads them as with `read_committed`. A send-back that is interrupted aborts
//! its transaction and sends those letters again, so workers would otherwise run them twice.

use milena_client::dead_letters::SENT_BACK;
use milena_protocol::record::Batch;
use milena_protocol::record::outline::{Outlines, Scratch};
use milena_protocol::record::validate::MAX_PLAIN_BYTES;

/// Whether a send-back has written this batch. Reads only its first record.
pub(super) fn is_sent_back(batch: &Batch<'_>, scratch: &mut Scratch) -> bool {
    let (attributes, mut has_header) = (batch.attributes(), false);
    attributes.is_transactional()
        && !attributes.is_control()
        && batch.record_count() > 0
        && Outlines::of(batch, MAX_PLAIN_BYTES, scratch)
            .and_then(|mut it| it.visit_header(SENT_BACK, 1, &mut |_| has_header = true))
            .is_ok()
        && has_header
}
