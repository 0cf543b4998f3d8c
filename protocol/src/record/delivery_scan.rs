//! Reads what decides when a share group may deliver a record: its key and its delivery time.

use super::batch::Batch;
use super::compression::Compression;
use super::deliver_at::{DELIVER_AT_HEADER, MAX_DIGITS, parse_delivery_time};
use super::outline::{OutlineError, Outlines, Scratch};
use super::record::{Record, Records};
use super::validate::MAX_PLAIN_BYTES;

/// A larger record is read in parts.
const WHOLE_RECORD_BYTES: usize = 64 << 10;

/// Calls `visit` with the offset delta, the key's hash and the delivery time of each record, in
/// bounded memory. A null key has no hash, and an invalid time counts as none.
///
/// # Errors
/// If the records cannot be decompressed or are invalid.
pub fn scan_batch(
    batch: &Batch<'_>,
    seed: u64,
    scratch: &mut Scratch,
    mut visit: impl FnMut(i32, Option<u64>, Option<i64>),
) -> Result<(), OutlineError> {
    let key_of = |record: &Record<'_>| record.key.map(|key| hash(seed, key));
    if batch.attributes().codec() == Some(Compression::None) {
        for record in Records::new(batch.records_bytes(), batch.record_count()) {
            let record = record?;
            visit(record.offset_delta, key_of(&record), delivery_time(&record));
        }
        return Ok(());
    }
    let mut outlines = Outlines::of(batch, MAX_PLAIN_BYTES, scratch)?;
    while !outlines.visit_records(WHOLE_RECORD_BYTES, |record, _| {
        visit(record.offset_delta, key_of(record), delivery_time(record));
    })? {
        let (mut key, mut time) = (None, None);
        let offset_delta = outlines.visit_key_and_header(
            &mut |part| key = Some(hash(key.unwrap_or(seed), part)),
            (DELIVER_AT_HEADER, MAX_DIGITS + 1),
            &mut |value| time = parse_delivery_time(value),
        )?;
        visit(offset_delta, key, time);
    }
    Ok(())
}

#[inline]
pub(super) fn delivery_time(record: &Record<'_>) -> Option<i64> {
    record.last_header(DELIVER_AT_HEADER).and_then(parse_delivery_time)
}

/// Continues a hash. The result is the same if the bytes are split at multiples of eight.
#[inline]
fn hash(state: u64, bytes: &[u8]) -> u64 {
    let fold = |value: u64| {
        let product = u128::from(value) * 0x9e37_79b9_7f4a_7c15;
        product as u64 ^ (product >> 64) as u64
    };
    let (words, rest) = bytes.as_chunks::<8>();
    let state = words.iter().fold(state, |state, it| fold(fold(state ^ u64::from_le_bytes(*it))));
    match rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)) {
        1 => state,
        word => fold(fold(!state ^ word)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::ids::Timestamp;
    use crate::record::builder::{BatchBuilder, BatchOptions};

    #[test]
    fn a_key_has_one_hash_in_every_codec_and_in_records_of_any_size() {
        let long = vec![7; 270_001];
        let other = [&long[1..], &[8]].concat();
        let keys = [None, Some(&[][..]), Some(&[0]), Some(&[0, 0]), Some(&long), Some(&other)];
        let hashes = keys.map(|key| key.map(|key| hash(5, key)));
        assert_eq!(BTreeSet::from(hashes).len(), keys.len());
        let expected: Vec<_> = (0..).zip(hashes).map(|(at, key)| (at, key, Some(12))).collect();
        let headers = [b"11", b"12"].map(|time| (DELIVER_AT_HEADER, Some(&time[..])));
        for (id, value_bytes) in (0..5).flat_map(|id| [(id, 3), (id, 70_000)]) {
            let compression = Compression::from_id(id).unwrap();
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
            for key in keys {
                builder.append(Timestamp(1), key, Some(&long[..value_bytes]), &headers);
            }
            let (bytes, mut found) = (builder.build().unwrap(), Vec::new());
            let (batch, _) = Batch::parse(&bytes).unwrap();
            let visit = |at, key, time| found.push((at, key, time));
            scan_batch(&batch, 5, &mut Scratch::default(), visit).unwrap();
            assert_eq!(found, expected, "{compression:?}, values of {value_bytes} bytes");
        }
    }
}
