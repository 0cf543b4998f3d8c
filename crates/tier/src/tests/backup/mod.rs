mod simulation;
mod versions;

use std::sync::Arc;

use milena_cluster::backup::UndatedOffsets;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::tier::{BucketOwner, SavedCluster, SavedMetadata, SavedOffset, SavedTopic};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::fixture::{PARTITION, append, claimed, content};
use crate::backup::{
    EmptyBucket, RestoreMode, RestorePlan, SavedTree, check_owner, load_tree, prepare_restore,
    save_cluster, save_offsets, save_tree,
};
use crate::layout::GroupKind;
use crate::layout::object_key;
use crate::store::{MemoryStore, Store};
use crate::writer::TierWriter;

const OWNER: BucketOwner = BucketOwner { incarnation: 0, id: Uuid::from_u128(500) };

fn cluster() -> SavedCluster {
    let topic = SavedTopic {
        id: PARTITION.topic_id,
        name: "orders".into(),
        partition_count: 1,
        overrides: [("remote.storage.enable".into(), "true".into())].into(),
        ..SavedTopic::default()
    };
    let metadata = SavedMetadata { topics: vec![topic], ..SavedMetadata::default() };
    SavedCluster { owner: OWNER, metadata, ..SavedCluster::default() }
}

fn committed(offset: i64) -> Vec<SavedOffset> {
    vec![SavedOffset {
        group: "billing".into(),
        topic_id: PARTITION.topic_id,
        partition: PARTITION.index,
        offset: Offset(offset),
        metadata: "note".into(),
        finished: FinishedRanges::default(),
        dropped: FinishedRanges::default(),
    }]
}

/// Ten records in the bucket, and a group that has read fifteen.
async fn saved() -> (Arc<MemoryStore>, TierWriter) {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..10, 10)).await.unwrap();
    save_cluster(&*store, &cluster(), EmptyBucket::Adopt).await.unwrap();
    save_offsets(
        &*store,
        OWNER,
        (GroupKind::Consumer, PartitionIndex(3)),
        LeaderEpoch(2),
        &committed(15),
    )
    .await
    .unwrap();
    (store, writer)
}

async fn restore(store: &Arc<MemoryStore>, mode: RestoreMode) -> (RestorePlan, Vec<String>) {
    let store: Arc<dyn Store> = store.clone();
    let (plan, report) = prepare_restore(&store, mode, Some(UndatedOffsets::Keep)).await.unwrap();
    (plan, report.missing)
}

#[tokio::test]
async fn a_restore_fences_the_old_leaders_and_the_old_controller() {
    let (store, mut writer) = saved().await;
    restore(&store, RestoreMode::Fence(Uuid::from_u128(501))).await;
    assert!(append(&mut writer, content(10..11, 10)).await.unwrap_err().is_fenced());
    let error = save_cluster(&*store, &cluster(), EmptyBucket::Adopt).await.unwrap_err();
    assert!(error.to_string().contains("belongs to another cluster"), "{error}");
}

#[tokio::test]
async fn a_repeated_restore_keeps_the_group_offsets_and_lowers_them_to_the_end() {
    let (store, _) = saved().await;
    for id in [501, 502] {
        let (plan, _) = restore(&store, RestoreMode::Fence(Uuid::from_u128(id))).await;
        assert_eq!(plan.offsets, committed(10));
        assert_eq!(RestorePlan::decode(&plan.encode().unwrap()), Ok(plan));
    }
}

#[tokio::test]
async fn a_dry_run_changes_nothing_and_reports_a_missing_object() {
    let (store, writer) = saved().await;
    let key = object_key(PARTITION, writer.manifest().objects[0].id);
    store.overwrite(&key, None);
    let before = store.objects();
    let (_, missing) = restore(&store, RestoreMode::DryRun).await;
    assert_eq!(missing, [format!("orders-0: offsets 0 to 9: {key} is missing")]);
    assert_eq!(store.objects(), before);
}

#[tokio::test]
async fn a_deposed_coordinator_does_not_replace_later_offsets() {
    let (store, _) = saved().await;
    save_offsets(
        &*store,
        OWNER,
        (GroupKind::Consumer, PartitionIndex(3)),
        LeaderEpoch(1),
        &committed(4),
    )
    .await
    .unwrap();
    assert_eq!(restore(&store, RestoreMode::DryRun).await.0.offsets, committed(10));
}

#[tokio::test]
async fn an_upload_that_has_strayed_into_an_empty_bucket_does_not_make_it_the_clusters() {
    let ((used, writer), empty) = (saved().await, MemoryStore::default());
    empty.overwrite(&object_key(PARTITION, writer.manifest().objects[0].id), Some("stray".into()));
    let error = save_cluster(&empty, &cluster(), EmptyBucket::Reject).await.unwrap_err();
    assert!(error.to_string().contains("has nothing of what"), "{error}");
    used.overwrite(crate::layout::METADATA, None);
    save_cluster(&*used, &cluster(), EmptyBucket::Reject).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_does_not_replace_the_tree_of_its_successor() {
    let (store, _) = saved().await;
    let tree = |offset| SavedTree {
        metadata_offset: Offset(offset),
        records: vec!["first".into(), "second".into()],
        ..SavedTree::default()
    };
    let version = save_tree(&*store, OWNER, &tree(1), None).await.unwrap();
    save_tree(&*store, OWNER, &tree(2), None).await.unwrap();
    for previous in [Some(version), None] {
        save_tree(&*store, OWNER, &tree(1), previous).await.unwrap_err();
    }
    assert_eq!(load_tree(&*store, OWNER).await.unwrap(), Some(tree(2)));
}

#[tokio::test]
async fn an_unreadable_owner_adopts_no_bucket() {
    let cluster = SavedCluster { owner: BucketOwner::default(), ..cluster() };
    let empty = MemoryStore::default();
    let error = save_cluster(&empty, &cluster, EmptyBucket::Adopt).await.unwrap_err();
    assert!(error.to_string().contains("cannot read the owner"), "{error}");
}

#[tokio::test]
async fn damaged_metadata_is_accepted_only_from_the_owner_that_it_names() {
    let ((store, _), key) = (saved().await, crate::layout::METADATA);
    let (bytes, _) = store.get(key).await.unwrap();
    store.overwrite(key, Some(bytes.slice(..bytes.len() - 1)));
    check_owner(&*store, OWNER).await.unwrap();
    check_owner(&*store, BucketOwner { incarnation: 1, ..OWNER }).await.unwrap_err();
    store.overwrite(key, Some(vec![0_u8; bytes.len()].into()));
    check_owner(&*store, BucketOwner::default()).await.unwrap_err();
}
