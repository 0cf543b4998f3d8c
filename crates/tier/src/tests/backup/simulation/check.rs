//! The invariants of a restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::world::{COORDINATORS, INPUT, World, Write, partition};
use crate::backup::{RestoreMode, RestorePlan, RestoreReport, prepare_restore};
use crate::format::manifest;
use crate::layout::{GroupKind, METADATA, manifest_key, offsets_folder, topic_folder};
use crate::store::{MemoryStore, Store};
use crate::tests::backup::OWNER;

/// Plans a restore from a copy of the bucket; `None` before the metadata is saved.
async fn restore_copy(world: &World) -> Result<Option<(RestorePlan, RestoreReport)>, String> {
    let (copy, objects) = (MemoryStore::default(), world.store.objects());
    if !objects.contains_key(METADATA) {
        return Ok(None);
    }
    objects.into_iter().for_each(|(key, bytes)| copy.overwrite(&key, Some(bytes)));
    let copy: Arc<dyn Store> = Arc::new(copy);
    prepare_restore(&copy, RestoreMode::DryRun, None).await.map(Some).map_err(|it| it.to_string())
}

fn input_start(world: &World) -> i64 {
    let key = manifest_key(partition(INPUT));
    let stored = world.store.objects().remove(&key);
    stored.map_or(0, |bytes| manifest::decode(&key, &bytes).unwrap().log_start.0)
}

fn ends(world: &World, report: &RestoreReport) -> BTreeMap<usize, i64> {
    let counts = report.topics.iter().map(|it| (it.name.parse().unwrap(), it.offset_count));
    let start = |topic| if topic == INPUT { input_start(world) } else { 0 };
    counts.map(|(topic, count)| (topic, start(topic) + count)).collect()
}

pub(super) async fn check_restore(world: &World) -> Result<(), String> {
    let Some((plan, report)) = restore_copy(world).await? else { return Ok(()) };
    let ends = ends(world, &report);
    let is_lost = |write: &Write| {
        let end = ends.get(&write.topic).copied().unwrap_or(0);
        world.topics[write.topic].deleted_at.is_none()
            && write.decided_by.is_none_or(|it| it >= end)
    };
    // The stated time is that of some broker's clock.
    let skew = world.skews.into_iter().max().unwrap();
    let as_of = report.restorable_as_of.max(report.offsets_as_of).map_or(0, |at| at.0 - skew);
    let mut promised =
        world.writes.iter().filter(|it| it.acknowledged_at.is_some_and(|at| at < as_of));
    if let Some(Write { topic, offset, .. }) = promised.find(|it| is_lost(it)) {
        return Err(format!("a restore as of {as_of} lacks offset {offset} of topic {topic}"));
    }
    for (group, application) in world.applications.iter().enumerate() {
        let saved = plan.offsets.iter().find(|it| it.group.as_str() == group.to_string());
        let position = saved.map_or_else(|| input_start(world), |it| it.offset.0);
        let mut finished = (application.first..position).zip(&application.writes);
        if let Some((input, _)) = finished.find(|(_, write)| is_lost(&world.writes[**write])) {
            return Err(format!("group {group} skips offset {input}, whose output is lost"));
        }
    }
    Ok(())
}

/// A restore has everything, and the bucket nothing else. `purged` are the topics whose purge the
/// active controller repeats.
pub(super) async fn check_at_rest(world: &World, purged: &[usize]) -> Result<(), String> {
    check_restore(world).await?;
    let (plan, report) = restore_copy(world).await?.ok_or("the metadata is not saved")?;
    let live = world.live_topics().into_iter().map(|topic| (topic, world.topics[topic].end));
    if ends(world, &report) != live.collect::<BTreeMap<_, _>>() || report.restorable_as_of.is_none()
    {
        return Err(format!("the backup stays incomplete: {report:?}"));
    }
    let mut offsets: Vec<_> = (0..COORDINATORS).flat_map(|index| world.offsets(index)).collect();
    // A group whose output is deleted has stopped, and may be behind a trim.
    offsets.iter_mut().for_each(|it| it.offset.0 = it.offset.0.max(input_start(world)));
    offsets.sort_by(|left, right| left.group.cmp(&right.group));
    if plan.offsets != offsets {
        return Err(format!("the offsets stay at {:?}, not {offsets:?}", plan.offsets));
    }
    let objects = world.store.objects();
    let count = |folder: String| objects.keys().filter(|key| key.starts_with(&folder)).count();
    if count(offsets_folder(OWNER, GroupKind::Consumer)) > COORDINATORS {
        return Err("versions stay beyond the grace period".to_owned());
    }
    match purged.iter().find(|topic| count(topic_folder(partition(**topic).topic_id)) > 0) {
        Some(topic) => Err(format!("the purged topic {topic} has an orphan")),
        None => Ok(()),
    }
}

/// The old cluster has changed nothing that the restored one needs.
pub(super) async fn check_taken_over(world: &World, plan: &RestorePlan) -> Result<(), String> {
    let (again, report) = restore_copy(world).await?.ok_or("the metadata is gone")?;
    let ends = ends(world, &report);
    assert!(ends.contains_key(&INPUT));
    if let Some((topic, _)) = ends.iter().find(|(topic, end)| **end != world.topics[**topic].end) {
        return Err(format!("the old cluster has destroyed topic {topic}"));
    }
    match again.offsets == plan.offsets {
        true => Ok(()),
        false => Err("a repeated restore has other offsets".to_owned()),
    }
}
