//! Copies group offsets, behind the barrier of `milena_cluster::mirror::barrier`.
//!
//! While a topic is a mirror, the source's offset wins for every group that has no members here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::metadata::Metadata;
use milena_cluster::mirror::barrier::{self, OffsetBarrier};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use milena_replication::replicas::planted::MirrorBug;
use milena_reports::mirror::CoordinatorReport;
use tokio::time::Instant;

use super::super::source::{self, EndReading, LinkageReading};
use super::super::view::{LinkView, LinkedTopic};
use super::group_reading::{GroupReading, TopicsByName, mirrors, read_selected};
use super::groups::{self, CommitOutcome, CommittedOffset, ListedGroup, Offsets, Position};
use super::letter_notes::{self, LetterNotes};
use super::round::{LinkProgress, Round};
use super::share_states;

/// An unchanged offset is committed again after this time, so that it does not expire here.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(600);
const COMMITTED_TOGETHER: usize = 64;

type KeyedOffsets = BTreeMap<TopicIdPartition, CommittedOffset>;

#[derive(Debug, Default)]
struct DueGroup {
    is_share: bool,
    offsets: KeyedOffsets,
    /// The offsets here that the source has deleted.
    deleted: KeyedOffsets,
}

/// The offsets that differ between the clusters.
#[derive(Debug)]
pub(super) struct OffsetReading {
    round: u64,
    read_at: Timestamp,
    /// Why it may lack offsets.
    failure: Option<String>,
    groups: BTreeMap<String, DueGroup>,
    letter_notes: LetterNotes,
}

