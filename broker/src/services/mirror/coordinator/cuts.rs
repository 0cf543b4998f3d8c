//! Cuts the tails of a reversal, and completes cuts and reversals.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milena_client::admin::Admin;
use milena_client::client::{Client, Topics};
use milena_cluster::configs::{TopicTiering, topic_keys};
use milena_cluster::mirror::commands::{LinkChange, StoppedPartition};
use milena_cluster::mirror::progress::{PartitionProgress, StopReason};
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::super::source::{self, EARLIEST, sentence};
use super::super::view::{LinkView, LinkedTopic};
use super::group_reading::{link_filter, read_selected};
use super::groups::{self, CommitOutcome, CommittedOffset, ListedGroup};
use super::offsets::{OffsetCopier, read_local_groups};
use super::round::{LinkProgress, Round};

type LogStarts = BTreeMap<TopicPartition, (Offset, LeaderEpoch)>;
type Groups = BTreeMap<String, ListedGroup>;

#[derive(Debug, Default)]
pub(super) struct CutKeeper {
    /// By reversing topic, the first round since which the source has confirmed all its partitions.
    confirmed_in: BTreeMap<Uuid, u64>,
}

/// Whether a cut or a reversal is in progress.
pub(super) fn has_work(view: &LinkView) -> bool {
    view.topics.values().any(|topic| {
        let entry = &topic.entry;
        (entry.reversed_epoch.is_some() && entry.phase.is_copying())
            || entry.cuts.values().any(|cut| cut.is_pending)
    })
}

/// The cuts that a round can start or complete.
#[derive(Default)]
struct CutWork {
    due: Vec<StoppedPartition>,
    applied: Vec<StoppedPartition>,
    /// For the applied cuts, the offsets that groups have to read again.
    changed: BTreeMap<TopicPartition, Range<Offset>>,
    /// Why an applied cut has to wait.
    wait: Option<String>,
}

impl CutKeeper {
    /// Returns the groups whose members have to stop before a cut or a reversal can end.
    pub(super) async fn step(
        &mut self,
        round: Round<'_>,
        source: Option<&Admin>,
        progress: &LinkProgress,
        offsets: &OffsetCopier,
    ) -> Result<Vec<String>, String> {
        let mut work = CutWork::default();
        for topic in round.view.topics.values() {
            work.add_due(topic, progress);
            work.add_applied(round, source, topic, progress).await;
        }
        let reversed = self.note_confirmed(round, progress, offsets);
        if !work.due.is_empty() {
            round.submit(LinkChange::Cut(work.due)).await.map_err(sentence)?;
        }
        if !work.applied.is_empty() {
            let mut groups = read_local_groups(round, &|_| true).await?;
            let topics = work.changed.keys().map(|at| at.topic.as_str()).collect();
            let running = select_readers(&mut groups, &topics)?;
            if !running.is_empty() {
                return Ok(running);
            }
            rewind_groups(round, groups, &work.changed).await?;
            // Nothing would set them back again after a power cut.
            round.sync_groups().await?;
            round.submit(LinkChange::FinishCuts(work.applied)).await.map_err(sentence)?;
        }
        if !reversed.is_empty() {
            let mut topics = reversed.iter().filter_map(|id| round.view.topics.get(id));
            if topics.any(|topic| !topic.entry.cuts.is_empty()) {
                let running = discard_local_progress(round, offsets).await?;
                if !running.is_empty() {
                    return Ok(running);
                }
            }
            round.sync_groups().await?;
            let topic_ids = reversed.iter().map(Uuid::to_string).collect();
            round.submit(LinkChange::FinishReversals(topic_ids)).await.map_err(sentence)?;
        }
        work.wait.map_or(Ok(Vec::new()), Err)
    }

    /// Returns the reversing topics whose offsets have been copied since the source confirmed them.
    fn note_confirmed(
        &mut self,
        round: Round<'_>,
        progress: &LinkProgress,
        offsets: &OffsetCopier,
    ) -> Vec<Uuid> {
        let (before, mut reversed) = (std::mem::take(&mut self.confirmed_in), Vec::new());
        let is_confirmed = |key| {
            progress.get(&key).is_some_and(|it| it.source_epoch.is_some() && it.stop.is_none())
        };
        for (id, topic) in &round.view.topics {
            if topic.entry.reversed_epoch.is_some() && topic.keys().all(is_confirmed) {
                let since = before.get(id).copied().unwrap_or(round.number);
                self.confirmed_in.insert(*id, since);
                reversed.extend((offsets.complete_round > Some(since)).then_some(*id));
            }
        }
        reversed
    }
}

