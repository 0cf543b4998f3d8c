//! The versions of the offsets in the bucket.

use std::ops::Range;
use std::sync::Arc;

use milena_cluster::backup::{
    Horizon, OffsetReading, OffsetSaver, ReadingTime, UndatedOffsets, VersionRetention,
};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::tier::{BucketOwner, Change, Checkpoint, SavedOffset};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};

use super::{OWNER, cluster, committed, restore, saved};
use crate::backup::{
    RestoreMode, delete_stale_offsets, load_checkpoints, load_topic_offsets, prepare_restore,
    save_checkpoints, save_offsets, save_versions, thin_versions, verify_offsets,
};
use crate::layout::{GroupKind, offsets_folder};
use crate::store::{CountedStore, MemoryStore, Store};
use crate::tests::fixture::PARTITION;

const MINUTE: i64 = 60_000;
const DAY: i64 = 1440 * MINUTE;

async fn save(store: &dyn Store, saver: &mut OffsetSaver, at: i64, offsets: Vec<SavedOffset>) {
    let reading = OffsetReading { coordinator: PartitionIndex(3), epoch: LeaderEpoch(2), offsets };
    let time = ReadingTime::after(Timestamp(at), []);
    save_versions(store, (OWNER, GroupKind::Consumer), saver, &[reading], time).await.unwrap();
}

async fn note_complete(store: &dyn Store, at: i64) {
    let (log_start, end_offset, complete_at) = (Offset(0), Offset(10), Timestamp(at));
    let note = Checkpoint { partition: PARTITION, log_start, end_offset, complete_at };
    save_checkpoints(store, OWNER, NodeId(1), &[note]).await.unwrap();
}

async fn thin(store: &dyn Store, owner: BucketOwner, now: i64, deletions: &[i64]) {
    let deletions = deletions.iter().copied().map(Timestamp).collect();
    let retention = VersionRetention { now: Timestamp(now), grace_ms: DAY, deletions };
    thin_versions(store, owner, &mut Horizon::default(), &retention).await.unwrap();
}

async fn offset_at(store: &dyn Store, owner: BucketOwner, until: i64) -> Option<i64> {
    let folder = (owner, GroupKind::Consumer);
    let offsets =
        load_topic_offsets(store, folder, PARTITION.topic_id, Timestamp(until), &[]).await;
    offsets.unwrap().first().map(|saved| saved.offset.0)
}

fn versions(store: &MemoryStore) -> Vec<(String, usize)> {
    let folder = offsets_folder(OWNER, GroupKind::Consumer);
    let own = store.objects().into_iter().filter(|(key, _)| key.starts_with(&folder));
    own.map(|(key, bytes)| (key, bytes.len())).collect()
}

#[tokio::test]
async fn a_group_without_a_restorable_offset_starts_at_the_first_record() {
    let (store, mut writer) = saved().await;
    store.overwrite(&format!("{}/3", offsets_folder(OWNER, GroupKind::Consumer)), None);
    writer.commit(&Change::Expire { log_start: Offset(2) }).await.unwrap();
    let late = SavedOffset { group: "late".into(), ..committed(9).remove(0) };
    let saver = &mut OffsetSaver::default();
    save(&*store, saver, 100, committed(4)).await;
    save(&*store, saver, 200, [committed(8), vec![late]].concat()).await;
    for (horizon, expected) in [(200, [4, 2]), (201, [8, 9])] {
        note_complete(&*store, horizon).await;
        let offsets = restore(&store, RestoreMode::DryRun).await.0.offsets;
        assert_eq!(Vec::from_iter(offsets.iter().map(|it| it.offset.0)), expected);
    }
}

#[tokio::test]
async fn offsets_of_the_previous_release_need_a_choice_until_they_have_a_restorable_version() {
    let store: Arc<dyn Store> = saved().await.0;
    let restored = async |undated| {
        let (plan, report) = prepare_restore(&store, RestoreMode::DryRun, undated).await.unwrap();
        report.require_choice(undated).ok().map(|()| plan.offsets[0].offset.0)
    };
    let choices = async || {
        let [keep, rewind] = [UndatedOffsets::Keep, UndatedOffsets::Rewind].map(Some);
        [restored(None).await, restored(keep).await, restored(rewind).await]
    };
    let overwrite = async |offset| {
        let object = (GroupKind::Consumer, PartitionIndex(3));
        save_offsets(&*store, OWNER, object, LeaderEpoch(2), &committed(offset)).await.unwrap();
    };
    overwrite(4).await;
    save(&*store, &mut OffsetSaver::default(), 100, committed(4)).await;
    assert_eq!(choices().await, [None, Some(4), Some(0)]);
    note_complete(&*store, 150).await;
    thin(&*store, OWNER, 3 * DAY, &[]).await;
    assert_eq!(choices().await, [Some(4); 3]);
    let visible = store.list(&offsets_folder(OWNER, GroupKind::Consumer)).await.unwrap().objects;
    assert_eq!(Vec::from_iter(visible.iter().map(|it| it.0.as_str())), ["3"]);
    overwrite(8).await;
    assert_eq!(choices().await, [None, Some(8), Some(4)], "after a rollback");
    save(&*store, &mut OffsetSaver::default(), 200, committed(8)).await;
    assert_eq!(choices().await, [Some(4); 3]);
}

