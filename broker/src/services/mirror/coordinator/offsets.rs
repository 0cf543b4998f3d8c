//! Copies group offsets, behind the barrier of `milena_cluster::mirror::barrier`.

use std::time::Duration;

use futures_util::future::join_all;
use milena_base::collections::{OrdMap, OrdSet};
use milena_client::admin::Admin;
use milena_client::metadata::Metadata;
use milena_cluster::mirror::barrier::{self, OffsetBarrier, OffsetCopy};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use milena_replication::replicas::planted::MirrorBug;
use milena_reports::mirror::CoordinatorReport;
use tokio::time::Instant;

use super::super::source::{self, EndReading};
use super::super::view::{LinkView, LinkedTopic};
use super::groups::{self, CommitOutcome, CommittedOffset, GroupListing, ListedGroup, Offsets};
use super::round::{LinkProgress, OFFSETS_TOPIC, Round};

/// An unchanged offset is committed again after this time, so that it does not expire here.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(600);
const COMMITTED_TOGETHER: usize = 64;

#[derive(Debug, Default)]
struct DueGroup {
    is_share: bool,
    offsets: OrdMap<TopicIdPartition, CommittedOffset>,
}

/// The offsets that differ from those copied before.
#[derive(Debug)]
pub(super) struct OffsetReading {
    round: u64,
    read_at: Timestamp,
    /// Why it may lack offsets.
    failure: Option<String>,
    groups: OrdMap<String, DueGroup>,
}

impl OffsetReading {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }
}

#[derive(Debug, Default)]
pub(super) struct OffsetCopier {
    barrier: OffsetBarrier<OffsetReading>,
    /// By group, the source's offsets that were last dealt with, and when.
    copied: OrdMap<String, OrdMap<TopicIdPartition, (Offset, Instant)>>,
    has_read: bool,
    rejected: OrdMap<String, String>,
    local_groups: OrdSet<String>,
    /// The groups that had offsets of mirrors, and no members, when a promotion began. An earlier
    /// coordinator may have copied them.
    inherited: Vec<String>,
    /// The latest round all of whose offsets are committed.
    pub(super) complete_round: Option<u64>,
}

impl OffsetCopier {
    pub(super) fn is_waiting(&self) -> bool {
        !self.barrier.is_empty()
    }

    /// The source's offset of a group that has last passed the barrier.
    pub(super) fn last_copied(&self, group: &str, key: TopicIdPartition) -> Option<Offset> {
        self.copied.get(group)?.get(&key).map(|(offset, _)| *offset)
    }

    /// Notes the groups whose offsets a new promotion must bring up to date.
    pub(super) async fn note_promotion(&mut self, round: Round<'_>) -> Result<(), String> {
        let mirrors = round.view.copying().map(|topic| topic.image.name().as_str());
        let mirrors: OrdSet<&str> = mirrors.collect();
        let mut groups = read_local_groups(round, &|_| true).await?;
        groups.retain(|_, group| {
            !group.has_members && group.offsets.keys().any(|at| mirrors.contains(at.topic.as_str()))
        });
        self.inherited = groups.into_keys().collect();
        Ok(())
    }

    /// Reads the source's groups. A group that was copied and is hidden by a revoked permission
    /// makes the listing incomplete.
    pub(super) async fn read(
        &mut self,
        view: &LinkView,
        source: &Admin,
        is_promoting: bool,
    ) -> Result<GroupListing, String> {
        let selector = view.link.settings.group_selector()?;
        let filter = |ids: &mut Vec<String>| selector.retain(ids, |id| id);
        let mut listing = groups::read_groups(source, &filter, is_promoting).await;
        if !is_promoting {
            self.inherited.clear();
        }
        if listing.failure.is_some() || view.copying().next().is_none() {
            return Ok(listing);
        }
        let known: OrdSet<&String> = self.copied.keys().chain(&self.inherited).collect();
        let missing = known.into_iter().filter(|id| !listing.groups.contains_key(*id));
        let mut missing: Vec<String> = missing.cloned().collect();
        filter(&mut missing)?;
        let denied = groups::find_denied(source, &missing).await?;
        if !denied.is_empty() {
            listing.failure = Some(
                "the source denies DESCRIBE on groups that have offsets here; allow it, or exclude \
                 them with `milena mirror alter --exclude-groups`"
                    .to_owned(),
            );
        }
        listing.skipped.extend(denied.into_iter().map(|id| (id, groups::DENIED.to_owned())));
        Ok(listing)
    }

