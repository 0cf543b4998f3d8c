//! Compares the batches of a partition at the source with those of its mirror.
//!
//! Batches must have the same bytes. The two clusters compact on their own, so in a compacted topic
//! only the records that both have must be equal.

use std::cmp::Ordering;

use milena_protocol::record::Batch;
use milena_protocol::record::batch::{MAGIC_POSITION, TimestampType};
use milena_protocol::record::compression::decompress;
use milena_protocol::record::record::{Record, Records};

/// The most bytes to which a batch is decompressed.
const MAX_PLAIN_BYTES: usize = 256 << 20;

/// Which of the two batches is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Advance {
    Source,
    Mirror,
    Both,
}

/// Why a comparison ends early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mismatch {
    Different(String),
    Unreadable(String),
}

/// The comparison of one partition, in the order of offsets.
#[derive(Clone, Debug, Default)]
pub(super) struct Comparison {
    pub(super) is_compacted: bool,
    pub(super) equal_batches: u64,
    pub(super) equal_bytes: u64,
    /// The batches that either cluster has compacted differently.
    pub(super) compacted_batches: u64,
    /// The records that are equal, in batches of both kinds.
    pub(super) equal_records: u64,
    /// The mirror's last leader epoch, to which it lifts a lower one of the source.
    last_epoch: Option<i32>,
}

impl Comparison {
    pub(super) fn new(is_compacted: bool) -> Self {
        Self { is_compacted, ..Self::default() }
    }

    /// Compares the next batch of each side. Returns `None` when neither has one.
    pub(super) fn step(
        &mut self,
        source: Option<&Batch<'_>>,
        mirror: Option<&Batch<'_>>,
    ) -> Result<Option<Advance>, Mismatch> {
        let precedes = |one: &Batch<'_>, other: Option<&Batch<'_>>| {
            other.is_none_or(|other| one.last_offset() < other.base_offset())
        };
        let advance = match (source, mirror) {
            (Some(source), _) if precedes(source, mirror) => {
                self.accept_missing(source, "mirror")?;
                Advance::Source
            }
            (_, Some(mirror)) if precedes(mirror, source) => {
                self.accept_missing(mirror, "source")?;
                Advance::Mirror
            }
            (Some(source), Some(mirror)) => self.compare(source, mirror)?,
            _ => return Ok(None),
        };
        if advance != Advance::Source {
            self.last_epoch = mirror.map(|batch| batch.leader_epoch().0);
        }
        Ok(Some(advance))
    }

    fn accept_missing(&mut self, batch: &Batch<'_>, side: &str) -> Result<(), Mismatch> {
        if !self.is_compacted {
            let (first, last) = (batch.base_offset(), batch.last_offset());
            return Err(Mismatch::Different(format!("the {side} lacks offsets {first} to {last}")));
        }
        self.compacted_batches += 1;
        Ok(())
    }

    fn compare(&mut self, source: &Batch<'_>, mirror: &Batch<'_>) -> Result<Advance, Mismatch> {
        let offset = source.base_offset().max(mirror.base_offset());
        let different = |what: &str| Mismatch::Different(format!("{what} at offset {offset}"));
        let (epoch, stored) = (source.leader_epoch().0, mirror.leader_epoch().0);
        let is_lifted = epoch < stored && stored == self.last_epoch.unwrap_or(0);
        if epoch != stored && !is_lifted {
            return Err(different(&format!(
                "the leader epochs are {epoch} there and {stored} here"
            )));
        }
        if source.base_offset() == mirror.base_offset()
            && source.bytes().get(MAGIC_POSITION..) == mirror.bytes().get(MAGIC_POSITION..)
        {
            self.equal_batches += 1;
            self.equal_bytes += source.total_bytes() as u64;
            self.equal_records += u64::try_from(source.record_count()).unwrap_or(0);
            return Ok(Advance::Both);
        }
        let origin = |batch: &Batch<'_>| {
            let flags = (batch.attributes().is_transactional(), batch.attributes().is_control());
            (batch.producer_id(), batch.producer_epoch(), flags)
        };
        if !self.is_compacted || origin(source) != origin(mirror) {
            return Err(different("the batches differ"));
        }
        self.equal_records += count_common_records(source, mirror)?;
        self.compacted_batches += 1;
        Ok(match source.last_offset().cmp(&mirror.last_offset()) {
            Ordering::Less => Advance::Source,
            Ordering::Equal => Advance::Both,
            Ordering::Greater => Advance::Mirror,
        })
    }
}

