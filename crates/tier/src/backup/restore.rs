//! Prepares a new cluster from the bucket alone. It downloads no records.
//!
//! The order matters. The saved metadata gets a new owner first, so that the old controller deletes
//! no more topics. Then every manifest is claimed, after which its end no longer moves, and group
//! offsets can be lowered to it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use milena_cluster::backup::UndatedOffsets;
use milena_cluster::configs::broker_keys;
use milena_cluster::metadata::image::{LETTER_NOTES_TOPIC, ZOOKEEPER_TOPIC};
use milena_cluster::tier::{
    BucketOwner, Checkpoints, Fence, SavedCluster, SavedOffset, SavedTopic, TierPartition, Writer,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, ProducerIdsRecord};

use super::verify::{self, PartitionCheck, VerifyDepth};
use super::zookeeper::{self, TreeCheck};
use super::{checkpoints, metadata, offset_versions, offsets};
use crate::error::TierError;
use crate::format::backup;
use crate::layout::GroupKind;
use crate::manifests::load_manifest;
use crate::outdated::{
    ManifestAge, commit_unlisted, keep_unlisted, manifest_age, mark_outdated, outdated_manifest,
};
use crate::store::Store;
use crate::writer::TierWriter;

const CONCURRENT_REQUESTS: usize = 64;
/// The old cluster may have used leader epochs and producer ids since it last saved its metadata,
/// and clients remember them.
const EPOCH_MARGIN: i32 = 10_000;
const PRODUCER_ID_MARGIN: i64 = 1_000_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreMode {
    DryRun,
    /// Takes the bucket from the old cluster. The id must be random.
    Fence(Uuid),
}

/// What a node needs to start as the restored cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct RestorePlan {
    pub cluster: SavedCluster,
    /// Ordered by group, topic and partition.
    pub offsets: Vec<SavedOffset>,
    /// The start offsets and finished ranges of share groups, in the same order.
    pub share_offsets: Vec<SavedOffset>,
    /// A time as of which the notes of dead letters among those are complete.
    pub noted_at: Option<Timestamp>,
}

impl RestorePlan {
    /// The file in the directory of the metadata log that holds the plan until it is carried out.
    pub const FILE_NAME: &str = "restore-plan";

    /// The content of the file.
    ///
    /// # Errors
    /// If a record cannot be encoded.
    pub fn encode(&self) -> Result<Bytes, TierError> {
        backup::encode_plan(&self.cluster, &self.offsets, &self.share_offsets, self.noted_at)
    }

    /// Reads the content of the file.
    ///
    /// # Errors
    /// If it is damaged or from a later release.
    pub fn decode(bytes: &Bytes) -> Result<Self, TierError> {
        let (cluster, offsets, share_offsets, noted_at) =
            backup::decode_plan(Self::FILE_NAME, bytes)?;
        Ok(Self { cluster, offsets, share_offsets, noted_at })
    }
}

/// What the bucket holds of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredTopic {
    pub name: Text,
    pub partition_count: usize,
    pub is_tiered: bool,
    /// The number of offsets that its partitions span.
    pub offset_count: i64,
    pub records_bytes: u64,
    /// The largest timestamp of its records; −1 without any.
    pub max_timestamp: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreReport {
    pub topics: Vec<RestoredTopic>,
    /// The number of znodes, and when they were saved; `None` if no ZooKeeper tree returns.
    pub znodes: Option<(u64, Timestamp)>,
    /// The number of group offsets that were beyond the restored end of their partition.
    pub lowered_offset_count: usize,
    /// The groups have the offsets that they last saved before this time, if that is known.
    pub offsets_as_of: Option<Timestamp>,
    /// Whether the bucket has [`UndatedOffsets`].
    pub has_undated_offsets: bool,
    /// The groups that start at the beginning of a partition, because they have no such offset.
    pub restarted_groups: BTreeSet<Text>,
    /// The other groups whose offsets were below the first restored record, where they continue.
    pub overtaken_groups: BTreeSet<Text>,
    /// Everything that was committed to tiered topics before this time returns; `None` if that is
    /// unknown, or something of it is damaged.
    pub restorable_as_of: Option<Timestamp>,
    /// What the old cluster had and the new one will not, in words.
    pub missing: Vec<String>,
}