impl CutWork {
    /// Only this cluster's own records are cut without an operator's command.
    fn add_due(&mut self, topic: &LinkedTopic, progress: &LinkProgress) {
        let Some(reversed_epoch) = topic.entry.reversed_epoch else { return };
        for key in topic.keys().filter(|key| topic.entry.pending_cut(key.partition.0).is_none()) {
            if let Some(reported) = progress.get(&key)
                && let Some(StopReason::Diverged { offset }) = reported.stop
                && reported.last_epoch < reversed_epoch
            {
                self.due.push(stopped(key, reported, offset));
            }
        }
    }

    async fn add_applied(
        &mut self,
        round: Round<'_>,
        source: Option<&Admin>,
        topic: &LinkedTopic,
        progress: &LinkProgress,
    ) {
        let name = topic.entry.source.name.as_str();
        let is_emptied = |key| gets_values_back(round, topic, key, progress);
        let starts = match source.filter(|_| topic.keys().any(is_emptied)) {
            Some(source) => Some(read_source_starts(source.client(), round.view, name).await),
            None => None,
        };
        for key in topic.keys() {
            let reported = progress.get(&key).filter(|it| it.is_cut_applied);
            let Some((cut, reported)) = topic.entry.pending_cut(key.partition.0).zip(reported)
            else {
                continue;
            };
            let mut first = first_changed(cut.offset, reported);
            if is_emptied(key) {
                // Without the source, the cut stays pending. The copy needs it too.
                let Some(starts) = &starts else { continue };
                match start_of(starts, &TopicPartition::new(name, key.partition)) {
                    Ok(start) => first = first.min(start),
                    Err(why) => {
                        self.wait = Some(why);
                        continue;
                    }
                }
            }
            self.applied.push(stopped(key, reported, cut.offset));
            let at = TopicPartition::new(topic.image.name().clone(), key.partition);
            self.changed.insert(at, first..Offset(cut.offset));
        }
    }
}

/// Returns a partition's log start offset at the source, or why its truncation has to wait.
fn start_of(starts: &Result<LogStarts, String>, at: &TopicPartition) -> Result<Offset, String> {
    let why = match starts.as_ref().map(|it| it.get(at)) {
        Ok(Some((start, _))) => return Ok(*start),
        Ok(None) => "no leader reports it",
        Err(why) => why,
    };
    Err(format!("the truncation of {at} waits for its log start offset at the source: {why}"))
}

fn stopped(key: TopicIdPartition, reported: &PartitionProgress, offset: i64) -> StoppedPartition {
    StoppedPartition {
        topic_id: key.topic_id.to_string(),
        partition: key.partition.0,
        leader_epoch: reported.leader_epoch,
        offset,
        end_offset: reported.log_end_offset,
    }
}

/// The first offset that a consumer may see differently after a cut: a transaction that is open
/// there can get another outcome.
fn first_changed(cut: i64, reported: &PartitionProgress) -> Offset {
    let is_open = reported.stable_offset < reported.committed_offset;
    Offset(if is_open { reported.stable_offset.min(cut) } else { cut })
}

/// Whether a cut has emptied a compacted log. Its new copy can have values that no group has seen,
/// because the removed records had replaced them. A reversal sets its groups back when it ends.
fn gets_values_back(
    round: Round<'_>,
    topic: &LinkedTopic,
    key: TopicIdPartition,
    progress: &LinkProgress,
) -> bool {
    let cut = topic.entry.pending_cut(key.partition.0).filter(|it| it.offset > 0);
    let Some(reported) = cut.and(progress.get(&key)).filter(|it| it.is_cut_applied) else {
        return false;
    };
    let (resolver, name) = (round.mirrors.resolver(&round.view.image), topic.image.name());
    // A tiered log starts again at its log start offset.
    (reported.log_end_offset == 0 || TopicTiering::of(&resolver, name).is_some())
        && topic.entry.is_mirror()
        && topic.entry.reversed_epoch.is_none()
        && resolver.topic(name, topic_keys::CLEANUP_POLICY).compact
}

/// Keeps the offsets in `topics`, and returns the groups that have one and have
/// members. A member's position may be beyond its last commit, and only its restart moves it back.
fn select_readers(groups: &mut Groups, topics: &BTreeSet<&str>) -> Result<Vec<String>, String> {
    // An offset that cannot be read may have to go back too.
    let mut unread = groups.values().flat_map(|group| &group.unstable);
    if let Some(topic) = unread.find(|topic| topics.contains(topic.as_str())) {
        return Err(format!("in this cluster, the offsets of a group in {topic} are unavailable"));
    }
    groups.retain(|_, group| {
        group.offsets.retain(|at, _| topics.contains(at.topic.as_str()));
        !group.offsets.is_empty()
    });
    let running = groups.iter().filter(|(_, group)| group.has_members);
    Ok(running.map(|(id, _)| id.clone()).collect())
}