#[tokio::test]
async fn a_damaged_version_is_reported_and_saved_again() {
    let (store, _) = saved().await;
    let damage = async || {
        let checkpoints = load_checkpoints(&*store, OWNER).await.unwrap();
        verify_offsets(&*store, &cluster(), &checkpoints).await.unwrap().len()
    };
    save(&*store, &mut OffsetSaver::default(), 100, committed(4)).await;
    store.overwrite(&versions(&store).pop().unwrap().0, Some("damaged".into()));
    assert_eq!(damage().await, 1);
    save(&*store, &mut OffsetSaver::default(), 200, committed(4)).await;
    note_complete(&*store, 300).await;
    assert_eq!(damage().await, 0);
}

#[tokio::test]
async fn two_days_of_versions_leave_one_day_with_gaps_of_an_eighth_of_their_age() {
    let (memory, _) = saved().await;
    let (store, saver) = (CountedStore::new(memory.clone()), &mut OffsetSaver::default());
    let (now, deleted_at) = (2 * DAY, DAY + 101 * MINUTE + 1);
    for minute in 1..=now / MINUTE {
        save(&store, saver, minute * MINUTE, committed(minute)).await;
        if minute % 10 == 0 {
            note_complete(&*memory, (minute - 8) * MINUTE).await;
            thin(&store, OWNER, minute * MINUTE, &[deleted_at]).await;
        }
    }
    let kept = versions(&memory).len();
    println!("{kept} versions stay; {:?}", store.counts());
    assert!(kept < 90, "{kept} versions stay");
    for age in [1, 9, 60, 333, 1000, 1439] {
        let wanted = now / MINUTE - age;
        let found = offset_at(&store, OWNER, wanted * MINUTE).await.unwrap();
        assert!((wanted - age / 7..=wanted).contains(&found), "{found} for {wanted}");
    }
    assert_eq!(offset_at(&store, OWNER, deleted_at).await, Some(1541));
    assert_eq!(offset_at(&store, OWNER, DAY / 2).await, None);
}

#[tokio::test]
async fn the_versions_of_a_lost_cluster_stay_for_a_day_after_its_restore() {
    let store: Arc<MemoryStore> = saved().await.0;
    save(&*store, &mut OffsetSaver::default(), 100, committed(4)).await;
    note_complete(&*store, 150).await;
    thin(&*store, OWNER, 200, &[]).await;
    let owner = restore(&store, RestoreMode::Fence(Uuid::from_u128(501))).await.0.cluster.owner;
    delete_stale_offsets(&*store, owner).await.unwrap();
    for (now, expected) in [(5 * DAY, Some(4)), (6 * DAY, Some(4)), (6 * DAY + 1, None)] {
        thin(&*store, owner, now, &[]).await;
        assert_eq!(offset_at(&*store, owner, 150).await, expected, "at {now}");
    }
}

#[tokio::test]
async fn a_topic_gets_no_offset_whose_output_was_lost_with_the_cluster() {
    let late = |offset| vec![SavedOffset { group: "late".into(), ..committed(offset).remove(0) }];
    for (horizon, expected) in [(100, 0), (200, 4), (201, 8)] {
        let (store, saver) = (saved().await.0, &mut OffsetSaver::default());
        save(&*store, saver, 100, late(4)).await;
        save(&*store, saver, 200, late(8)).await;
        note_complete(&*store, horizon).await;
        let owner = restore(&store, RestoreMode::Fence(Uuid::from_u128(501))).await.0.cluster.owner;
        assert_eq!(offset_at(&*store, owner, 300).await, Some(expected), "horizon {horizon}");
    }
}

#[tokio::test]
async fn a_restored_share_group_keeps_its_progress_and_gets_the_jobs_dropped_before() {
    let (store, _) = saved().await;
    let save = async |owner, at: i64, offset, dropped: Range<i64>| {
        let dropped = FinishedRanges::of(Offset(dropped.start)..Offset(dropped.end));
        let offsets = vec![SavedOffset { dropped, ..committed(offset).remove(0) }];
        let (coordinator, epoch) = (PartitionIndex(3), LeaderEpoch(at as i32));
        let readings = [OffsetReading { coordinator, epoch, offsets }];
        let (time, saver) = (ReadingTime::after(Timestamp(at), []), &mut OffsetSaver::default());
        save_versions(&*store, (owner, GroupKind::Share), saver, &readings, time).await.unwrap();
    };
    save(OWNER, 100, 3, 1..2).await;
    // The restore takes this version back.
    save(OWNER, 200, 5, 1..5).await;
    note_complete(&*store, 150).await;
    let owner = restore(&store, RestoreMode::Fence(Uuid::from_u128(501))).await.0.cluster.owner;
    save(owner, 300, 9, 6..9).await;
    // An undone deletion has created the state again.
    save(owner, 350, 10, 0..0).await;
    let (folder, ends) = ((owner, GroupKind::Share), [Offset(8)]);
    let offsets = load_topic_offsets(&*store, folder, PARTITION.topic_id, Timestamp(400), &ends);
    let finished = offsets.await.unwrap()[0].all_finished();
    let finished = Vec::from_iter(finished.iter().map(|it| it.first.0..it.end.0));
    assert_eq!(finished, [0..1, 2..6, 8..10]);
}
