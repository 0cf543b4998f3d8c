//! The objects of tiered storage and backups, and their names. An input replaces one object of a
//! small bucket in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::private::BUCKET;
use milena_cluster::tier::{
    AbortedRange, BucketOwner, Change, Checkpoint, Checkpoints, EpochStart, Fence, ManifestPage,
    ObjectId, SavedCluster, SavedMetadata, SavedOffset, SavedTopic, TierPartition, Writer,
    WriterToken,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, Uuid};
use milena_protocol::record::batch::crc32c;
use milena_protocol::record::builder::BatchOptions;
use milena_tier::backup::{
    self, EmptyBucket, ManifestRebuilder, RestoreMode, RestorePlan, SavedTree, StoredToken,
    VerifyDepth,
};
use milena_tier::layout::{self, GroupKind};
use milena_tier::store::{MemoryStore, Store};
use milena_tier::{ObjectContent, TierError, TierReader, TierWriter, load_manifest};
use tokio::runtime::{Builder, Runtime};

use super::batches::{NOW, sample_batch, seal_batches};
use crate::parser::{Harness, unchanged};

const OWNER: BucketOwner = BucketOwner { incarnation: 1, id: Uuid::from_u128(1 << 100) };
const PARTITION: TierPartition =
    TierPartition { topic_id: Uuid::from_u128(1 << 101), index: PartitionIndex(0) };
const NODE: NodeId = NodeId(1);
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const FENCE: Fence = Fence { incarnation: 1, leader_epoch: EPOCH };
/// The start of every envelope. A record object ends with two of them.
const MAGIC: &[u8] = b"MLT";
const CRC_BYTES: usize = 4;
/// The size of a list with one entry, in a manifest or a page.
const ONE_ENTRY_BYTES: usize = 4 + 60;

type Objects = BTreeMap<String, Bytes>;

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().build().expect("a runtime needs no resources")
}

fn saved_topic() -> SavedTopic {
    SavedTopic {
        id: PARTITION.topic_id,
        name: "t".into(),
        partition_count: 1,
        replication_factor: 1,
        overrides: [("remote.storage.enable".into(), "true".into())].into(),
        ..SavedTopic::default()
    }
}

fn plan() -> RestorePlan {
    let metadata = SavedMetadata {
        topics: vec![saved_topic()],
        records: vec![BUCKET.text_record("revision", Some("7"))],
        omitted_settings: vec!["secret".into()],
        omitted_topics: vec!["__milena_zookeeper".into()],
    };
    let offsets = vec![SavedOffset {
        group: "g".into(),
        topic_id: PARTITION.topic_id,
        partition: PARTITION.index,
        offset: Offset(2),
        metadata: "m".into(),
        finished: FinishedRanges::from_packed(vec![3, 1, 0].into()),
        dropped: FinishedRanges::from_packed(vec![0, 1, 0].into()),
    }];
    let cluster = SavedCluster { owner: OWNER, metadata, ..SavedCluster::default() };
    RestorePlan { cluster, share_offsets: offsets.clone(), offsets, noted_at: None }
}

