//! The keys of objects, below the store's URL.
//!
//! | key | content |
//! |---|---|
//! | `topics/<topic id>/<partition>/manifest` | the partition's manifest |
//! | `topics/<topic id>/<partition>/<generation>-<nonce>` | records, or a page of the manifest |
//! | `topics/<topic id>/<partition>/manifest.until.<time>` | a manifest from before a cut |
//! | `topics/<topic id>/<partition>/manifest.undo.<time>.<generation>.<sequence>` | for undo |
//! | `topics/<topic id>/<partition>/manifest.cut.<time>.<generation>.<offset>` | marks a cut |
//! | `topics/<topic id>/<partition>/manifest.cleared.<time>.<generation>.<time>` | marks a clear |
//! | `topics/<topic id>/<partition>/manifest.outdated.<sequence>` | marks an earlier version |
//! | `topics/<topic id>/<partition>/<generation>-<nonce>.kept` | marks what a cut dropped |
//! | `topics/<topic id>/<partition>/<generation>-<nonce>.unused` | set aside by a command |
//! | `topics/<topic id>/<partition>/<generation>-<nonce>.until.<time>` | an unlisted last upload |
//! | `topics/<topic id>/<partition>/<generation>-<nonce>.damaged` | marks a damaged object |
//! | `cluster/metadata` | the cluster's metadata, and the owner of the bucket |
//! | `cluster/offsets/<owner>/…` | group offsets |
//! | `cluster/shares/<owner>/…` | the start offsets of share groups |
//! | `cluster/zookeeper/<owner>` | the ZooKeeper tree |
//! | `cluster/checkpoints/<node id>` | as of when a broker's partitions are complete |
//! | `cluster/writers/<owner>/<node id>` | which data directory of a node may write |
//! | `probes/<node id>` | exists only while a node checks the store |

use milena_cluster::tier::{BucketOwner, FolderEntry, Fork, ForkCause, ObjectId, TierPartition};
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Timestamp, Uuid};

pub const TOPICS: &str = "topics";

pub const METADATA: &str = "cluster/metadata";
pub(crate) const CHECKPOINTS: &str = "cluster/checkpoints";
pub(crate) const TREES: &str = "cluster/zookeeper";
pub const TOKENS: &str = "cluster/writers";
pub(crate) const MANIFEST: &str = "manifest";
const KEPT_MANIFEST: &str = "manifest.until.";
const UNDO_MANIFEST: &str = "manifest.undo.";
const CUT_FORK: &str = "manifest.cut.";
const CLEARED_FORK: &str = "manifest.cleared.";
const UNLISTED_COPY: &str = ".until.";
const OUTDATED_MANIFEST: &str = "manifest.outdated.";
/// Ends the name of the mark that a cut has dropped an object. Its content means nothing.
pub(crate) const CUT_MARK: &str = ".kept";
/// Ends the name of the mark that an audit has found an object damaged.
pub(crate) const DAMAGE_MARK: &str = ".damaged";
/// Ends the name of a copy that only the deletion of its topic deletes.
pub(crate) const UNUSED_COPY: &str = ".unused";

/// The groups whose offsets are saved together, in a folder of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupKind {
    /// Also streams groups.
    Consumer,
    Share,
}

/// The object that says which dead letters were sent back. It takes the place of a coordinator that
/// cannot exist.
pub const LETTER_NOTES: (GroupKind, PartitionIndex) = (GroupKind::Share, PartitionIndex(-1));
/// The bit for that object in the checkpoint of the first coordinator.
pub const LETTER_NOTES_BIT: u8 = 4;

impl GroupKind {
    pub const ALL: [Self; 2] = [Self::Consumer, Self::Share];

    /// Stands for a coordinator's object of this kind in its checkpoint.
    pub fn bit(self) -> u8 {
        match self {
            Self::Consumer => 1,
            Self::Share => 2,
        }
    }

    pub(crate) fn folder(self) -> &'static str {
        match self {
            Self::Consumer => "cluster/offsets",
            Self::Share => "cluster/shares",
        }
    }
}

pub(crate) fn offsets_folder(owner: BucketOwner, kind: GroupKind) -> String {
    format!("{}/{}-{}", kind.folder(), owner.incarnation, owner.id)
}

pub(crate) fn tree_key(owner: BucketOwner) -> String {
    format!("{TREES}/{}-{}", owner.incarnation, owner.id)
}

pub(crate) fn token_key(owner: BucketOwner, node: NodeId) -> String {
    format!("{TOKENS}/{}-{}/{node}", owner.incarnation, owner.id)
}

pub fn topic_folder(topic_id: Uuid) -> String {
    format!("{TOPICS}/{topic_id}")
}

pub fn partition_folder(partition: TierPartition) -> String {
    format!("{TOPICS}/{}/{}", partition.topic_id, partition.index)
}

pub fn manifest_key(partition: TierPartition) -> String {
    format!("{}/{MANIFEST}", partition_folder(partition))
}