/// Reads the bucket, and returns the plan for a new cluster. It can be repeated after a failure.
///
/// # Errors
/// If the bucket has no usable metadata, or a request fails. Except in a dry run, also if it has
/// undated offsets and there is no choice for those.
pub async fn prepare_restore(
    store: &Arc<dyn Store>,
    mode: RestoreMode,
    undated: Option<UndatedOffsets>,
) -> Result<(RestorePlan, RestoreReport), TierError> {
    let mut report = RestoreReport::default();
    let (saved, condition) = metadata::load_for_update(&**store).await?;
    let mut cluster = saved.ok_or_else(|| {
        let reason = "no cluster has saved its metadata there; check the URL and its prefix";
        TierError::Configuration(reason.to_owned())
    })?;
    let checkpoints = checkpoints::load_checkpoints(&**store, cluster.owner).await?;
    let load = |kind| offsets::load_offsets(&**store, &cluster, &checkpoints, kind, undated);
    let loaded = [load(GroupKind::Consumer).await?, load(GroupKind::Share).await?];
    let [mut offsets, mut share_offsets] = loaded.map(|loaded| {
        report.missing.extend(loaded.damage);
        report.offsets_as_of = loaded.horizon;
        report.has_undated_offsets |= loaded.has_undated;
        report.restarted_groups.extend(loaded.restored.restarted_groups);
        loaded.restored.offsets
    });
    report.missing.extend(offsets::find_lost_offsets(&**store, cluster.owner, &checkpoints).await?);
    let has_offsets = report.missing.is_empty();
    let tree = zookeeper::check_tree(&**store, &cluster).await?;
    let mut writer = None;
    if let RestoreMode::Fence(id) = mode {
        report.require_choice(undated)?;
        // Later restores of single topics take no offsets beyond it either.
        offset_versions::store_horizon(&**store, cluster.owner, cluster.saved_at).await?;
        cluster.owner = BucketOwner { incarnation: cluster.owner.incarnation + 1, id };
        cluster.metadata_offset = Offset::NONE;
        offsets::save_inherited(&**store, cluster.owner, GroupKind::Consumer, &offsets).await?;
        offsets::save_inherited(&**store, cluster.owner, GroupKind::Share, &share_offsets).await?;
        if let TreeCheck::Intact(tree) = &tree {
            zookeeper::save_inherited(&**store, cluster.owner, tree).await?;
        }
        metadata::replace(&**store, &cluster, condition).await?;
        let incarnation = cluster.owner.incarnation;
        let id = u128::from_be_bytes(id.0) as u64;
        writer = Some(Writer { fence: Fence { incarnation, leader_epoch: LeaderEpoch::NONE }, id });
    }
    let stored: BTreeSet<Uuid> = verify::stored_topics(&**store).await?.into_iter().collect();
    count_added_partitions(&**store, &stored, &mut cluster.metadata.topics).await?;
    let checks = check_partitions(store, &cluster, &checkpoints, writer).await?;
    let times = checks.values().map(|check| check.complete_at(&checkpoints));
    let times = times.chain(tree.complete_at(&checkpoints));
    report.restorable_as_of = checkpoints.restorable_as_of(times).filter(|_| has_offsets);
    let has_notes = cluster.metadata.has_letter_notes();
    for topic in &mut cluster.metadata.topics {
        report.add_topic(topic, &checks, has_notes);
    }
    report.add_unsaved(&cluster, stored);
    match tree {
        TreeCheck::Unused => {}
        TreeCheck::Intact(tree) => report.znodes = Some((tree.node_count, tree.saved_at)),
        TreeCheck::Lost(fault) => report.missing.push(fault),
    }
    let topic_ids: BTreeSet<Uuid> = cluster.metadata.topics.iter().map(|topic| topic.id).collect();
    offsets.retain(|saved| topic_ids.contains(&saved.topic_id));
    let deleted_notes = notes_of_deleted(&**store, &cluster, &share_offsets).await?;
    share_offsets.retain(|saved| topic_ids.contains(&saved.topic_id));
    for saved in offsets.iter_mut().chain(&mut share_offsets) {
        let check = checks.get(&TierPartition { topic_id: saved.topic_id, index: saved.partition });
        let end = match check.map(|check| (&check.manifest, check.damage.is_empty())) {
            Some((Some(manifest), _)) => manifest.end_offset,
            // The end is unknown until the manifest has been repaired.
            Some((None, false)) => saved.offset,
            _ => Offset::ZERO,
        };
        report.lowered_offset_count += usize::from(saved.offset > end);
        saved.offset = saved.offset.min(end);
        saved.finished = saved.finished.below(end);
    }
    // A consumer whose offset is out of range would continue at the end by default.
    for saved in &mut offsets {
        let check = checks.get(&TierPartition { topic_id: saved.topic_id, index: saved.partition });
        let manifest = check.and_then(|check| check.manifest.as_ref());
        let start = manifest.map_or(Offset::ZERO, |it| it.log_start);
        if saved.offset < start && !report.restarted_groups.contains(&saved.group) {
            report.overtaken_groups.insert(saved.group.clone());
        }
        saved.offset = saved.offset.max(start);
    }
    share_offsets.splice(..0, deleted_notes);
    skip_producer_ids(&mut cluster);
    let noted_at = report.restorable_as_of.filter(|_| has_notes);
    Ok((RestorePlan { cluster, offsets, share_offsets, noted_at }, report))
}

