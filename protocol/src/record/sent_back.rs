//! The header of a record that was sent back from a dead-letter topic.

use crate::record::batch::Batch;
use crate::record::compression::Compression;
use crate::record::record::Records;

/// The name of the header. Its value identifies the dead letter.
pub const SENT_BACK_HEADER: &str = "milena.sent-back";

/// Whether a batch is uncompressed, and its first record has the header.
pub fn is_plainly_sent_back(batch: &Batch<'_>) -> bool {
    let mut records = Records::new(batch.records_bytes(), batch.record_count());
    batch.attributes().codec() == Some(Compression::None)
        && records.next().and_then(Result::ok).is_some_and(|record| {
            record.headers().map_while(Result::ok).any(|(name, _)| name == SENT_BACK_HEADER)
        })
}
