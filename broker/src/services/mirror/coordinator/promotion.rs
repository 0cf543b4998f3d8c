//! Carries out planned switches, by the rules of `milena_cluster::mirror::promotion`.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::admin::Admin;
use milena_cluster::mirror::barrier::SourceEnds;
use milena_cluster::mirror::commands::LinkChange;
use milena_cluster::mirror::ledger::PromotionAttempt;
use milena_cluster::mirror::promotion::{PromotionRound, PromotionVerdict, PromotionWatch};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;

use super::super::source::{EndReading, LinkageReading, sentence};
use super::super::view::{LinkView, LinkedTopic};
use super::fence::{self, FenceFailure};
use super::round::{LinkProgress, Round};

/// The most offsets without records at the end of a source's log. A promotion fills them.
const MAX_FINAL_GAP: i64 = 1 << 42;

/// Topics by the id of an attempt.
type Attempts<'a> = BTreeMap<i64, (PromotionAttempt, Vec<&'a LinkedTopic>)>;

fn group_by_attempt(
    view: &LinkView,
    attempt: impl Fn(&LinkedTopic) -> Option<PromotionAttempt>,
) -> Attempts<'_> {
    let mut attempts = Attempts::new();
    for topic in view.topics.values() {
        if let Some(attempt) = attempt(topic) {
            attempts.entry(attempt.id).or_insert((attempt, Vec::new())).1.push(topic);
        }
    }
    attempts
}

/// A promotion whose source is fenced.
#[derive(Debug, Default)]
struct FencedPromotion {
    expects_read_only: bool,
    watch: PromotionWatch,
}

/// What a round has read for its promotions.
pub(super) struct SwitchEvidence<'a> {
    /// Read before the leader epochs of the ends, from the same broker.
    pub(super) linkage: &'a LinkageReading,
    pub(super) ends: &'a EndReading,
    /// When the ends were read. What the round does later shows no rest at the source.
    pub(super) ends_read_at: MonotonicTime,
    pub(super) progress: &'a LinkProgress,
    pub(super) offsets_round: Option<u64>,
    pub(super) offsets_wait: Option<&'a str>,
}

#[derive(Debug, Default)]
pub(super) struct Promoter {
    fenced: BTreeMap<i64, FencedPromotion>,
    /// The topics that this coordinator has seen without a fence, and has not fenced since.
    unfenced: BTreeSet<Uuid>,
}

impl Promoter {
    pub(super) fn note_unfenced(&mut self, view: &LinkView) {
        self.unfenced.retain(|id| view.topics.contains_key(id));
        let unfenced = view.topics.iter().filter(|(_, topic)| topic.entry.held_fence.is_none());
        self.unfenced.extend(unfenced.map(|(id, _)| *id));
    }

    /// Lets the source take writes again after promotions that were cancelled. Returns whether
    /// there were any.
    pub(super) async fn lift_fences(
        &self,
        round: Round<'_>,
        source: &Admin,
    ) -> Result<bool, String> {
        let cancelled = |topic: &LinkedTopic| {
            topic.entry.held_fence.filter(|_| topic.entry.is_mirror() && topic.attempt().is_none())
        };
        let (attempts, mut failure) = (group_by_attempt(round.view, cancelled), None);
        for (attempt, topics) in attempts.values() {
            let was_never_placed = topics.iter().all(|it| self.unfenced.contains(&it.image.id()));
            let lifted = fence::lift(round, source, *attempt, topics, was_never_placed).await;
            if let Err(error) = lifted {
                let why = FenceFailure::from(error).why;
                failure = Some(format!(
                    "the fence of a cancelled promotion may be left at the source: {why}"
                ));
                continue;
            }
            let topic_ids = topics.iter().map(|topic| topic.image.id().to_string()).collect();
            let forget = LinkChange::ForgetFence { attempt: attempt.id, topic_ids };
            round.submit(forget).await.map_err(sentence)?;
        }
        failure.map_or(Ok(!attempts.is_empty()), Err)
    }

    /// Whether a promotion has yet to fence the source.
    pub(super) fn has_new(&self, view: &LinkView) -> bool {
        view.topics
            .values()
            .filter_map(LinkedTopic::attempt)
            .any(|it| !self.fenced.contains_key(&it.id))
    }

    /// Fences the source for new promotions. The error says what they wait for.
    pub(super) async fn begin(&mut self, round: Round<'_>, source: &Admin) -> Result<(), String> {
        let attempts = group_by_attempt(round.view, LinkedTopic::attempt);
        self.fenced.retain(|id, _| attempts.contains_key(id));
        for (id, (attempt, topics)) in attempts {
            if !self.fenced.contains_key(&id) {
                let fenced = fence::fence(round, source, attempt, &topics).await;
                if !fenced.as_ref().is_err_and(|failure| failure.is_rejected) {
                    for topic in &topics {
                        self.unfenced.remove(&topic.image.id());
                    }
                }
                let expects_read_only = fenced.map_err(|FenceFailure { why, .. }| {
                    format!(
                        "a fence at the source, which fails: {why}. Or stop the producers and \
                         promote with --fence none"
                    )
                })?;
                self.fenced.insert(id, FencedPromotion { expects_read_only, ..Default::default() });
            }
        }
        Ok(())
    }