impl OffsetReading {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.letter_notes.is_empty()
    }

    /// Adds the notes of dead letters, or why they are missing.
    pub(super) fn add_letter_notes(&mut self, notes: Result<LetterNotes, String>) {
        match notes {
            Ok(notes) => self.letter_notes = notes,
            Err(why) => self.failure = self.failure.take().or(Some(why)),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct OffsetCopier {
    barrier: OffsetBarrier<OffsetReading>,
    /// By group, the source's offsets that were last committed here, and when.
    copied: BTreeMap<String, BTreeMap<TopicIdPartition, (Position, Instant)>>,
    /// By group, the source's offsets that a promoted topic ignores: it follows only their moves.
    seen: BTreeMap<String, BTreeMap<TopicIdPartition, Offset>>,
    has_read: bool,
    /// By topic of a reversed link, a group whose members here hold an outdated offset.
    outdated: BTreeMap<Uuid, String>,
    rejected: BTreeMap<String, String>,
    /// The latest round all of whose offsets are committed.
    pub(super) complete_round: Option<u64>,
}

impl OffsetCopier {
    pub(super) fn is_waiting(&self) -> bool {
        !self.barrier.is_empty()
    }

    /// Says which members a promotion waits for. Those of Kafka Streams stop without leaving their
    /// group, and every restart of their coordinator renews their session.
    pub(super) fn awaited_members(&self, view: &LinkView) -> Option<String> {
        let mut promoting = view.topics.iter().filter(|(_, topic)| topic.attempt().is_some());
        let group = promoting.find_map(|(id, _)| self.outdated.get(id))?;
        Some(source::sentence(format_args!(
            "the members of group {group} to stop or expire here, because they hold outdated \
             offsets; to keep those, use `milena mirror alter --exclude-groups`"
        )))
    }

    /// The source's offset of a group that has last passed the barrier.
    pub(super) fn last_copied(&self, group: &str, key: TopicIdPartition) -> Option<Position> {
        self.copied.get(group)?.get(&key).map(|(offset, _)| *offset)
    }

    /// Finds the offsets to copy and to delete. During a switch, all of its topics' are copied.
    pub(super) async fn select(
        &mut self,
        round: Round<'_>,
        mut groups: GroupReading,
        (metadata, linkage): (&Metadata, &LinkageReading),
        report: &mut CoordinatorReport,
    ) -> OffsetReading {
        let (view, mut followed) = (round.view, TopicsByName::new());
        for topic in view.topics.values().filter(|it| it.follows_offsets()) {
            let source = &topic.entry.source;
            if source::find(metadata, source).is_some() && !topic.is_reversed(&linkage.linkage) {
                followed.insert(&source.name, topic);
            }
        }
        let mut failure = groups.failure(metadata, &followed);
        if failure.is_none() {
            self.copied.retain(|id, _| groups.source.groups.contains_key(id));
            self.seen.retain(|id, _| groups.source.groups.contains_key(id));
            self.rejected.retain(|id, _| groups.source.groups.contains_key(id));
            failure = groups.update_notes(round, &followed).await.err();
        }
        (report.group_count, report.active_groups, report.local_groups) = Default::default();
        report.skipped_groups = std::mem::take(&mut groups.source.skipped);
        let (mirrors, mut due, mut differing) = (mirrors(view), BTreeMap::new(), BTreeMap::new());
        let ids: BTreeSet<String> =
            groups.source.groups.keys().chain(groups.local.keys()).cloned().collect();
        self.outdated.clear();
        for id in ids {
            let source = groups.source.groups.remove(&id).unwrap_or_default();
            let local = groups.local.remove(&id).unwrap_or_default();
            let (mut theirs, mut ours) = (by_key(&source, &followed), by_key(&local, &mirrors));
            start_added_partitions(&mut theirs, &source, &followed);
            // Health reports old offsets only if there are groups, which a failure may hide.
            let is_noted = |key: &TopicIdPartition| groups.is_noted(key.topic_id, &id);
            if !theirs.is_empty() || (failure.is_some() && ours.keys().any(is_noted)) {
                report.group_count += 1;
                report.active_groups.extend(source.has_members.then(|| id.clone()));
                report.local_groups.extend(local.has_members.then(|| id.clone()));
            }
            let is_complete = failure.is_none() && !report.skipped_groups.contains_key(&id);
            let is_listed =
                |topic: &LinkedTopic| followed.contains_key(topic.entry.source.name.as_str());
            let deleted = ours.extract_if(.., |key, _| {
                is_complete
                    && !theirs.contains_key(key)
                    && view.topics.get(&key.topic_id).is_some_and(is_listed)
                    && groups.is_noted(key.topic_id, &id)
            });
            let deleted: Vec<_> = deleted.collect();
            if view.link.is_reversal && local.has_members {
                let topics = outdated_topics(view, &theirs, &ours);
                self.outdated.extend(topics.into_iter().map(|topic| (topic, id.clone())));
            }
            let difference = lasting_difference(view, (&theirs, &ours), local.has_members);
            differing.extend(difference.map(|it| (id.clone(), it)));
            let offsets = self.select_group(view, &id, (theirs, &ours), local.has_members);
            if !offsets.is_empty() || !deleted.is_empty() {
                let deleted = deleted.into_iter().collect();
                due.insert(id, DueGroup { is_share: source.is_share, offsets, deleted });
            }
        }
        self.has_read |= failure.is_none();
        report.skipped_groups.extend(self.rejected.clone());
        if failure.is_none() && view.topics.values().any(|topic| topic.attempt().is_some()) {
            differing.extend(report.skipped_groups.clone());
            report.differing_groups = differing;
            failure = self.awaited_members(view);
        }
        let (read_at, letter_notes) = (groups.read_at, LetterNotes::new());
        OffsetReading { round: round.number, read_at, failure, groups: due, letter_notes }
    }

    fn select_group(
        &mut self,
        view: &LinkView,
        id: &str,
        (mut theirs, ours): (KeyedOffsets, &KeyedOffsets),
        has_members: bool,
    ) -> KeyedOffsets {
        let copied = self.copied.entry(id.to_owned()).or_default();
        let seen = self.seen.entry(id.to_owned()).or_default();
        theirs.retain(|key, committed| {
            let mirror = view.topics.get(&key.topic_id).filter(|it| it.entry.is_mirror());
            if mirror.is_some() || has_members || !self.has_read {
                seen.insert(*key, committed.offset);
            }
            let Some(mirror) = mirror else { return seen.get(key) != Some(&committed.offset) };
            let is_current =
                ours.get(key).is_some_and(|own| own.position() == committed.position())
                    && copied.get(key).is_some_and(|(offset, at)| {
                        *offset == committed.position() && at.elapsed() < RENEWAL_INTERVAL
                    });
            !has_members && (mirror.is_switching() || !is_current)
        });
        theirs
    }

    /// Notes a reading that has nothing to copy.
    pub(super) fn note_unchanged(
        &mut self,
        reading: OffsetReading,
        report: &mut CoordinatorReport,
    ) {
        if reading.failure.is_none() {
            self.barrier.clear();
        }
        self.note_copied(&reading, report);
    }

    /// Lets a reading wait for the ends that were read after it.
    pub(super) fn enqueue(
        &mut self,
        view: &LinkView,
        mut reading: OffsetReading,
        ends: &EndReading,
        report: &mut CoordinatorReport,
    ) {
        let is_mirror = |key: &TopicIdPartition| {
            view.topics.get(&key.topic_id).is_some_and(|it| it.entry.is_mirror())
        };
        if let Some((key, why)) = ends.failures.iter().find(|(key, _)| is_mirror(key)) {
            report.offsets_wait =
                Some(format!("the end of {} at the source: {why}", view.partition_name(*key)));
            return;
        }
        // An application that keeps writing at the source is ahead of its output here.
        let has_late_writes = ends
            .ends
            .iter()
            .any(|(key, end)| promoted_end(view, *key).is_some_and(|it| end.offset > it.0));
        if has_late_writes || !ends.failures.is_empty() {
            for (id, group) in &mut reading.groups {
                let late = group.offsets.extract_if(.., |key, _| !is_mirror(key));
                let late = late.filter(|_| has_late_writes).map(|(key, it)| (key, it.offset));
                self.seen.entry(id.clone()).or_default().extend(late);
            }
        }
        for (id, group) in &reading.groups {
            let beyond = group.offsets.iter().find(|(key, it)| {
                view.topics.get(&key.topic_id).is_some_and(|it| it.attempt().is_some())
                    && ends.ends.get(*key).is_some_and(|end| it.offset.0 > end.offset)
            });
            if let Some((key, _)) = beyond {
                let name = view.partition_name(*key);
                let why = format!("it is at the end of {name} here, and beyond it at the source");
                report.differing_groups.insert(id.clone(), why);
            }
        }
        self.barrier.push(reading, ends.ends.clone());
    }

    /// Commits the newest offsets whose data has arrived.
    pub(super) async fn release(
        &mut self,
        round: Round<'_>,
        progress: &LinkProgress,
        report: &mut CoordinatorReport,
    ) {
        let view = round.view;
        let released = self.barrier.release(|key, end| {
            let is_copying =
                view.topics.get(&key.topic_id).is_some_and(|it| it.entry.phase.is_copying());
            !is_copying
                || barrier::passes(progress.get(&key), end)
                || MirrorBug::NoBarrier.is_planted()
        });
        match released {
            Ok(mut reading) => {
                let failure = self.commit(round, &reading, progress).await.err();
                reading.failure = reading.failure.or(failure);
                self.note_copied(&reading, report);
            }
            Err(Some(key)) => {
                let is_open =
                    progress.get(&key).is_some_and(|it| it.stable_offset < it.committed_offset);
                let what = if is_open { "an open transaction in" } else { "the records of" };
                report.offsets_wait = Some(format!("{what} {}", view.partition_name(key)));
            }
            Err(None) => {}
        }
    }

    fn note_copied(&mut self, reading: &OffsetReading, report: &mut CoordinatorReport) {
        report.offsets_wait.clone_from(&reading.failure);
        report.skipped_groups.extend(self.rejected.clone());
        if reading.failure.is_none() {
            (self.complete_round, report.offsets_current_at) =
                (Some(reading.round), Some(reading.read_at.0));
        }
    }

    async fn commit(
        &mut self,
        round: Round<'_>,
        reading: &OffsetReading,
        progress: &LinkProgress,
    ) -> Result<(), String> {
        // After a power cut and a failover, a group must not be ahead of its input or output.
        let copying = round.view.copying().flat_map(LinkedTopic::keys);
        let mut copying: Vec<TopicIdPartition> = copying.collect();
        copying.retain(|key| progress.get(key).is_some_and(barrier::holds_offsets));
        round.sync_records(&copying).await?;
        let mut local = read_local_groups(round, &|id| reading.groups.contains_key(id)).await?;
        // A failover may have come since the round began.
        let current = LinkView::of(&round.mirrors.metadata.image_owned(), &round.view.name);
        let view = current.as_ref().ok_or("the link is deleted")?;
        let noted = letter_notes::write(Round { view, ..round }, &reading.letter_notes, progress);
        let (groups, mut failure) = (reading.groups.iter().collect::<Vec<_>>(), noted.await.err());
        for groups in groups.chunks(COMMITTED_TOGETHER) {
            let mut commits = Vec::new();
            for (id, due) in groups {
                let local = local.remove(*id).unwrap_or_default();
                commits.push(async move {
                    (*id, due.apply(Round { view, ..round }, id, &local, progress).await)
                });
            }
            for (id, (outcome, committed)) in join_all(commits).await {
                self.rejected.remove(id);
                match outcome {
                    CommitOutcome::Committed => {
                        let now = Instant::now();
                        let copied = committed.iter().map(|(key, offset)| (*key, (*offset, now)));
                        self.copied.entry(id.clone()).or_default().extend(copied);
                        self.seen
                            .entry(id.clone())
                            .or_default()
                            .extend(committed.iter().map(|(key, it)| (*key, it.0)));
                    }
                    CommitOutcome::HasMembers => {
                        failure = Some("a group has just started here".into())
                    }
                    CommitOutcome::Rejected(why) => drop(
                        self.rejected
                            .insert(id.clone(), format!("this cluster rejects its offsets: {why}")),
                    ),
                    CommitOutcome::Failed(why) => failure = Some(why),
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

impl DueGroup {
    /// Changes the group here. Returns the source's offsets that a success has dealt with.
    async fn apply(
        &self,
        round: Round<'_>,
        id: &str,
        local: &ListedGroup,
        progress: &LinkProgress,
    ) -> (CommitOutcome, Vec<(TopicIdPartition, Position)>) {
        let (offsets, handled) = self.plan_commit(round.view, local, progress);
        let mut deleted = Vec::new();
        for (key, committed) in &self.deleted {
            let Some(topic) = round.view.topics.get(&key.topic_id) else { continue };
            let at = TopicPartition::new(topic.image.name().clone(), key.partition);
            let is_unchanged = local.offsets.get(&at) == Some(committed);
            deleted.extend(copied_end(topic, *key, progress).filter(|_| is_unchanged).map(|_| at));
        }
        let mut outcome = CommitOutcome::Committed;
        if !deleted.is_empty() {
            info!(
                link = round.view.name,
                group = id,
                "deleting offsets that the source has deleted"
            );
            outcome = groups::delete(round.local, id, local, &deleted).await;
        }
        if !offsets.is_empty() && matches!(outcome, CommitOutcome::Committed) {
            outcome = match self.is_share {
                true => share_states::commit(round, id, local, &offsets)
                    .await
                    .unwrap_or_else(|code| CommitOutcome::Failed(code.to_string())),
                false => groups::commit(round.local, id, false, &offsets).await,
            };
        }
        (outcome, handled)
    }

    fn plan_commit(
        &self,
        view: &LinkView,
        local: &ListedGroup,
        progress: &LinkProgress,
    ) -> (Offsets, Vec<(TopicIdPartition, Position)>) {
        let (mut offsets, mut handled) = (Offsets::new(), Vec::new());
        for (key, committed) in &self.offsets {
            let Some(topic) = view.topics.get(&key.topic_id) else { continue };
            let Some(partition) = topic.image.partition(key.partition) else { continue };
            let end = copied_end(topic, *key, progress).or_else(|| promoted_end(view, *key));
            // The source's offset can be in a gap at the end of its log.
            let Some(end) = end else { continue };
            let (offset, finished) = (committed.offset.min(end), committed.finished.below(end));
            let at = TopicPartition::new(topic.image.name().clone(), key.partition);
            let own = local.offsets.get(&at).map(CommittedOffset::position);
            let is_due = match topic.entry.is_mirror() && !MirrorBug::HigherOffsetWins.is_planted()
            {
                // Setting a share group's start again would only forget its deliveries, unless a
                // deletion removes the starts of the whole topic.
                true => {
                    !self.is_share
                        || own != Some((offset, finished.digest))
                        || !self.deleted.is_empty()
                }
                false => own.map(|it| it.0) < Some(offset),
            };
            // A Java consumer waits for a leader whose epoch is at least that of its offset.
            let is_known =
                committed.leader_epoch <= partition.leader_epoch && offset == committed.offset;
            let leader_epoch = if is_known { committed.leader_epoch } else { LeaderEpoch::NONE };
            offsets.extend(is_due.then(|| {
                (at, CommittedOffset { offset, leader_epoch, finished, ..committed.clone() })
            }));
            handled.push((*key, committed.position()));
        }
        (offsets, handled)
    }
}

fn by_key(group: &ListedGroup, topics: &TopicsByName<'_>) -> KeyedOffsets {
    let keyed = group.offsets.iter().filter_map(|(at, committed)| {
        let topic = &topics.get(at.topic.as_str())?.image;
        topic.partition(at.partition)?;
        Some((TopicIdPartition::new(topic.id(), at.partition), committed.clone()))
    });
    keyed.collect()
}

/// Lets a share group start at the beginning of the partitions that the source does not list for
/// it. They were added to the topic, which the coordinator of a new group here cannot know.
fn start_added_partitions(
    offsets: &mut KeyedOffsets,
    group: &ListedGroup,
    topics: &TopicsByName<'_>,
) {
    for (name, last) in &group.share_topics {
        let Some(topic) = topics.get(name.as_str()).filter(|it| it.entry.is_mirror()) else {
            continue;
        };
        let added = topic.keys().filter(|key| key.partition > *last);
        offsets.extend(added.map(|key| (key, CommittedOffset::bare(Offset::ZERO))));
    }
}

/// Where a group here is behind the source's, or may be ahead of it by records that were cut.
fn outdated_topics(view: &LinkView, theirs: &KeyedOffsets, ours: &KeyedOffsets) -> Vec<Uuid> {
    let has_cuts = view.copying().any(|topic| !topic.entry.cuts.is_empty());
    let outdated = theirs.iter().filter_map(|(key, there)| {
        let is_current = ours.get(key).is_some_and(|here| {
            here.position() == there.position() || (!has_cuts && here.offset > there.offset)
        });
        (!is_current).then_some(key.topic_id)
    });
    outdated.collect()
}

/// Describes the first offset in a promoting topic that copying does not make equal.
fn lasting_difference(
    view: &LinkView,
    (theirs, ours): (&KeyedOffsets, &KeyedOffsets),
    has_members: bool,
) -> Option<String> {
    theirs.keys().chain(ours.keys()).find_map(|key| {
        view.topics.get(&key.topic_id)?.attempt()?;
        let [here, there] = [ours, theirs].map(|it| it.get(key).map(CommittedOffset::position));
        (here != there && (has_members || there.is_none())).then(|| {
            let [here, there] =
                [here, there].map(|it| it.map_or("none".into(), |it| it.0.to_string()));
            let (name, why) =
                (view.partition_name(*key), if has_members { "; it has members here" } else { "" });
            match here == there {
                true => format!("it has finished other records of {name} than at the source{why}"),
                false => {
                    format!("its offset in {name} is {here} here and {there} at the source{why}")
                }
            }
        })
    })
}

/// The end of a partition that is being copied.
fn copied_end(
    topic: &LinkedTopic,
    key: TopicIdPartition,
    progress: &LinkProgress,
) -> Option<Offset> {
    let running =
        progress.get(&key).filter(|it| it.stop.is_none() && topic.entry.phase.is_copying())?;
    Some(Offset(if MirrorBug::NoBarrier.is_planted() {
        i64::MAX
    } else {
        running.committed_offset
    }))
}

/// Reads some groups of this cluster, and fails unless all of them could be read.
pub(super) async fn read_local_groups(
    round: Round<'_>,
    is_wanted: &(dyn Fn(&str) -> bool + Sync),
) -> Result<BTreeMap<String, ListedGroup>, String> {
    let filter = |ids: &mut Vec<String>| {
        ids.retain(|id| is_wanted(id));
        Ok(())
    };
    read_selected(round.local, &round.view.image, &filter).await
}

/// The source's end offset at a planned promotion.
fn promoted_end(view: &LinkView, key: TopicIdPartition) -> Option<Offset> {
    let ends = &view.topics.get(&key.topic_id)?.entry.phase.promotion()?.ends;
    ends.get(usize::try_from(key.partition.0).ok()?).copied().map(Offset)
}
