//! The records of classic groups and committed offsets in `__consumer_offsets`.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::coordinator::record::{key, read_key, read_optional, split, value};
use milena_protocol::codec::{EncodeError, Text};
use milena_protocol::coordinator_record::offset::{
    GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue,
};
use milena_protocol::ids::{PartitionIndex, Timestamp};

/// The key type of offsets in old logs, with the same format as [`OFFSET_COMMIT`].
const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const GROUP_METADATA: i16 = 2;

/// The version of a group's value: the last one before tagged fields, as in Kafka.
const GROUP_METADATA_VERSION: i16 = 3;
/// The version of an offset with its own expiry time, which later versions cannot store.
const EXPIRING_OFFSET_VERSION: i16 = 1;
const OFFSET_VERSION: i16 = 4;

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
    let expires = stored.expire_timestamp != Timestamp::NONE;
    let version = if expires { EXPIRING_OFFSET_VERSION } else { OFFSET_VERSION };
    Ok(CoordinatorRecord { key: key(OFFSET_COMMIT, &place)?, value: Some(value(version, stored)?) })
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
