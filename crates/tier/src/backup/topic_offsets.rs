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
/// none. A share group notes its jumps, and gets back only the jobs that were unfinished in the
/// version before each. Its `metadata` is empty unless it gets any.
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
                let loaded = match load_version(store, folder, *version).await {
                    Err(error) if error.is_damage() => continue,
                    loaded => loaded?.into_iter().filter(|saved| saved.topic_id == topic_id),
                };
                let earlier = loaded.map(|saved| ((saved.group.clone(), saved.partition), saved));
                let earlier: Offsets = earlier.collect();
                if is_share {
                    found.jumps.go_back(&earlier);
                }
                found.go_back(earlier, is_beyond);
                found.is_ahead = !version.is_restorable(*horizon);
            }
        }
    }
    let mut offsets = Vec::new();
    for mut found in found.into_values() {
        if found.is_ahead {
            found.go_back(BTreeMap::new(), is_beyond);
        }
        for saved in found.offsets.values_mut().filter(|_| is_share) {
            found.jumps.undo(saved, removed_end(saved).unwrap_or(Offset::ZERO));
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
    jumps: Jumps,
}

/// Finds the jobs that share groups may have passed without finishing them.
#[derive(Default)]
struct Jumps(BTreeMap<(Text, PartitionIndex), PassedJobs>);

struct PassedJobs {
    /// The group's progress in the earliest version so far that has it.
    earliest: SavedOffset,
    /// Whether there is a version before that one.
    has_begun_since: bool,
    /// For each jump, its text and the jobs.
    found: Vec<(Text, FinishedRanges)>,
}

impl Jumps {
    /// Compares the versions so far with the one before them.
    fn go_back(&mut self, earlier: &Offsets) {
        self.0.values_mut().for_each(|it| it.has_begun_since = true);
        for (key, before) in earlier {
            let mut found = Vec::new();
            if let Some(later) = self.0.remove(key) {
                found = later.found;
                found.extend(jump(&later.earliest, Some(before)));
            }
            let passed = PassedJobs { earliest: before.clone(), has_begun_since: false, found };
            self.0.insert(key.clone(), passed);
        }
    }

    /// Gives a group the passed jobs below `end` back.
    fn undo(&self, saved: &mut SavedOffset, end: Offset) {
        saved.metadata = Text::default();
        let Some(passed) = self.0.get(&(saved.group.clone(), saved.partition)) else { return };
        let first = jump(&passed.earliest, None).filter(|_| passed.has_begun_since);
        for (text, jobs) in passed.found.iter().chain(&first) {
            let jobs = jobs.below(end);
            if !jobs.packed.is_empty() {
                saved.reopen(&jobs);
                saved.metadata = text.clone();
            }
        }
    }
}

/// If a group has jumped between two versions, returns the jobs that it has passed between them.
fn jump(later: &SavedOffset, before: Option<&SavedOffset>) -> Option<(Text, FinishedRanges)> {
    // A restored cluster starts without the text.
    if later.metadata.is_empty() || before.is_some_and(|it| it.metadata == later.metadata) {
        return None;
    }
    let finished = before.map(SavedOffset::all_finished).unwrap_or_default();
    let passed = FinishedRanges::of(Offset::ZERO..later.offset);
    Some((later.metadata.clone(), passed.missing_in(Offset::ZERO, &finished)))
}

impl Found {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes versions from the newest to the oldest, and returns the unfinished jobs below 100.
    fn unfinished(versions: &[Option<(i64, &str)>], removed_end: i64) -> Vec<(i64, i64)> {
        let (group, partition) = (Text::from("workers"), PartitionIndex(0));
        let saved = |(offset, text): (i64, &str)| SavedOffset {
            group: group.clone(),
            topic_id: Uuid::ZERO,
            partition,
            offset: Offset(offset),
            metadata: text.into(),
            finished: FinishedRanges::of(Offset(offset + 2)..Offset(offset + 4)),
        };
        let mut jumps = Jumps::default();
        for version in versions {
            let entry = version.map(|it| ((group.clone(), partition), saved(it)));
            jumps.go_back(&entry.into_iter().collect());
        }
        let mut newest = saved(versions[0].unwrap());
        jumps.undo(&mut newest, Offset(removed_end));
        let all = FinishedRanges::of(Offset::ZERO..Offset(100));
        let open = all.missing_in(newest.offset, &newest.finished);
        open.iter().map(|it| (it.first.0, it.end.0)).collect()
    }

    #[test]
    fn a_share_group_gets_back_only_the_jobs_of_its_jumps() {
        assert_eq!(unfinished(&[Some((100, "")), Some((10, "")), None], 100), []);
        assert_eq!(unfinished(&[Some((100, "a")), Some((10, "a"))], 100), [], "an expired jump");
        let jumped = [Some((100, "a")), Some((50, "a")), Some((10, "")), Some((0, ""))];
        assert_eq!(unfinished(&jumped, 40), [(10, 12), (14, 40)]);
        assert_eq!(unfinished(&jumped, 0), []);
        let twice = [Some((100, "b")), Some((80, "a")), Some((20, "a")), None, Some((10, ""))];
        assert_eq!(unfinished(&twice, 90), [(10, 12), (14, 20), (80, 82), (84, 90)]);
        let restored = [Some((100, "")), Some((60, "")), Some((50, "a")), Some((48, ""))];
        assert_eq!(unfinished(&restored, 90), [(48, 50)]);
        assert_eq!(unfinished(&[Some((100, "a")), None], 30), [(0, 30)], "a new group");
    }
}
