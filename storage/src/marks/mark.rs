//! One mark. Its line in a table has these fields, all big-endian:
//!
//! | bytes | field |
//! |---|---|
//! | 16 | topic id |
//! | 4 | partition |
//! | 8 | base offset of the segment |
//! | 4 | position in the segment |
//! | 8 | end offset |
//! | 4 | leader epoch of the last batch |
//! | 4 | number of offsets in that epoch, saturated |
//! | 8 | high watermark |
//! | 4 | followed epoch |
//! | 4 | CRC-32C of the above, XOR the table's seed |

use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::batch::crc32c;

use crate::disk::map::lines::{LINE_BYTES, Line, line_checksum};

const CHECKED_BYTES: usize = LINE_BYTES - 4;

/// Where a log ended at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogMark {
    /// The base offset of the active segment. Once that is sealed, compaction and repairs may
    /// change its positions.
    pub(crate) segment: Offset,
    pub(crate) position: u64,
    pub(crate) end: Offset,
    /// The leader epoch of the last batch, −1 if it is unknown.
    pub(crate) epoch: LeaderEpoch,
    /// An offset from which all batches have `epoch`: the first, unless the epoch has 2³² or more.
    pub(crate) epoch_start: Offset,
    /// The high watermark.
    pub(crate) committed: Offset,
    /// See [`Log::followed_epoch`](crate::Log::followed_epoch).
    pub(crate) followed_epoch: LeaderEpoch,
}

/// The marks that the previous owner of a log left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredMarks {
    pub(crate) written: Option<LogMark>,
    pub(crate) durable: Option<LogMark>,
}

impl StoredMarks {
    /// Returns the mark that proves the most.
    pub(crate) fn highest(self) -> Option<LogMark> {
        [self.durable, self.written].into_iter().flatten().max_by_key(|mark| mark.end)
    }
}

impl LogMark {
    #[inline]
    pub(super) fn encode(&self, log: TopicIdPartition, seed: u32) -> Line {
        let saturated = |number: u64| u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes();
        let mut line = [0; LINE_BYTES];
        line[..16].copy_from_slice(&log.topic_id.0);
        line[16..20].copy_from_slice(&log.partition.0.to_be_bytes());
        line[20..28].copy_from_slice(&self.segment.0.to_be_bytes());
        line[28..32].copy_from_slice(&saturated(self.position));
        line[32..40].copy_from_slice(&self.end.0.to_be_bytes());
        line[40..44].copy_from_slice(&self.epoch.0.to_be_bytes());
        line[44..48].copy_from_slice(&saturated(self.end.0.abs_diff(self.epoch_start.0)));
        line[48..56].copy_from_slice(&self.committed.0.to_be_bytes());
        line[56..60].copy_from_slice(&self.followed_epoch.0.to_be_bytes());
        let checksum = line_checksum(&line) ^ seed;
        line[CHECKED_BYTES..].copy_from_slice(&checksum.to_be_bytes());
        line
    }

    /// Returns `None` for a free or damaged line, and for one of another seed.
    pub(super) fn decode(line: &Line, seed: u32) -> Option<(TopicIdPartition, Self)> {
        let (mut fields, checksum) = line.split_last_chunk()?;
        if *line == [0; LINE_BYTES] || crc32c(fields) ^ seed != u32::from_be_bytes(*checksum) {
            return None;
        }
        let fields = &mut fields;
        let topic_id = Uuid(take(fields)?);
        let partition = PartitionIndex(i32::from_be_bytes(take(fields)?));
        let segment = Offset(i64::from_be_bytes(take(fields)?));
        let position = u32::from_be_bytes(take(fields)?).into();
        let end = Offset(i64::from_be_bytes(take(fields)?));
        let mark = Self {
            segment,
            position,
            end,
            epoch: LeaderEpoch(i32::from_be_bytes(take(fields)?)),
            epoch_start: Offset(end.0.checked_sub(u32::from_be_bytes(take(fields)?).into())?),
            committed: Offset(i64::from_be_bytes(take(fields)?)),
            followed_epoch: LeaderEpoch(i32::from_be_bytes(take(fields)?)),
        };
        Some((TopicIdPartition::new(topic_id, partition), mark))
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (field, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*field)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_valid_only_unchanged_and_with_its_seed() {
        let log = TopicIdPartition::new(Uuid::from_u128(77 << 64), PartitionIndex(3));
        let mark = LogMark {
            segment: Offset(100),
            position: 4096,
            end: Offset(150),
            epoch: LeaderEpoch(4),
            epoch_start: Offset(90),
            committed: Offset(140),
            followed_epoch: LeaderEpoch(5),
        };
        let line = mark.encode(log, 7);
        assert_eq!(LogMark::decode(&line, 7), Some((log, mark)));
        assert_eq!(LogMark::decode(&line, 8), None);
        for bit in 0..LINE_BYTES * 8 {
            let mut damaged = line;
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(LogMark::decode(&damaged, 7), None, "bit {bit}");
        }
    }
}