    /// Opens the topics of promotions that are ready. Returns what the others wait for.
    pub(super) async fn advance(
        &mut self,
        round: Round<'_>,
        evidence: SwitchEvidence<'_>,
    ) -> Result<Option<String>, String> {
        let mut wait = None;
        for (attempt, (_, topics)) in group_by_attempt(round.view, LinkedTopic::attempt) {
            let Some(promotion) = self.fenced.get_mut(&attempt) else { continue };
            match promotion.judge(round, attempt, &topics, &evidence) {
                Ok(ends) => match sync_copies(round, &topics).await {
                    Ok(()) => {
                        round.submit(LinkChange::Open { attempt, ends }).await.map_err(sentence)?
                    }
                    Err(why) => wait = Some(format!("the copies to reach the disks: {why}")),
                },
                Err(why) => wait = Some(why),
            }
        }
        Ok(wait)
    }
}

/// Once the topics are open, their records and group offsets replace those of the source.
async fn sync_copies(round: Round<'_>, topics: &[&LinkedTopic]) -> Result<(), String> {
    let partitions: Vec<_> = topics.iter().flat_map(|topic| topic.keys()).collect();
    round.sync_records(&partitions).await?;
    round.sync_groups().await
}

impl FencedPromotion {
    /// Returns the ends at which the topics can be opened, or else what they wait for.
    fn judge(
        &mut self,
        round: Round<'_>,
        attempt: i64,
        topics: &[&LinkedTopic],
        evidence: &SwitchEvidence<'_>,
    ) -> Result<BTreeMap<String, Vec<i64>>, String> {
        let view = round.view;
        let (mut ends, mut by_topic, mut awaited) = (SourceEnds::new(), BTreeMap::new(), None);
        for topic in topics {
            // Opening the topic would end its reversal before the groups are set back.
            if topic.entry.reversed_epoch.is_some() && !topic.entry.cuts.is_empty() {
                return Err(format!("the end of the reversal of {}", topic.image.name()));
            }
            let LinkageReading { linkage, failures } = evidence.linkage;
            let fence = linkage.get(&topic.entry.source.name).and_then(|it| it.fence.as_ref());
            let is_fenced = fence.is_some_and(|it| {
                it.cluster_id == round.mirrors.cluster_id && it.attempt >= attempt
            });
            if self.expects_read_only && !is_fenced {
                let name = topic.image.name();
                return Err(match failures.get(&topic.entry.source.name).copied() {
                    Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => format!(
                        "the source to show the fence of {name}; allow the link's user \
                         DESCRIBE_CONFIGS on that topic"
                    ),
                    Some(code) => format!("the source to show the fence of {name}: {code}"),
                    None => format!("{name} to become read-only at the source"),
                });
            }
            let mut offsets = Vec::new();
            for key in topic.keys() {
                let Some(end) = evidence.ends.ends.get(&key).copied() else {
                    let why = evidence.ends.failures.get(&key).map_or("it is gone", String::as_str);
                    return Err(format!(
                        "the end of {} at the source: {why}",
                        view.partition_name(key)
                    ));
                };
                let progress = evidence.progress.get(&key);
                if progress.is_some_and(|it| {
                    it.gap_end.is_some() && end.offset - it.log_end_offset > MAX_FINAL_GAP
                }) {
                    return Err(format!("a plausible end of {}", view.partition_name(key)));
                }
                if awaited.is_none()
                    && !progress.is_some_and(|it| it.has_reached(end.offset, end.leader_epoch))
                {
                    let name = view.partition_name(key);
                    awaited = Some(match progress {
                        Some(it) if let Some(stop) = &it.stop => {
                            format!("{name}, which is stopped: {}", stop.describe())
                        }
                        Some(it) if it.stable_offset < it.committed_offset => {
                            format!("an open transaction in {name}")
                        }
                        _ => format!("the records of {name}"),
                    });
                }
                ends.insert(key, end);
                offsets.push(end.offset);
            }
            by_topic.insert(topic.image.id().to_string(), offsets);
        }
        let verdict = self.watch.step(PromotionRound {
            number: round.number,
            now: evidence.ends_read_at,
            ends,
            is_reached: awaited.is_none(),
            is_read_only: self.expects_read_only,
            offsets_round: evidence.offsets_round,
        });
        Err(match verdict {
            PromotionVerdict::Open => return Ok(by_topic),
            PromotionVerdict::AwaitQuiet => {
                "the writes at the source to end; stop its producers".to_owned()
            }
            PromotionVerdict::AwaitRecords => awaited.unwrap_or_default(),
            PromotionVerdict::AwaitOffsets => match evidence.offsets_wait {
                Some(why) => format!("the group offsets: {why}"),
                None => "the group offsets".to_owned(),
            },
        })
    }
}