/// Returns the notes on the uploaded dead letters of deleted topics, which can still be restored.
async fn notes_of_deleted(
    store: &dyn Store,
    cluster: &SavedCluster,
    saved: &[SavedOffset],
) -> Result<Vec<SavedOffset>, TierError> {
    let deleted: BTreeSet<Uuid> = cluster.metadata.deleted_topic_ids().collect();
    let mut notes = Vec::new();
    for note in saved.iter().filter(|it| it.is_letter_note() && deleted.contains(&it.topic_id)) {
        let partition = TierPartition { topic_id: note.topic_id, index: note.partition };
        let manifest = match load_manifest(store, partition, None).await {
            Err(error) if error.is_damage() => None,
            loaded => loaded?,
        };
        let finished = manifest.map(|it| note.finished.below(it.end_offset));
        notes.extend(finished.map(|finished| SavedOffset { finished, ..note.clone() }));
    }
    Ok(notes)
}

/// Counts the partitions that were added after the metadata was saved.
async fn count_added_partitions(
    store: &dyn Store,
    stored: &BTreeSet<Uuid>,
    topics: &mut [SavedTopic],
) -> Result<(), TierError> {
    let counts =
        topics.iter_mut().filter(|topic| stored.contains(&topic.id)).map(|topic| async move {
            let found = verify::stored_partitions(store, topic.id).await?;
            let count = found.last().map_or(0, |last| last.index.0 as usize + 1);
            topic.partition_count = topic.partition_count.max(count);
            Ok::<(), TierError>(())
        });
    stream::iter(counts).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await
}

/// Checks the partitions of all tiered topics, after claiming them for `writer`. An outdated
/// manifest is marked instead, so that the new leader waits for its rebuild.
async fn check_partitions(
    store: &Arc<dyn Store>,
    cluster: &SavedCluster,
    checkpoints: &Checkpoints,
    writer: Option<Writer>,
) -> Result<BTreeMap<TierPartition, PartitionCheck>, TierError> {
    let tiered = cluster.metadata.topics.iter().filter(|topic| topic.is_tiered());
    let partitions = tiered.flat_map(|topic| partitions_of(topic).map(move |it| (topic, it)));
    // Only one object is in memory at a time.
    let copying = &tokio::sync::Mutex::new(());
    let checks = partitions.map(|(topic, partition)| async move {
        let stored = match load_manifest(&**store, partition, None).await {
            Err(error) if error.is_damage() => None,
            loaded => loaded?,
        };
        let reached_end = ready(Ok(checkpoints.end_offset(partition)));
        let age = match &stored {
            Some(stored) => manifest_age(&**store, stored, reached_end).await?,
            None => ManifestAge::Current,
        };
        if let Some(stored) = stored.as_ref().filter(|_| age == ManifestAge::Outdated) {
            if writer.is_some() {
                mark_outdated(&**store, stored).await?;
            }
            let damage = vec![outdated_manifest(partition).to_string()];
            return Ok((partition, PartitionCheck { damage, ..PartitionCheck::default() }));
        }
        let (mut is_created, mut kept_upload) = (false, None);
        if let Some(writer) = writer {
            if let (Some(stored), ManifestAge::InDoubt(id)) = (&stored, age) {
                let (_turn, end) = (copying.lock().await, stored.end_offset);
                let uploaded_at = cluster.saved_at.max(checkpoints.complete_at(stored));
                if !commit_unlisted(&**store, (stored, id), end, uploaded_at).await? {
                    kept_upload = keep_unlisted(&**store, (partition, id), end, None).await?;
                }
            }
            match TierWriter::claim(Arc::clone(store), partition, &topic.name, writer).await {
                Err(error) if !error.is_damage() => return Err(error),
                Err(_) => {}
                Ok(claimed) => is_created = claimed.manifest().sequence == 1,
            }
        }
        let mut check = verify::verify_partition(store, partition, VerifyDepth::Sizes).await?;
        if is_created || (check.manifest.is_none() && check.damage.is_empty()) {
            check.damage.push(verify::missing_manifest(partition));
        }
        Ok::<_, TierError>((partition, PartitionCheck { kept_upload, ..check }))
    });
    stream::iter(checks).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await
}

