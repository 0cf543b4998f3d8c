//! Reads the records to be dead-lettered.

use std::ops::Range;

use bytes::Bytes;
use milena_protocol::ids::Offset;
use milena_protocol::record::Batch;
use milena_protocol::record::compression::{Compression, decompress};
use milena_protocol::record::record::Records;

/// The largest size of a batch's records after decompression.
const MAX_PLAIN_BYTES: usize = 64 << 20;

/// A record that is no longer delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GivenUpRecord {
    pub(super) offset: Offset,
    /// Also `None` if dead-letter records do not copy the original.
    pub(super) key: Option<Bytes>,
    /// `None` in the same cases as the key.
    pub(super) value: Option<Bytes>,
}

/// Returns the records of a range in a view of the log, and the offset after the view's last whole
/// batch. Compaction may have left gaps. For an unreadable batch every offset counts: that is why
/// consumers rejected it.
pub(super) fn given_up_records(
    view: &[u8],
    span: &Range<Offset>,
    has_copies: bool,
) -> (Vec<GivenUpRecord>, Option<Offset>) {
    let mut found = Vec::new();
    let (mut end, mut rest) = (None, view);
    while let Ok((batch, next)) = Batch::parse(rest)
        && batch.base_offset() < span.end
    {
        let records = records(&batch, has_copies).unwrap_or_else(|| {
            let offsets = batch.base_offset().0..batch.next_offset().0;
            let without_copy =
                |offset| GivenUpRecord { offset: Offset(offset), key: None, value: None };
            offsets.map(without_copy).collect()
        });
        found.extend(records.into_iter().filter(|record| span.contains(&record.offset)));
        end = Some(batch.next_offset());
        rest = next;
    }
    (found, end)
}

fn records(batch: &Batch<'_>, has_copies: bool) -> Option<Vec<GivenUpRecord>> {
    let mut plain = Vec::new();
    let bytes = match batch.attributes().codec()? {
        Compression::None => batch.records_bytes(),
        codec => {
            decompress(codec, batch.records_bytes(), MAX_PLAIN_BYTES, &mut plain).ok()?;
            &plain
        }
    };
    let copy = |bytes: Option<&[u8]>| bytes.filter(|_| has_copies).map(Bytes::copy_from_slice);
    let records = Records::new(bytes, batch.record_count()).map(|record| {
        let record = record.ok()?;
        Some(GivenUpRecord {
            offset: batch.base_offset().plus(i64::from(record.offset_delta)),
            key: copy(record.key),
            value: copy(record.value),
        })
    });
    records.collect()
}