/// Counts the offsets at which both batches have a record. Fails if two of those differ.
fn count_common_records(source: &Batch<'_>, mirror: &Batch<'_>) -> Result<u64, Mismatch> {
    let (source_bytes, mirror_bytes) = (plain(source)?, plain(mirror)?);
    let mut ours = Records::new(&mirror_bytes, mirror.record_count());
    let mut own = ours.next().transpose().map_err(|error| unreadable(mirror, &error))?;
    let mut count = 0;
    for record in Records::new(&source_bytes, source.record_count()) {
        let record = record.map_err(|error| unreadable(source, &error))?;
        let (offset, timestamp) = position(source, &record);
        while own.is_some_and(|own| position(mirror, &own).0 < offset) {
            own = ours.next().transpose().map_err(|error| unreadable(mirror, &error))?;
        }
        let Some(own) = own.filter(|own| position(mirror, own).0 == offset) else { continue };
        let is_equal = (own.key, own.value) == (record.key, record.value)
            && position(mirror, &own).1 == timestamp
            && own.headers().eq(record.headers());
        if !is_equal {
            return Err(Mismatch::Different(format!("the records differ at offset {offset}")));
        }
        count += 1;
    }
    Ok(count)
}

#[expect(clippy::disallowed_methods, reason = "only the command line verifies a mirror")]
fn plain(batch: &Batch<'_>) -> Result<Vec<u8>, Mismatch> {
    let codec = batch.attributes().codec().ok_or_else(|| unreadable(batch, &"unknown codec"))?;
    let mut bytes = Vec::new();
    decompress(codec, batch.records_bytes(), MAX_PLAIN_BYTES, &mut bytes)
        .map_err(|error| unreadable(batch, &error))?;
    Ok(bytes)
}

/// The offset and the timestamp of a record.
fn position(batch: &Batch<'_>, record: &Record<'_>) -> (i64, i64) {
    let timestamp = match batch.attributes().timestamp_type() {
        TimestampType::LogAppendTime => batch.max_timestamp().0,
        TimestampType::CreateTime => batch.base_timestamp().0.wrapping_add(record.timestamp_delta),
    };
    (batch.base_offset().0.saturating_add(i64::from(record.offset_delta)), timestamp)
}

fn unreadable(batch: &Batch<'_>, why: &dyn std::fmt::Display) -> Mismatch {
    Mismatch::Unreadable(format!("the batch at offset {}: {why}", batch.base_offset()))
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
    use milena_protocol::record::batch::patch;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    /// A batch with one record for each byte of `values`.
    fn batch(offset: i64, epoch: i32, values: &str) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for value in values.bytes() {
            builder.append(Timestamp(5), Some(b"k"), Some(&[value]), &[]);
        }
        let mut bytes = builder.build().unwrap().to_vec();
        patch::place(&mut bytes, Offset(offset), LeaderEpoch(epoch));
        bytes
    }

    /// Returns the equal batches, the compacted batches and the equal records.
    fn compare(
        is_compacted: bool,
        source: &[Vec<u8>],
        mirror: &[Vec<u8>],
    ) -> Result<[u64; 3], String> {
        let mut comparison = Comparison::new(is_compacted);
        let (mut at_source, mut at_mirror) = (0, 0);
        loop {
            let source = source.get(at_source).map(|bytes| Batch::parse(bytes).unwrap().0);
            let mirror = mirror.get(at_mirror).map(|bytes| Batch::parse(bytes).unwrap().0);
            let advance = match comparison.step(source.as_ref(), mirror.as_ref()) {
                Ok(Some(advance)) => advance,
                Ok(None) => break,
                Err(Mismatch::Different(why) | Mismatch::Unreadable(why)) => return Err(why),
            };
            at_source += usize::from(advance != Advance::Mirror);
            at_mirror += usize::from(advance != Advance::Source);
        }
        Ok([comparison.equal_batches, comparison.compacted_batches, comparison.equal_records])
    }

    #[test]
    fn any_other_byte_offset_or_epoch_is_a_difference() {
        let source = [batch(0, 1, "ab"), batch(2, 1, "c")];
        assert_eq!(compare(false, &source, &source), Ok([2, 0, 3]));
        for (second, expected) in [
            (batch(2, 1, "x"), "the batches differ at offset 2"),
            (batch(2, 2, "c"), "the leader epochs are 1 there and 2 here at offset 2"),
            (batch(3, 1, "c"), "the mirror lacks offsets 2 to 2"),
        ] {
            assert_eq!(
                compare(false, &source, &[batch(0, 1, "ab"), second]).unwrap_err(),
                expected
            );
        }
        let shorter = compare(false, &source[..1], &source);
        assert_eq!(shorter.unwrap_err(), "the source lacks offsets 2 to 2");
    }

    #[test]
    fn an_epoch_that_falls_at_the_source_is_no_difference() {
        let source = [batch(0, 3, "a"), batch(1, 2, "b")];
        assert_eq!(compare(false, &source, &[batch(0, 3, "a"), batch(1, 3, "b")]), Ok([2, 0, 2]));
    }

    #[test]
    fn compacted_batches_are_compared_by_their_common_records() {
        let source = [batch(0, 0, "a"), batch(1, 0, "bcd"), batch(4, 0, "e")];
        assert_eq!(compare(true, &source, &[batch(2, 0, "cd"), batch(4, 0, "e")]), Ok([1, 2, 3]));
        let changed = compare(true, &source, &[batch(2, 0, "cx")]);
        assert_eq!(changed.unwrap_err(), "the records differ at offset 3");
    }
}