/// The key of a copy of a manifest that keeps its objects from being deleted until a time.
pub fn kept_manifest_key(partition: TierPartition, until: Timestamp) -> String {
    format!("{}/{KEPT_MANIFEST}{}", partition_folder(partition), until.0)
}

/// Parses the last part of a [`kept_manifest_key`].
pub(crate) fn parse_kept_name(name: &str) -> Option<Timestamp> {
    name.strip_prefix(KEPT_MANIFEST)?.parse().ok().map(Timestamp)
}

/// The key of the mark that the manifest with a sequence number had a successor.
pub(crate) fn outdated_manifest_key(partition: TierPartition, sequence: u64) -> String {
    format!("{}/{OUTDATED_MANIFEST}{sequence}", partition_folder(partition))
}

/// Parses the last part of an [`outdated_manifest_key`].
pub(crate) fn parse_outdated_name(name: &str) -> Option<u64> {
    name.strip_prefix(OUTDATED_MANIFEST)?.parse().ok()
}

pub fn object_key(partition: TierPartition, id: ObjectId) -> String {
    format!("{}/{:08}-{:016x}", partition_folder(partition), id.generation, id.nonce)
}

/// Parses the last part of an [`object_key`].
pub fn parse_object_name(name: &str) -> Option<ObjectId> {
    let (generation, nonce) = name.split_once('-')?;
    Some(ObjectId {
        generation: generation.parse().ok()?,
        nonce: u64::from_str_radix(nonce, 16).ok()?,
    })
}

/// The key of a copy of an unlisted object, which stays until a time.
pub(crate) fn unlisted_copy_key(
    partition: TierPartition,
    id: ObjectId,
    until: Timestamp,
) -> String {
    format!("{}{UNLISTED_COPY}{}", object_key(partition, id), until.0)
}

/// Parses the last part of an [`unlisted_copy_key`].
pub(crate) fn parse_unlisted_copy_name(name: &str) -> Option<(ObjectId, Timestamp)> {
    let (object, until) = name.split_once(UNLISTED_COPY)?;
    Some((parse_object_name(object)?, Timestamp(until.parse().ok()?)))
}

pub fn entry_key(partition: TierPartition, entry: FolderEntry) -> String {
    let folder = partition_folder(partition);
    match entry {
        FolderEntry::Object(id) => object_key(partition, id),
        FolderEntry::UndoCopy { until, generation, sequence } => {
            format!("{folder}/{UNDO_MANIFEST}{}.{generation}.{sequence}", until.0)
        }
        FolderEntry::CutCopy { until } => kept_manifest_key(partition, until),
        FolderEntry::Fork(Fork { until, generation, cause }) => {
            let (name, last) = match cause {
                ForkCause::Cut(offset) => (CUT_FORK, offset.0),
                ForkCause::Cleared(at) => (CLEARED_FORK, at.0),
            };
            format!("{folder}/{name}{}.{generation}.{last}", until.0)
        }
        FolderEntry::CutMark(id) => object_key(partition, id) + CUT_MARK,
        FolderEntry::UnlistedCopy { id, until } => unlisted_copy_key(partition, id, until),
        FolderEntry::UnusedCopy(id) => object_key(partition, id) + UNUSED_COPY,
        FolderEntry::OutdatedMark { sequence } => outdated_manifest_key(partition, sequence),
    }
}

/// Parses the last part of an [`entry_key`].
pub fn parse_entry(name: &str) -> Option<FolderEntry> {
    let object = |suffix| parse_object_name(name.strip_suffix(suffix)?);
    let fields = |prefix: &str| {
        let (until, rest) = name.strip_prefix(prefix)?.split_once('.')?;
        let (generation, last) = rest.split_once('.')?;
        Some((Timestamp(until.parse().ok()?), generation.parse().ok()?, last))
    };
    let undo_copy = || {
        let (until, generation, sequence) = fields(UNDO_MANIFEST)?;
        Some(FolderEntry::UndoCopy { until, generation, sequence: sequence.parse().ok()? })
    };
    let fork = |prefix, cause: fn(i64) -> ForkCause| {
        let (until, generation, last) = fields(prefix)?;
        Some(FolderEntry::Fork(Fork { until, generation, cause: cause(last.parse().ok()?) }))
    };
    let unlisted = |(id, until)| FolderEntry::UnlistedCopy { id, until };
    parse_object_name(name)
        .map(FolderEntry::Object)
        .or_else(undo_copy)
        .or_else(|| parse_kept_name(name).map(|until| FolderEntry::CutCopy { until }))
        .or_else(|| fork(CUT_FORK, |offset| ForkCause::Cut(Offset(offset))))
        .or_else(|| fork(CLEARED_FORK, |at| ForkCause::Cleared(Timestamp(at))))
        .or_else(|| object(CUT_MARK).map(FolderEntry::CutMark))
        .or_else(|| parse_unlisted_copy_name(name).map(unlisted))
        .or_else(|| object(UNUSED_COPY).map(FolderEntry::UnusedCopy))
        .or_else(|| {
            parse_outdated_name(name).map(|sequence| FolderEntry::OutdatedMark { sequence })
        })
}
