//! Loads the offsets that groups had for one topic at an earlier time.

use std::collections::BTreeMap;

use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::tier::{BucketOwner, SavedOffset};
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};

use super::offset_versions::{
    by_coordinator, earlier_folders, final_horizon, list_versions, load_version, split_unversioned,
};
use crate::error::TierError;
use crate::layout::{GroupKind, LETTER_NOTES, offsets_folder};
use crate::store::Store;

/// Returns the offsets of all groups of a kind for a topic, as they were last saved before `until`,
/// ordered by group and partition. For a deleted topic, pass at most the time of its deletion.
///
/// They can be older than `until` by a minute, or by an eighth of its age. They are not limited to
/// the records in the bucket. From the previous release, they are the newest offsets. Those of
/// a lost cluster are not ahead of the output that its restore has brought back.
///
/// `removed_ends` has, by partition, the offset below which records were removed, or 0. A consumer
/// group beyond it may have jumped over them, so it gets its last offset below it, or 0 if it had
/// none. A share group gets back its dropped jobs below it, and has `dropped` only if it gets any.
///
/// # Errors
/// If a request fails. A lost or damaged version is replaced by the one before it.
pub async fn load_topic_offsets(
    store: &dyn Store,
    (owner, kind): (BucketOwner, GroupKind),
    topic_id: Uuid,
    until: Timestamp,
    removed_ends: &[Offset],
) -> Result<Vec<SavedOffset>, TierError> {
    let mut folders = vec![(offsets_folder(owner, kind), Some(Timestamp(i64::MAX)))];
    // The time can be from before a restore of the cluster.
    for folder in earlier_folders(store, owner, kind).await? {
        let horizon = final_horizon(store, &folder).await?;
        folders.push((folder, horizon));
    }
    let removed_end = |saved: &SavedOffset| {
        removed_ends.get(saved.partition.0 as usize).copied().filter(|end| *end > Offset::ZERO)
    };
    let is_share = kind == GroupKind::Share;
    let is_beyond = |saved: &SavedOffset| {
        !is_share && removed_end(saved).is_some_and(|end| saved.offset >= end)
    };
    let needs_earlier =
        |saved: &SavedOffset| is_beyond(saved) || (is_share && removed_end(saved).is_some());
    let mut found: BTreeMap<_, Found> = BTreeMap::new();
    for (folder, horizon) in &folders {
        let mut versions = list_versions(store, folder).await?;
        versions.retain(|(it, _)| it.coordinator != LETTER_NOTES.1);
        for own in by_coordinator(&versions) {
            // The unversioned object can be of any time.
            let own = Some(split_unversioned(own).1).filter(|it| !it.is_empty()).unwrap_or(own);
            let earlier = own.iter().rev().filter(|(it, _)| it.read_at <= until);
            for (age, (version, _)) in earlier.enumerate() {
                let found = found.entry(version.coordinator).or_default();
                // The last one may have been read between the topic's deletion and its noted time.
                let is_final = match found.offsets.is_empty() {
                    true => age > 1,
                    false => !found.is_ahead && !found.offsets.values().any(needs_earlier),
                };
                if is_final {
                    break;
                }
                let is_ahead = !version.is_restorable(*horizon);
                // The restore of the cluster has taken back what such a version has.
                if is_ahead && !found.offsets.is_empty() && !found.is_ahead {
                    continue;
                }
                let loaded = match load_version(store, folder, *version).await {
                    Err(error) if error.is_damage() => continue,
                    loaded => loaded?.into_iter().filter(|saved| saved.topic_id == topic_id),
                };
                let (mut earlier, mut dropped) = (Offsets::new(), Vec::new());
                for mut saved in loaded {
                    let (key, end) = ((saved.group.clone(), saved.partition), removed_end(&saved));
                    let jobs = std::mem::take(&mut saved.dropped).below(end.unwrap_or_default());
                    dropped.extend((!jobs.packed.is_empty()).then(|| (key.clone(), jobs)));
                    earlier.insert(key, saved);
                }
                found.go_back(earlier, is_beyond);
                found.is_ahead = is_ahead;
                // A state that was restored lacks the jobs that were dropped before.
                if !is_ahead {
                    found.reopen(dropped);
                }
            }
        }
    }
    let mut offsets = Vec::new();
    for mut found in found.into_values() {
        if found.is_ahead {
            found.go_back(BTreeMap::new(), is_beyond);
        }
        offsets.extend(found.offsets.into_values());
    }
    offsets
        .sort_by(|a, b| (&a.group, a.partition, a.offset).cmp(&(&b.group, b.partition, b.offset)));
    offsets.dedup_by(|a, b| a.group == b.group && a.partition == b.partition);
    Ok(offsets)
}

type Offsets = BTreeMap<(Text, PartitionIndex), SavedOffset>;

/// The offsets of one coordinator, on the way from its newest version to earlier ones.
#[derive(Default)]
struct Found {
    offsets: Offsets,
    /// Whether they were read after the horizon of a lost cluster.
    is_ahead: bool,
}

impl Found {
    fn reopen(&mut self, dropped: Vec<((Text, PartitionIndex), FinishedRanges)>) {
        for (key, jobs) in dropped {
            if let Some(saved) = self.offsets.get_mut(&key) {
                saved.reopen(&jobs);
                saved.dropped = jobs;
            }
        }
    }

    /// Replaces the offsets that could skip records by those of the version before.
    fn go_back(&mut self, mut earlier: Offsets, is_beyond: impl Fn(&SavedOffset) -> bool) {
        if self.offsets.is_empty() {
            self.offsets = earlier;
            return;
        }
        for (key, saved) in self.offsets.iter_mut().filter(|it| self.is_ahead || is_beyond(it.1)) {
            match earlier.remove(key) {
                Some(before) if !self.is_ahead && is_beyond(&before) => {}
                // The group has been moved back since.
                Some(before) if before.offset > saved.offset => {
                    saved.finished = FinishedRanges::default();
                }
                Some(before) => *saved = before,
                None => (saved.offset, saved.finished) = (Offset::ZERO, FinishedRanges::default()),
            }
        }
    }
}
