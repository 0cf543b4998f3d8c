//! Merges the versions of one batch that compaction has left on different replicas.

use std::borrow::Cow;
use std::collections::BTreeMap;

use milena_protocol::record::batch::{Batch, HEADER_BYTES};
use milena_protocol::record::budget::max_record_bytes;
use milena_protocol::record::compression::{Compression, decompress_in_budget};
use milena_protocol::record::rebuild::{self, Kept};
use milena_protocol::record::record::{Record, Records, put_varint, varint_bytes};

use crate::repair::error::RepairError;
use crate::repair::rules::RepairRules;

/// A set of replicas, one bit for each. The lowest is this one.
pub(super) type Replicas = u64;

/// The largest decompressed size of a batch whose versions are compared. A node may allow less.
const MAX_PLAIN_BYTES: usize = 256 << 20;
const UNREADABLE: RepairError = RepairError::Rejected("the records of a batch cannot be compared");

/// What is kept of a batch.
#[derive(Debug, Default)]
pub(super) struct MergedBatch<'b> {
    /// `None` if nothing is.
    pub(super) bytes: Option<Cow<'b, [u8]>>,
    /// Whether one of its offsets has a record on no replica.
    pub(super) has_gap: bool,
    /// Whether something is kept that all replicas have, and that a later record may delete or end.
    pub(super) has_common_part: bool,
    /// If it is transactional and keeps tombstones that some replicas lack: the others.
    pub(super) tombstone_holders: Option<Replicas>,
}

/// A record, with the batch that it was read from and all replicas that have it.
struct HeldRecord<'r> {
    batch: Batch<'r>,
    record: Record<'r>,
    holders: Replicas,
}

/// Merges `versions`, which is not empty. The other `readable` replicas have removed the batch.
/// `is_covered` tells whether replicas that lack a tombstone prove that no kept value needs it.
pub(super) fn merge<'b, R: RepairRules>(
    versions: &[(Replicas, Batch<'b>)],
    readable: Replicas,
    is_covered: &dyn Fn(Replicas) -> bool,
) -> Result<MergedBatch<'b>, RepairError> {
    let holders = versions.iter().fold(0, |all, (replica, _)| all | replica);
    let (_, fullest) = versions.iter().max_by_key(|(_, it)| it.record_count()).ok_or(UNREADABLE)?;
    let (attributes, is_everywhere) = (fullest.attributes(), holders == readable);
    let is_equal = is_everywhere && versions.iter().all(|(_, it)| it.crc() == fullest.crc());
    if is_equal || attributes.is_control() {
        let is_kept = !attributes.is_control() || R::keeps_deletion(is_everywhere);
        return Ok(MergedBatch {
            bytes: is_kept.then_some(fullest.bytes().into()),
            has_gap: fullest.record_count() <= fullest.last_offset_delta(),
            has_common_part: fullest.record_count() > 0 || attributes.is_transactional(),
            tombstone_holders: None,
        });
    }
    let plains: Vec<_> = versions.iter().map(|(_, it)| plain(it)).collect::<Result<_, _>>()?;
    let mut records = BTreeMap::new();
    for (&(replica, batch), plain) in versions.iter().zip(&plains) {
        for record in Records::new(plain, batch.record_count()) {
            let record = record.map_err(|_| UNREADABLE)?;
            let held = HeldRecord { batch, record, holders: 0 };
            records.entry(record.offset_delta).or_insert(held).holders |= replica;
        }
    }
    let has_gap = records.len() as i64 <= i64::from(fullest.last_offset_delta());
    let mut merged = MergedBatch { has_gap, ..MergedBatch::default() };
    records.retain(|_, HeldRecord { record, holders, .. }| {
        let lacking = readable & !*holders;
        if lacking == 0 || record.value.is_some() {
            let is_kept = R::keeps_record(lacking == 0);
            merged.has_common_part |= is_kept;
            return is_kept;
        }
        // Without its marker it would count as committed, so it stays only where it is needed.
        if attributes.is_transactional() {
            if is_covered(lacking) {
                return false;
            }
            *merged.tombstone_holders.get_or_insert(0) |= *holders;
        }
        R::keeps_deletion(false)
    });
    let mut bytes = Vec::new();
    if !records.is_empty() {
        build(fullest, &records, &mut bytes)?;
    } else if is_everywhere {
        // It may begin a leader epoch, or hold the last sequence of a producer.
        rebuild::empty(fullest, &mut bytes);
        merged.has_common_part = attributes.is_transactional();
    }
    Ok(MergedBatch { bytes: (!bytes.is_empty()).then_some(bytes.into()), ..merged })
}

/// Writes the records under the header of `template`, without a delete horizon.
fn build(
    template: &Batch<'_>,
    records: &BTreeMap<i32, HeldRecord<'_>>,
    out: &mut Vec<u8>,
) -> Result<(), RepairError> {
    let mut plain = Vec::new();
    for HeldRecord { batch, record, .. } in records.values() {
        let delta =
            rebuild::timestamp_of(batch, record).0.wrapping_sub(template.base_timestamp().0);
        put_varint(&mut plain, (1 + varint_bytes(delta) + record.behind_timestamp().len()) as i64);
        plain.push(0);
        put_varint(&mut plain, delta);
        plain.extend_from_slice(record.behind_timestamp());
    }
    // The header ends with the record count, which may be higher than that of any version.
    let mut header = Vec::new();
    let count = i32::try_from(records.len()).map_err(|_| UNREADABLE)?;
    header.extend(template.bytes().iter().take(HEADER_BYTES - size_of::<i32>()));
    header.extend(count.to_be_bytes());
    header.extend(template.records_bytes());
    let (template, _) = Batch::parse(&header).map_err(|_| UNREADABLE)?;
    let kept = Kept { records: &vec![true; records.len()], delete_horizon: None };
    rebuild::rebuild(&template, &plain, kept, &mut Vec::new(), out).map_err(|_| UNREADABLE)
}

fn plain<'b>(batch: &Batch<'b>) -> Result<Cow<'b, [u8]>, RepairError> {
    let codec = batch.attributes().codec().ok_or(UNREADABLE)?;
    if codec == Compression::None {
        return Ok(batch.records_bytes().into());
    }
    // Tiny records take far more memory in the comparison than they have bytes.
    let max_count = max_record_bytes() / size_of::<HeldRecord<'_>>();
    if usize::try_from(batch.record_count()).is_ok_and(|count| count > max_count) {
        return Err(UNREADABLE);
    }
    let mut plain = Vec::new();
    decompress_in_budget(codec, batch.records_bytes(), MAX_PLAIN_BYTES, &mut plain)
        .map_err(|_| UNREADABLE)?;
    Ok(plain.into())
}