async fn fill_bucket() -> Result<Objects, TierError> {
    let (memory, plan) = (Arc::new(MemoryStore::default()), plan());
    let store = &*memory;
    backup::save_cluster(store, &plan.cluster, EmptyBucket::Adopt).await?;
    let coordinator = (GroupKind::Consumer, PartitionIndex(0));
    backup::save_offsets(store, OWNER, coordinator, EPOCH, &plan.offsets).await?;
    let (log_start, end_offset) = (Offset(0), Offset(4));
    let checkpoint = Checkpoint { partition: PARTITION, log_start, end_offset, complete_at: NOW };
    backup::save_checkpoints(store, OWNER, NODE, &[checkpoint]).await?;
    let tree = SavedTree {
        topic_id: OWNER.id,
        end_offset,
        metadata_offset: end_offset,
        saved_at: NOW,
        node_count: 1,
        records: vec![Bytes::from_static(b"\0")],
    };
    backup::save_tree(store, OWNER, &tree, None).await?;
    let token = StoredToken::load(store, OWNER, NODE).await?.expect("the bucket is ours");
    token.replace(store, WriterToken { id: 7, is_challenged: false }).await?;

    let writer = Writer { fence: FENCE, id: 1 };
    let mut writer = TierWriter::claim(memory.clone(), PARTITION, "t", writer).await?;
    append(&mut writer, Offset(0)).await?;
    // A writer needs hundreds of objects before it writes a page. A page has the same list as the
    // end of a manifest.
    let manifest = memory.objects()[&layout::manifest_key(PARTITION)].clone();
    let list = &manifest[manifest.len() - ONE_ENTRY_BYTES - CRC_BYTES..];
    let id = ObjectId { generation: writer.manifest().generation, nonce: 99 };
    let page = sealed(&[b"MLTP\0\x01", list].concat());
    memory.overwrite(&layout::object_key(PARTITION, id), Some(page));
    writer.commit(&Change::AddPage { page: ManifestPage { id, end_offset: Offset(2) } }).await?;
    append(&mut writer, Offset(2)).await?;
    Ok(memory.objects().into_iter().collect())
}

async fn append(writer: &mut TierWriter, base_offset: Offset) -> Result<(), TierError> {
    let options = BatchOptions { base_offset, leader_epoch: EPOCH, ..Default::default() };
    let (first_offset, last_offset) = (base_offset, base_offset.plus(1));
    let content = ObjectContent {
        base_offset,
        end_offset: base_offset.plus(2),
        records: vec![sample_batch(options)],
        aborted: vec![AbortedRange { producer_id: ProducerId(5), first_offset, last_offset }],
        producers: Some(Bytes::from_static(b"producers")),
    };
    let objects = vec![writer.upload(content).await?];
    let epochs = vec![EpochStart { epoch: EPOCH, start_offset: Offset(0) }];
    writer.commit(&Change::Append { objects, epochs }).await
}

/// Corrects the checksums of an object: those of its batches, and of each envelope.
fn sealed(object: &[u8]) -> Bytes {
    let (mut bytes, mut end) = (object.to_vec(), object.len());
    seal_batches(&mut bytes);
    while let Some(start) = bytes[..end].windows(MAGIC.len()).rposition(|it| it == MAGIC) {
        seal_envelope(&mut bytes[start..end]);
        end = start;
    }
    bytes.into()
}

fn seal_envelope(envelope: &mut [u8]) {
    if let Some((checked, crc)) = envelope.split_last_chunk_mut::<CRC_BYTES>() {
        *crc = crc32c(checked).to_be_bytes();
    }
}

fn bucket_with(objects: &Objects, key: &str, content: Bytes) -> Arc<MemoryStore> {
    let store = MemoryStore::default();
    objects.iter().for_each(|(key, bytes)| store.overwrite(key, Some(bytes.clone())));
    store.overwrite(key, Some(content));
    Arc::new(store)
}

/// The index of an input is that of its object's key.
pub fn objects() -> Harness {
    let runtime = runtime();
    let objects = runtime.block_on(fill_bucket()).expect("the store does not fail");
    let seeds: Vec<_> = objects.values().cloned().enumerate().collect();
    Harness::indexed(seeds, move |index, bytes| {
        let Some(key) = objects.keys().nth(index) else { return Ok(false) };
        let memory = bucket_with(&objects, key, sealed(bytes));
        let store: Arc<dyn Store> = memory.clone();
        Ok(runtime.block_on(async {
            let is_restored =
                backup::prepare_restore(&store, RestoreMode::DryRun, None).await.is_ok();
            let has_token = StoredToken::load(&*store, OWNER, NODE).await.is_ok();
            let is_read = read_partition(&store).await.is_ok_and(|is_intact| is_intact);
            let is_rebuilt = rebuild_manifest(&memory).await.is_ok();
            is_restored && has_token && is_read && is_rebuilt
        }))
    })
}

