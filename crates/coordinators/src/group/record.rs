//! The records of classic groups and committed offsets in `__consumer_offsets`.

use bytes::{BufMut, Bytes};
use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::coordinator::record::{key, read_key, read_optional, split, value};
use milena_protocol::codec::{EncodeError, Text, Writer};
use milena_protocol::coordinator_record::offset::{
    GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue,
};
use milena_protocol::ids::{PartitionIndex, Timestamp};
use milena_protocol::message::Message;

/// The key type of offsets in old logs, with the same format as [`OFFSET_COMMIT`].
const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const GROUP_METADATA: i16 = 2;

/// The version of a group's value: the last one before tagged fields, as in Kafka.
const GROUP_METADATA_VERSION: i16 = 3;
/// The version of an offset with its own expiry time, which later versions cannot store.
const EXPIRING_OFFSET_VERSION: i16 = 1;
const OFFSET_VERSION: i16 = 4;
/// Space for an offset's value without metadata.
const OFFSET_VALUE_BYTES: usize = 48;
/// The partition index, with which an offset's key ends.
const PARTITION_BYTES: usize = size_of::<i32>();

/// A record of a classic group or a committed offset; without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ClassicGroupRecord {
    Offset(OffsetCommitKey, Option<OffsetCommitValue>),
    Group(GroupMetadataKey, Option<GroupMetadataValue>),
}

/// The record of a committed offset.
///
/// # Errors
/// If a field is too long.
pub fn offset(
    place: OffsetCommitKey,
    stored: &OffsetCommitValue,
) -> Result<CoordinatorRecord, EncodeError> {
    OffsetRecordWriter::new(place.group, place.topic, 1)?.record(place.partition, stored)
}

/// Encodes the offsets that a group commits for one topic. Their records share one allocation.
pub(super) struct OffsetRecordWriter {
    /// The keys without their partition index.
    key_prefix: Bytes,
    writer: Writer,
}

impl OffsetRecordWriter {
    /// Fails if a name is too long.
    pub(super) fn new(group: Text, topic: Text, count: usize) -> Result<Self, EncodeError> {
        let place = OffsetCommitKey { group, topic, partition: PartitionIndex(0) };
        let mut key_prefix = key(OFFSET_COMMIT, &place)?;
        let writer = Writer::with_capacity(count * (key_prefix.len() + OFFSET_VALUE_BYTES));
        key_prefix.truncate(key_prefix.len() - PARTITION_BYTES);
        Ok(Self { key_prefix, writer })
    }

    /// Fails if the metadata is too long.
    pub(super) fn record(
        &mut self,
        partition: PartitionIndex,
        stored: &OffsetCommitValue,
    ) -> Result<CoordinatorRecord, EncodeError> {
        let expires = stored.expire_timestamp != Timestamp::NONE;
        let version = if expires { EXPIRING_OFFSET_VERSION } else { OFFSET_VERSION };
        let buffer = self.writer.plain();
        buffer.extend_from_slice(&self.key_prefix);
        buffer.put_i32(partition.0);
        let key = buffer.split().freeze();
        buffer.put_i16(version);
        stored.write(&mut self.writer, version);
        let value = match self.writer.is_contiguous() {
            true => self.writer.plain().split().freeze(),
            false => std::mem::take(&mut self.writer).into_bytes()?,
        };
        Ok(CoordinatorRecord { key, value: Some(value) })
    }
}

/// The tombstone of a committed offset.
///
/// # Errors
/// If a field is too long.
pub fn no_offset(
    group: &Text,
    topic: &Text,
    partition: PartitionIndex,
) -> Result<CoordinatorRecord, EncodeError> {
    let place = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition };
    Ok(CoordinatorRecord { key: key(OFFSET_COMMIT, &place)?, value: None })
}

