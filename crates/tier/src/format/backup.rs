//! The bytes of the saved metadata, group offsets and ZooKeeper tree. The fields are in the order
//! in which they are written.

use std::ops::Range;

use bytes::{BufMut as _, Bytes};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::batch::encode_records_at;
use milena_cluster::tier::{
    BucketOwner, Checkpoint, SavedCluster, SavedMetadata, SavedOffset, SavedTopic, TierPartition,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;

use super::envelope::{self, CLUSTER, Fields, HEAD_BYTES, Magic, put_bytes, put_list};
use crate::error::TierError;

const OFFSETS: Magic = *b"MLTO";
const CHECKPOINTS: Magic = *b"MLTK";
const HORIZON: Magic = *b"MLTH";
const PLAN: Magic = *b"MLTR";
const TREE: Magic = *b"MLTZ";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedTree {
    /// The topic whose log has yielded it.
    pub topic_id: Uuid,
    /// The end of the records that it reflects.
    pub end_offset: Offset,
    /// The offset of an image in which its writer led that topic. A later leader's is higher.
    pub metadata_offset: Offset,
    pub saved_at: Timestamp,
    pub node_count: u64,
    /// The values of the records with which a new log starts.
    pub records: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredHorizon {
    /// When its owner first stored one.
    pub(crate) since: Timestamp,
    pub(crate) at: Option<Timestamp>,
}

/// The position of the owner in the saved metadata.
pub(crate) const OWNER_RANGE: Range<u64> = HEAD_BYTES as u64..HEAD_BYTES as u64 + 20;

/// The bytes in [`OWNER_RANGE`]. Damage cannot produce them, because the id is random.
fn encode_owner(owner: BucketOwner) -> Vec<u8> {
    [&owner.incarnation.to_be_bytes()[..], &owner.id.0[..]].concat()
}

/// Whether the bytes in [`OWNER_RANGE`] are those of an owner. Zeros, which damage can produce,
/// must not match the substitute of an unreadable one.
pub(crate) fn names_owner(bytes: &[u8], owner: BucketOwner) -> bool {
    !owner.is_substitute() && bytes == encode_owner(owner)
}

pub(crate) fn encode_cluster(cluster: &SavedCluster) -> Result<Bytes, TierError> {
    let SavedMetadata { topics, records, omitted_settings, omitted_topics } = &cluster.metadata;
    let records = encode_records_at(records, i16::MAX)
        .map_err(|error| TierError::BadRecords(error.to_string()))?;
    Ok(envelope::seal(CLUSTER, |out| {
        out.put_slice(&encode_owner(cluster.owner));
        put_text(out, &cluster.cluster_id);
        out.put_i64(cluster.metadata_offset.0);
        out.put_i64(cluster.saved_at.0);
        put_list(out, topics, |out, topic| put_bytes(out, topic.to_json().to_string().as_bytes()));
        put_list(out, &records, |out, record| put_bytes(out, record));
        put_list(out, omitted_settings, put_text);
        put_list(out, omitted_topics, put_text);
    }))
}

pub(crate) fn decode_cluster(key: &str, bytes: &Bytes) -> Result<SavedCluster, TierError> {
    envelope::decode(CLUSTER, key, bytes, |fields| {
        Some(SavedCluster {
            owner: BucketOwner { incarnation: fields.u32()?, id: Uuid(fields.array()?) },
            cluster_id: read_text(fields)?,
            metadata_offset: fields.offset()?,
            saved_at: Timestamp(fields.i64()?),
            metadata: SavedMetadata {
                topics: fields
                    .list(|fields| SavedTopic::from_json(&fields.string()?.parse().ok()?))?,
                records: fields.list(|fields| {
                    MetadataRecord::decode(Bytes::copy_from_slice(fields.bytes()?)).ok()
                })?,
                omitted_settings: fields.list(read_text)?,
                omitted_topics: fields.list(read_text)?,
            },
        })
    })
}

pub(crate) fn encode_offsets(epoch: LeaderEpoch, offsets: &[SavedOffset]) -> Bytes {
    envelope::seal(OFFSETS, |out| {
        out.put_i32(epoch.0);
        put_list(out, offsets, |out, saved| {
            put_text(out, &saved.group);
            out.put_slice(&saved.topic_id.0);
            out.put_i32(saved.partition.0);
            out.put_i64(saved.offset.0);
            put_text(out, &saved.metadata);
        });
        // Most objects have no ranges, and end here.
        let has_dropped = offsets.iter().any(SavedOffset::has_dropped_jobs);
        if has_dropped || offsets.iter().any(|saved| !saved.finished.packed.is_empty()) {
            offsets.iter().for_each(|saved| put_bytes(out, &saved.finished.packed));
        }
        if has_dropped {
            offsets.iter().for_each(|saved| put_bytes(out, &saved.dropped.packed));
        }
    })
}

pub(crate) fn decode_offsets(
    key: &str,
    bytes: &Bytes,
) -> Result<(LeaderEpoch, Vec<SavedOffset>), TierError> {
    envelope::decode(OFFSETS, key, bytes, |fields| {
        let epoch = LeaderEpoch(fields.i32()?);
        let mut offsets = fields.list(|fields| {
            Some(SavedOffset {
                group: read_text(fields)?,
                topic_id: Uuid(fields.array()?),
                partition: PartitionIndex(fields.i32()?),
                offset: fields.offset()?,
                metadata: read_text(fields)?,
                ..SavedOffset::default()
            })
        })?;
        if !fields.0.is_empty() {
            for saved in &mut offsets {
                saved.finished = FinishedRanges::from_packed(bytes.slice_ref(fields.bytes()?));
            }
        }
        if !fields.0.is_empty() {
            for saved in &mut offsets {
                saved.dropped = FinishedRanges::from_packed(bytes.slice_ref(fields.bytes()?));
            }
        }
        Some((epoch, offsets))
    })
}

pub(crate) fn encode_checkpoints(owner: BucketOwner, checkpoints: &[Checkpoint]) -> Bytes {
    envelope::seal(CHECKPOINTS, |out| {
        out.put_slice(&encode_owner(owner));
        put_list(out, checkpoints, |out, note| {
            out.put_slice(&note.partition.topic_id.0);
            out.put_i32(note.partition.index.0);
            out.put_i64(note.log_start.0);
            out.put_i64(note.end_offset.0);
            out.put_i64(note.complete_at.0);
        });
    })
}

pub(crate) fn decode_checkpoints(
    key: &str,
    bytes: &Bytes,
) -> Result<(BucketOwner, Vec<Checkpoint>), TierError> {
    envelope::decode(CHECKPOINTS, key, bytes, |fields| {
        let owner = BucketOwner { incarnation: fields.u32()?, id: Uuid(fields.array()?) };
        let checkpoints = fields.list(|fields| {
            let (topic_id, index) = (Uuid(fields.array()?), PartitionIndex(fields.i32()?));
            Some(Checkpoint {
                partition: TierPartition { topic_id, index },
                log_start: fields.offset()?,
                end_offset: fields.offset()?,
                complete_at: Timestamp(fields.i64()?),
            })
        })?;
        Some((owner, checkpoints))
    })
}

pub(crate) fn encode_horizon(horizon: StoredHorizon) -> Bytes {
    envelope::seal(HORIZON, |out| {
        out.put_i64(horizon.since.0);
        out.put_i64(horizon.at.unwrap_or(Timestamp::NONE).0);
    })
}

pub(crate) fn decode_horizon(key: &str, bytes: &Bytes) -> Result<StoredHorizon, TierError> {
    envelope::decode(HORIZON, key, bytes, |fields| {
        let (since, at) = (Timestamp(fields.i64()?), Timestamp(fields.i64()?));
        Some(StoredHorizon { since, at: Some(at).filter(|at| at.0 >= 0) })
    })
}

pub(crate) fn encode_tree(tree: &SavedTree) -> Bytes {
    envelope::seal(TREE, |out| {
        out.put_slice(&tree.topic_id.0);
        out.put_i64(tree.end_offset.0);
        out.put_i64(tree.metadata_offset.0);
        out.put_i64(tree.saved_at.0);
        out.put_u64(tree.node_count);
        put_list(out, &tree.records, |out, record| put_bytes(out, record));
    })
}

pub(crate) fn decode_tree(key: &str, bytes: &Bytes) -> Result<SavedTree, TierError> {
    envelope::decode(TREE, key, bytes, |fields| {
        Some(SavedTree {
            topic_id: Uuid(fields.array()?),
            end_offset: fields.offset()?,
            metadata_offset: fields.offset()?,
            saved_at: Timestamp(fields.i64()?),
            node_count: fields.u64()?,
            records: (0..fields.u32()?)
                .map(|_| Some(bytes.slice_ref(fields.bytes()?)))
                .collect::<Option<_>>()?,
        })
    })
}

pub(crate) fn encode_plan(
    cluster: &SavedCluster,
    offsets: &[SavedOffset],
    share_offsets: &[SavedOffset],
    noted_at: Option<Timestamp>,
) -> Result<Bytes, TierError> {
    let cluster = encode_cluster(cluster)?;
    Ok(envelope::seal(PLAN, |out| {
        put_bytes(out, &cluster);
        put_bytes(out, &encode_offsets(LeaderEpoch::NONE, offsets));
        if !share_offsets.is_empty() || noted_at.is_some() {
            put_bytes(out, &encode_offsets(LeaderEpoch::NONE, share_offsets));
        }
        if let Some(at) = noted_at {
            out.put_i64(at.0);
        }
    }))
}

/// The arguments of [`encode_plan`].
type Plan = (SavedCluster, Vec<SavedOffset>, Vec<SavedOffset>, Option<Timestamp>);

pub(crate) fn decode_plan(name: &str, bytes: &Bytes) -> Result<Plan, TierError> {
    let (cluster, offsets, shares, noted_at) = envelope::decode(PLAN, name, bytes, |fields| {
        let mut next = || Some(bytes.slice_ref(fields.bytes()?));
        Some((next()?, next()?, next(), fields.i64().map(Timestamp)))
    })?;
    let shares = shares.map(|shares| decode_offsets(name, &shares)).transpose()?;
    let shares = shares.map_or(Vec::new(), |(_, offsets)| offsets);
    Ok((decode_cluster(name, &cluster)?, decode_offsets(name, &offsets)?.1, shares, noted_at))
}

fn put_text(out: &mut Vec<u8>, text: &Text) {
    put_bytes(out, text.as_str().as_bytes());
}

fn read_text(fields: &mut Fields<'_>) -> Option<Text> {
    fields.string().map(Text::from)
}