    /// Finds the offsets to copy. During a switch those are all offsets of its topics.
    pub(super) fn select(
        &mut self,
        round: Round<'_>,
        (listing, read_at): (GroupListing, Timestamp),
        metadata: &Metadata,
        report: &mut CoordinatorReport,
    ) -> OffsetReading {
        let mut by_source_name: OrdMap<&str, &LinkedTopic> = OrdMap::new();
        for topic in round.view.topics.values() {
            let phase = &topic.entry.phase;
            let is_followed =
                phase.is_copying() || phase.promotion().is_some_and(|it| !it.is_failover);
            if is_followed && source::find(metadata, &topic.entry.source).is_some() {
                by_source_name.insert(&topic.entry.source.name, topic);
            }
        }
        let has_no_leader = metadata
            .topic(OFFSETS_TOPIC)
            .is_some_and(|it| it.partitions.iter().any(|it| it.leader.is_none()));
        let failure = listing
            .failure
            .or(has_no_leader.then(|| "a group coordinator of the source is offline".into()));
        let mut reading =
            OffsetReading { round: round.number, read_at, failure, groups: OrdMap::new() };
        if reading.failure.is_none() {
            self.copied.retain(|id, _| listing.groups.contains_key(id));
            self.rejected.retain(|id, _| listing.groups.contains_key(id));
            self.local_groups.retain(|id| listing.groups.contains_key(id));
        }
        (report.group_count, report.active_groups) = (0, Vec::new());
        for (id, group) in listing.groups {
            if group.unstable.iter().any(|topic| by_source_name.contains_key(topic.as_str())) {
                reading.failure =
                    Some("a transaction at the source has pending group offsets".into());
            }
            if !group.offsets.keys().any(|at| by_source_name.contains_key(at.topic.as_str())) {
                continue;
            }
            report.group_count += 1;
            report.active_groups.extend(group.has_members.then(|| id.clone()));
            let due = self.select_group(&id, group, &by_source_name);
            reading.groups.extend((!due.offsets.is_empty()).then_some((id, due)));
        }
        self.has_read |= reading.failure.is_none();
        report.skipped_groups = listing.skipped;
        report.skipped_groups.extend(self.rejected.clone());
        reading
    }