/// The record or tombstone of a classic group.
///
/// # Errors
/// If a field is too long.
pub fn group(
    id: &Text,
    stored: Option<&GroupMetadataValue>,
) -> Result<CoordinatorRecord, EncodeError> {
    Ok(CoordinatorRecord {
        key: key(GROUP_METADATA, &GroupMetadataKey { group: id.clone() })?,
        value: stored.map(|stored| value(GROUP_METADATA_VERSION, stored)).transpose()?,
    })
}

/// Decodes a record; none if it is of another type or malformed.
pub fn read(key: &[u8], value: Option<&[u8]>) -> Option<ClassicGroupRecord> {
    let (kind, rest) = split(key)?;
    match kind {
        LEGACY_OFFSET_COMMIT | OFFSET_COMMIT => {
            let place = read_key(rest)?;
            Some(ClassicGroupRecord::Offset(place, read_optional(value)?))
        }
        GROUP_METADATA => {
            let id = read_key(rest)?;
            Some(ClassicGroupRecord::Group(id, read_optional(value)?))
        }
        _ => None,
    }
}

/// Decodes like [`read`], but a group and a topic only once for a run of their offsets.
#[derive(Debug, Default)]
pub(super) struct ClassicRecordReader {
    /// The last offset's key, and its bytes without the partition index.
    last: Option<(OffsetCommitKey, Vec<u8>)>,
}

impl ClassicRecordReader {
    pub(super) fn read(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<ClassicGroupRecord> {
        let (prefix, index) = key.split_last_chunk::<PARTITION_BYTES>()?;
        if let Some((last, _)) = self.last.as_ref().filter(|(_, known)| known == prefix) {
            let partition = PartitionIndex(i32::from_be_bytes(*index));
            let place = OffsetCommitKey { partition, ..last.clone() };
            return Some(ClassicGroupRecord::Offset(place, read_optional(value)?));
        }
        let record = read(key, value)?;
        if let ClassicGroupRecord::Offset(place, _) = &record {
            self.last = Some((place.clone(), prefix.to_vec()));
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{Offset, Uuid};

    use super::*;

    fn place(group: &str, topic: &str, partition: i32) -> OffsetCommitKey {
        let partition = PartitionIndex(partition);
        OffsetCommitKey { group: group.into(), topic: topic.into(), partition }
    }

    #[test]
    fn the_offsets_of_a_topic_are_encoded_like_single_records() {
        let mut writer = OffsetRecordWriter::new("g".into(), "t".into(), 2).unwrap();
        for (partition, metadata_bytes) in (0..).zip([0, 1, 300, 30_000, 40_000, 0]) {
            for (version, expires_at) in [(4, -1), (1, 9)] {
                let stored = OffsetCommitValue {
                    offset: Offset(7),
                    metadata: "m".repeat(metadata_bytes).into(),
                    expire_timestamp: Timestamp(expires_at),
                    topic_id: Uuid::from_u128(5),
                    ..Default::default()
                };
                let key = key(OFFSET_COMMIT, &place("g", "t", partition)).unwrap();
                let expected =
                    value(version, &stored).map(|it| CoordinatorRecord { key, value: Some(it) });
                assert_eq!(writer.record(PartitionIndex(partition), &stored), expected);
            }
        }
    }

    #[test]
    fn a_reader_repeats_only_names_that_are_equal() {
        let mut reader = ClassicRecordReader::default();
        let places = [("g", "t", 0), ("g", "t", 300), ("g", "u", 0), ("h", "u", 0), ("", "", 1)];
        let mut records: Vec<CoordinatorRecord> = Vec::new();
        for (id, topic, partition) in places {
            records.push(offset(place(id, topic, partition), &Default::default()).unwrap());
            records.push(group(&id.into(), None).unwrap());
            records.push(no_offset(&id.into(), &topic.into(), PartitionIndex(2)).unwrap());
        }
        for CoordinatorRecord { key, value } in records {
            let expected = read(&key, value.as_deref()).unwrap();
            assert_eq!(reader.read(&key, value.as_deref()), Some(expected));
        }
    }
}