/// Sets offsets back to the start of a range, or their groups would skip the records that change.
/// Each range ends at a cut.
async fn rewind_groups(
    round: Round<'_>,
    groups: Groups,
    changed: &BTreeMap<TopicPartition, Range<Offset>>,
) -> Result<(), String> {
    let open = changed.iter().filter(|(_, range)| !range.is_empty());
    let topics: BTreeSet<&str> = open.map(|(at, _)| at.topic.as_str()).collect();
    let starts = read_starts(round.local.client(), &Vec::from_iter(topics)).await?;
    // Below the log start, a group could be reset to the end.
    let target = |at: &TopicPartition| {
        let Range { start, end } = *changed.get(at)?;
        Some(starts.get(at).map_or(start, |log_start| start.max(log_start.0)).min(end))
    };
    for (id, mut group) in groups {
        let is_share = group.is_share;
        group.offsets.retain(|at, committed| {
            // A share group may have acknowledged records above its start, and forgets them too.
            let target = target(at).filter(|it| is_share || committed.offset > *it);
            let Some(offset) = target.map(|it| committed.offset.min(it)) else { return false };
            *committed = CommittedOffset::bare(offset);
            true
        });
        set_back(round, &id, &group).await?;
    }
    Ok(())
}

/// Sets the offsets in all mirrors of the link back to the source's, or to the log start if it has
/// none. Removed records may be the output of any input that a group has read only here. Deleting
/// its offsets instead could make it skip to the end.
///
/// If some of the groups have members, it changes nothing, and returns those.
async fn discard_local_progress(
    round: Round<'_>,
    offsets: &OffsetCopier,
) -> Result<Vec<String>, String> {
    let view = round.view;
    let mirrors = view.topics.values().filter(|it| it.entry.is_mirror());
    let mirrors: BTreeMap<&str, Uuid> =
        mirrors.map(|it| (it.image.name().as_str(), it.image.id())).collect();
    let copied = |group: &str, at: &TopicPartition| {
        let topic_id = *mirrors.get(at.topic.as_str())?;
        offsets.last_copied(group, TopicIdPartition::new(topic_id, at.partition))
    };
    let mut groups = read_selected(round.local, &view.image, &link_filter(view)?).await?;
    let running = select_readers(&mut groups, &mirrors.keys().copied().collect())?;
    if !running.is_empty() {
        return Ok(running);
    }
    let mut unknown = BTreeSet::new();
    for (id, group) in &groups {
        let uncopied = group.offsets.keys().filter(|at| copied(id, at).is_none());
        unknown.extend(uncopied.map(|at| at.topic.clone()));
    }
    let unknown = Vec::from_iter(unknown.iter().map(Text::as_str));
    let starts = read_starts(round.local.client(), &unknown).await?;
    for (id, mut group) in groups {
        let mut previous = Vec::new();
        for (at, committed) in std::mem::take(&mut group.offsets) {
            let safe = copied(&id, &at).map(|it| it.0).or_else(|| Some(starts.get(&at)?.0));
            let safe = safe.ok_or_else(|| format!("in this cluster, {at} has no leader"))?;
            let is_ahead = committed.offset > safe;
            previous.extend(is_ahead.then(|| format!("{at}: {}", committed.offset)));
            // A share group may have acknowledged records above its start.
            if is_ahead || (group.is_share && copied(&id, &at) != Some(committed.position())) {
                group.offsets.insert(at, CommittedOffset::bare(committed.offset.min(safe)));
            }
        }
        if !previous.is_empty() {
            warn!(
                link = view.name,
                group = id,
                previous_offsets = previous.join(", "),
                "setting a group back, because the reversal may have removed its output"
            );
        }
        set_back(round, &id, &group).await?;
    }
    Ok(Vec::new())
}

/// Reads the log start offsets of a topic at the source, unless another cluster responds.
async fn read_source_starts(
    client: &Client,
    view: &LinkView,
    name: &str,
) -> Result<LogStarts, String> {
    let metadata = source::refresh(client, &view.link, Topics::Named(&[name])).await?;
    source::read_offsets(client, &metadata, &[name], EARLIEST).await
}

/// Reads the log start offsets of some topics of this cluster.
async fn read_starts(client: &Client, names: &[&str]) -> Result<LogStarts, String> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let metadata = client.refresh(Topics::Named(names), false).await.map_err(sentence)?;
    source::read_offsets(client, &metadata, names, EARLIEST).await
}

/// Commits the offsets of `group`, if it has any.
async fn set_back(round: Round<'_>, id: &str, group: &ListedGroup) -> Result<(), String> {
    if group.offsets.is_empty() {
        return Ok(());
    }
    match groups::commit(round.local, id, group.is_share, &group.offsets).await {
        CommitOutcome::Committed => Ok(()),
        CommitOutcome::HasMembers => Err("a group has just started here".to_owned()),
        CommitOutcome::Failed(why) => Err(why),
        CommitOutcome::Rejected(why) => {
            // Readers of the link's status may lack the permission to see the group.
            warn!(link = round.view.name, group = id, why, "cannot set a group back; retrying");
            Err(format!("this cluster rejects the setback of a group, which its log names: {why}"))
        }
    }
}