fn partitions_of(topic: &SavedTopic) -> impl Iterator<Item = TierPartition> + use<> {
    let topic_id = topic.id;
    (0..topic.partition_count as i32)
        .map(move |it| TierPartition { topic_id, index: PartitionIndex(it) })
}

fn skip_producer_ids(cluster: &mut SavedCluster) {
    let mut next = 0;
    cluster.metadata.records.retain(|record| {
        let MetadataRecord::ProducerIds(ids) = record else { return true };
        next = ids.next_producer_id.0;
        false
    });
    let margin = PRODUCER_ID_MARGIN.saturating_mul(cluster.owner.incarnation.into());
    let next_producer_id = ProducerId(next.saturating_add(margin));
    cluster
        .metadata
        .records
        .push(ProducerIdsRecord { next_producer_id, ..Default::default() }.into());
}

impl RestoreReport {
    /// Checks that the restore need not guess what to do with undated offsets.
    ///
    /// # Errors
    /// The message for the operator.
    pub fn require_choice(&self, undated: Option<UndatedOffsets>) -> Result<(), TierError> {
        let reason = "some group offsets have no time, as the previous release saves them, so they \
                      can be ahead of output that the bucket lacks; add `--undated-offsets rewind` \
                      to skip nothing, for which these groups may process all their input again, \
                      or `--undated-offsets keep` if the cluster was flushed after its last write, \
                      or if you move them back yourself with `milena group seek`";
        match self.has_undated_offsets && undated.is_none() {
            true => Err(TierError::Configuration(reason.to_owned())),
            false => Ok(()),
        }
    }

    /// Adds a topic, and raises its leader epoch above those of its records.
    fn add_topic(
        &mut self,
        topic: &mut SavedTopic,
        checks: &BTreeMap<TierPartition, PartitionCheck>,
        has_notes: bool,
    ) {
        let mut restored = RestoredTopic {
            name: topic.name.clone(),
            partition_count: topic.partition_count,
            is_tiered: topic.is_tiered(),
            offset_count: 0,
            records_bytes: 0,
            max_timestamp: Timestamp::NONE,
        };
        let is_saved_with_offsets = has_notes && topic.name.as_str() == LETTER_NOTES_TOPIC;
        if !restored.is_tiered && !is_saved_with_offsets {
            self.missing.push(format!("the records of {}, which is not tiered", topic.name));
        }
        if restored.is_tiered && !topic.is_uploaded() {
            let name = &topic.name;
            self.missing.push(format!("the records of {name} since remote.log.copy.disable=true"));
        }
        for partition in partitions_of(topic) {
            let Some(check) = checks.get(&partition) else { continue };
            let name = format!("{}-{}", topic.name, partition.index);
            self.missing.extend(check.damage.iter().map(|damage| format!("{name}: {damage}")));
            self.missing.extend(check.kept_upload.iter().map(|key| {
                format!("{name}: an upload that the manifest did not list, which is kept as {key}")
            }));
            let Some(manifest) = &check.manifest else { continue };
            topic.leader_epoch = topic.leader_epoch.max(manifest.epoch_at(manifest.end_offset));
            restored.offset_count += manifest.end_offset.0 - manifest.log_start.0;
            restored.records_bytes += manifest.records_bytes();
            let timestamps = manifest.objects.iter().map(|object| object.max_timestamp);
            restored.max_timestamp = timestamps.fold(restored.max_timestamp, Timestamp::max);
        }
        topic.leader_epoch = LeaderEpoch(topic.leader_epoch.0.saturating_add(EPOCH_MARGIN));
        self.topics.push(restored);
    }

    fn add_unsaved(&mut self, cluster: &SavedCluster, mut stored: BTreeSet<Uuid>) {
        let live = cluster.metadata.topics.iter().map(|topic| topic.id);
        let noted =
            cluster.metadata.deleted_topic_ids().chain(cluster.metadata.restored_topic_ids());
        for id in live.chain(noted) {
            stored.remove(&id);
        }
        let unknown =
            |id| format!("the topic with id {id}, which the saved metadata does not have");
        self.missing.extend(stored.iter().map(unknown));
        let omitted =
            |name| format!("the setting {name}, which is secret or belongs to one broker");
        let settings = cluster.metadata.omitted_settings.iter();
        let authorizer = broker_keys::AUTHORIZER_CLASS_NAME.name();
        self.missing.extend(settings.filter(|name| name.as_str() != authorizer).map(omitted));
        let internal = |name| format!("the content of {name}, which is internal and not tiered");
        let topics = cluster.metadata.omitted_topics.iter();
        self.missing.extend(topics.filter(|name| name.as_str() != ZOOKEEPER_TOPIC).map(internal));
    }
}