    fn select_group(
        &mut self,
        id: &str,
        group: ListedGroup,
        topics: &OrdMap<&str, &LinkedTopic>,
    ) -> DueGroup {
        let copied = self.copied.entry(id.to_owned()).or_default();
        let mut due = DueGroup { is_share: group.is_share, ..DueGroup::default() };
        for (at, committed) in group.offsets {
            let topic = topics
                .get(at.topic.as_str())
                .filter(|it| it.image.partition(at.partition).is_some());
            let Some(topic) = topic else { continue };
            let key = TopicIdPartition::new(topic.image.id(), at.partition);
            let known = copied.get(&key).filter(|(offset, _)| *offset == committed.offset);
            let is_due = match topic.entry.is_mirror() {
                true => {
                    topic.is_switching()
                        || known.is_none_or(|(_, at)| at.elapsed() >= RENEWAL_INTERVAL)
                }
                false if self.has_read => known.is_none(),
                // Only what moves at the source after a promotion is followed.
                false => {
                    copied.insert(key, (committed.offset, Instant::now()));
                    false
                }
            };
            due.offsets.extend(is_due.then_some((key, committed)));
        }
        due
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
                let late = group.offsets.extract(|key, _| !is_mirror(key)).into_iter();
                let late: Vec<_> =
                    late.map(|(key, it)| (key, (it.offset, Instant::now()))).collect();
                self.copied
                    .entry(id.clone())
                    .or_default()
                    .extend(late.into_iter().filter(|_| has_late_writes));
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
        report.local_groups = self.local_groups.iter().cloned().collect();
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
        let (groups, mut failure) = (reading.groups.iter().collect::<Vec<_>>(), None);
        for groups in groups.chunks(COMMITTED_TOGETHER) {
            let mut commits = Vec::new();
            for (id, due) in groups {
                let local = local.remove(*id).unwrap_or_default();
                let (offsets, handled) = self.plan_commit(view, (id, due), &local, progress);
                commits.push(async move {
                    let outcome = match (local.has_members, offsets.is_empty()) {
                        (true, _) => CommitOutcome::HasMembers,
                        (false, true) => CommitOutcome::Committed,
                        (false, false) => {
                            groups::commit(round.local, id, due.is_share, &offsets).await
                        }
                    };
                    (*id, handled, outcome)
                });
            }
            for (id, handled, outcome) in join_all(commits).await {
                self.local_groups.remove(id);
                self.rejected.remove(id);
                match outcome {
                    CommitOutcome::Committed => {}
                    CommitOutcome::HasMembers => drop(self.local_groups.insert(id.clone())),
                    CommitOutcome::Rejected(why) => drop(
                        self.rejected
                            .insert(id.clone(), format!("this cluster rejects its offsets: {why}")),
                    ),
                    CommitOutcome::Failed(why) => {
                        failure = Some(why);
                        continue;
                    }
                }
                let handled =
                    handled.into_iter().map(|(key, offset)| (key, (offset, Instant::now())));
                self.copied.entry(id.clone()).or_default().extend(handled);
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Returns the offsets to commit, and all of the source's that are dealt with by that.
    fn plan_commit(
        &self,
        view: &LinkView,
        (id, due): (&str, &DueGroup),
        local: &ListedGroup,
        progress: &LinkProgress,
    ) -> (Offsets, Vec<(TopicIdPartition, Offset)>) {
        let (mut offsets, mut handled) = (Offsets::new(), Vec::new());
        for (key, committed) in &due.offsets {
            let Some(topic) = view.topics.get(&key.topic_id) else { continue };
            let Some(partition) = topic.image.partition(key.partition) else { continue };
            let copying =
                progress.get(key).filter(|it| it.stop.is_none() && topic.entry.phase.is_copying());
            let copied_end = copying.map(|it| {
                if MirrorBug::NoBarrier.is_planted() {
                    Offset(i64::MAX)
                } else {
                    Offset(it.committed_offset)
                }
            });
            let Some(end) = copied_end.or_else(|| promoted_end(view, *key)) else { continue };
            let at = TopicPartition::new(topic.image.name().clone(), key.partition);
            // The source's offset can be in a gap at the end of its log.
            let offset = committed.offset.min(end);
            let copy = OffsetCopy {
                source: offset.0,
                local: local.offsets.get(&at).map(|it| it.offset.0),
                previous: self
                    .copied
                    .get(id)
                    .and_then(|it| it.get(key))
                    .map(|(offset, _)| offset.0),
                is_reversing: topic.entry.reversed_epoch.is_some(),
            };
            let is_due = match topic.entry.is_mirror() {
                // Setting a share group's start again would only forget its deliveries.
                true => copy.is_due() && !(due.is_share && copy.local == Some(copy.source)),
                false => copy.local < Some(copy.source),
            };
            // A Java consumer waits for a leader whose epoch is at least that of its offset.
            let is_known =
                committed.leader_epoch <= partition.leader_epoch && offset == committed.offset;
            let leader_epoch = if is_known { committed.leader_epoch } else { LeaderEpoch::NONE };
            offsets.extend(
                is_due.then(|| (at, CommittedOffset { offset, leader_epoch, ..committed.clone() })),
            );
            handled.push((*key, committed.offset));
        }
        (offsets, handled)
    }
}

/// Reads some groups of this cluster, and fails unless all of them could be read.
pub(super) async fn read_local_groups(
    round: Round<'_>,
    is_wanted: &(dyn Fn(&str) -> bool + Sync),
) -> Result<OrdMap<String, ListedGroup>, String> {
    let image = &round.view.image;
    let is_offline = |id: Uuid| {
        image
            .topic_by_id(id)
            .is_some_and(|it| it.partitions().any(|(_, it)| !image.is_live(it.leader)))
    };
    if image.topic(OFFSETS_TOPIC).is_some_and(|topic| is_offline(topic.id())) {
        return Err("a group coordinator of this cluster is offline".into());
    }
    let filter = |ids: &mut Vec<String>| {
        ids.retain(|id| is_wanted(id));
        Ok(())
    };
    let listing = groups::read_groups(round.local, &filter, false).await;
    listing.failure.map_or(Ok(listing.groups), |why| Err(format!("in this cluster, {why}")))
}

/// The source's end offset at a planned promotion.
fn promoted_end(view: &LinkView, key: TopicIdPartition) -> Option<Offset> {
    let ends = &view.topics.get(&key.topic_id)?.entry.phase.promotion()?.ends;
    ends.get(usize::try_from(key.partition.0).ok()?).copied().map(Offset)
}