async fn read_partition(store: &Arc<dyn Store>) -> Result<bool, TierError> {
    let check = backup::verify_partition(store, PARTITION, VerifyDepth::Checksums).await?;
    let Some(manifest) = load_manifest(&**store, PARTITION, None).await? else { return Ok(false) };
    let reader = TierReader::new(store.clone(), 64 << 20);
    for object in &manifest.objects {
        reader.read(&manifest, object.base_offset, 1 << 20).await?;
        reader.producers(PARTITION, object).await?;
    }
    reader.batch_for_timestamp(&manifest, manifest.log_start, NOW).await?;
    Ok(check.damage.is_empty())
}

/// Deletes the manifest, and reads the other objects without it.
async fn rebuild_manifest(store: &MemoryStore) -> Result<(), TierError> {
    store.overwrite(&layout::manifest_key(PARTITION), None);
    let checkpoints = &Checkpoints::default();
    let rebuilder = ManifestRebuilder {
        store,
        owner: OWNER,
        checkpoints,
        now: NOW,
        is_dry_run: true,
        accepts_loss: false,
    };
    rebuilder.rebuild(&saved_topic(), PARTITION.index).await.map(drop)
}

/// An input is the key of an additional object, which everything that lists a folder must bear.
pub fn names() -> Harness {
    let runtime = runtime();
    let objects = runtime.block_on(fill_bucket()).expect("the store does not fail");
    let manifest = layout::manifest_key(PARTITION);
    let object = layout::object_key(PARTITION, ObjectId { generation: 1, nonce: 1 });
    let copies = [".kept", ".damaged", ".until.17"].map(|suffix| format!("{object}{suffix}"));
    let versions = [".until.17", ".outdated.1"].map(|suffix| format!("{manifest}{suffix}"));
    let seeds: Vec<String> = objects.keys().cloned().chain(copies).chain(versions).collect();
    Harness::of_text(seeds, move |key| {
        let content = objects.get(key).unwrap_or(&objects[&manifest]).clone();
        Ok(runtime.block_on(list_folders(bucket_with(&objects, key, content))).is_ok())
    })
}

async fn list_folders(store: Arc<dyn Store>) -> Result<(), TierError> {
    for topic_id in backup::stored_topics(&*store).await? {
        backup::stored_partitions(&*store, topic_id).await?;
    }
    backup::stored_coordinators(&*store, OWNER, GroupKind::Consumer).await?;
    backup::delete_stale_offsets(&*store, OWNER).await?;
    backup::delete_stale_trees(&*store, OWNER).await?;
    backup::verify_partition(&store, PARTITION, VerifyDepth::Sizes).await?;
    let writer = Writer { fence: FENCE, id: 2 };
    let mut writer = TierWriter::claim(store.clone(), PARTITION, "t", writer).await?;
    writer.check_folder().await?;
    if let Ok(Some(history)) = milena_tier::load_history(&*store, PARTITION).await {
        history.plan(None);
    }
    writer.sweep(NOW, milena_cluster::tier::Discard::Expired).await.map(drop)
}

/// The file that `milena restore` leaves for the first start: an envelope around others, each
/// after its length.
pub fn restore_plan() -> Harness {
    Harness::of_bytes([plan().encode().expect("the plan is valid")], |bytes| {
        let (mut bytes, mut at) = (bytes.to_vec(), b"MLTR\0\x01".len());
        while let Some(length) = bytes.get(at..).and_then(|rest| rest.first_chunk().copied()) {
            let (start, end) = (at + 4, at + 4 + u32::from_be_bytes(length) as usize);
            seal_envelope(bytes.get_mut(start..end).unwrap_or_default());
            at = end;
        }
        seal_envelope(&mut bytes);
        let Ok(plan) = RestorePlan::decode(&bytes.into()) else { return Ok(false) };
        let written = plan.encode().map_err(|error| error.to_string())?;
        let again = RestorePlan::decode(&written).and_then(|plan| plan.encode());
        unchanged(&written, again.ok().as_ref())
    })
}
