//! The health rules for mirroring.

use std::collections::BTreeMap;

use super::catalog::FindingKind;
use super::finding::{AffectedItems, Finding};
use super::mirror_catalog::{
    DIFFERENT_SETTINGS, FAILING_ACCESS, FAILING_SOURCES, FENCED_TOPICS, LAGGING_MIRRORS,
    LATE_WRITES, OMISSIONS, PAUSED_MIRRORS, SKIPPED_TOPICS, STALE_OFFSETS, STOPPED_MIRRORS,
    WAITING_PROMOTIONS,
};
use super::mirror_problems::{MirrorProblem, MirrorProblemKind, MirrorProblems, SwitchedEnds};

/// The kind, the link and the topic of a problem, which several brokers may report. Omissions also
/// differ by their text.
type ProblemKey = (MirrorProblemKind, String, Option<String>, Option<String>);

#[derive(Debug, Default)]
pub(super) struct MirrorCheck {
    /// The first description of each problem; `None` if the caller may not see its topic.
    problems: BTreeMap<ProblemKey, Option<String>>,
    /// By topic id, with whether the caller may see the topic.
    switched: BTreeMap<String, (SwitchedEnds, bool)>,
}

pub(super) struct MirrorFindings {
    pub failure: Finding,
    pub warnings: [Finding; 7],
    pub hints: [Finding; 4],
}

impl MirrorCheck {
    pub(super) fn add(&mut self, reported: &MirrorProblems, may_see_topic: &dyn Fn(&str) -> bool) {
        for MirrorProblem { kind, link, topic, detail } in &reported.problems {
            let text = (*kind == MirrorProblemKind::Omitted).then(|| detail.clone());
            self.problems.entry((*kind, link.clone(), topic.clone(), text)).or_insert_with(|| {
                let is_seen = topic.as_deref().is_none_or(may_see_topic);
                is_seen.then(|| describe(link, topic.as_deref(), detail))
            });
        }
        for (id, part) in &reported.switched {
            let first = || (part.clone(), may_see_topic(&part.topic));
            let (ends, _) = self.switched.entry(id.clone()).or_insert_with(first);
            ends.copied.extend(&part.copied);
            ends.source.extend(&part.source);
        }
    }

    pub(super) fn findings(self) -> MirrorFindings {
        use MirrorProblemKind as Kind;
        let late = self.switched.values().filter_map(|(ends, is_seen)| {
            let count = ends.late_writes()?;
            Some(is_seen.then(|| describe(&ends.link, Some(&ends.topic), &count)))
        });
        MirrorFindings {
            failure: self.finding(Kind::Stopped, &STOPPED_MIRRORS),
            warnings: [
                self.finding(Kind::Promoting, &WAITING_PROMOTIONS),
                late.collect::<AffectedItems>().into_finding(&LATE_WRITES),
                self.finding(Kind::SourceFails, &FAILING_SOURCES),
                self.finding(Kind::Lagging, &LAGGING_MIRRORS),
                self.finding(Kind::StaleOffsets, &STALE_OFFSETS),
                self.finding(Kind::Skipped, &SKIPPED_TOPICS),
                self.finding(Kind::AccessFails, &FAILING_ACCESS),
            ],
            hints: [
                self.finding(Kind::Paused, &PAUSED_MIRRORS),
                self.finding(Kind::Fenced, &FENCED_TOPICS),
                self.finding(Kind::SettingsDiffer, &DIFFERENT_SETTINGS),
                self.finding(Kind::Omitted, &OMISSIONS),
            ],
        }
    }

    fn finding(&self, kind: MirrorProblemKind, entry: &FindingKind) -> Finding {
        let of_kind = self.problems.iter().filter(|((found, ..), _)| *found == kind);
        of_kind.map(|(_, text)| text.clone()).collect::<AffectedItems>().into_finding(entry)
    }
}

fn describe(link: &str, topic: Option<&str>, detail: &str) -> String {
    let topic = topic.map(|topic| format!("{topic} of ")).unwrap_or_default();
    let separator = if detail.is_empty() { "" } else { ": " };
    format!("{topic}link {link}{separator}{detail}")
}

#[cfg(test)]
mod tests {
    use milena_cluster::mirror::ledger::{MirrorPhase, Promotion};
    use milena_cluster::mirror::progress::{PartitionProgress, StopReason};

    use super::*;
    use crate::mirror::{CoordinatorReport, NodeLink, NodeMirrors, NodeTopic};

    const NOW: i64 = 1_000_000;

    fn leading(phase: MirrorPhase, partition: PartitionProgress) -> NodeLink {
        let mut topic = NodeTopic { partitions: vec![partition], ..NodeTopic::default() };
        topic.entry.phase = phase;
        NodeLink { topics: [("orders".to_owned(), topic)].into(), ..NodeLink::default() }
    }

    /// Returns the kind and the named items of each finding.
    fn check(brokers: &[NodeLink], is_seen: bool) -> Vec<(&'static str, Vec<String>)> {
        let mut check = MirrorCheck::default();
        for link in brokers {
            let links = [("east".to_owned(), link.clone())].into();
            let report = NodeMirrors { now: NOW, links, ..NodeMirrors::default() };
            check.add(&MirrorProblems::of(&report), &|_| is_seen);
        }
        let MirrorFindings { failure, warnings, hints } = check.findings();
        let all = [failure].into_iter().chain(warnings).chain(hints);
        all.filter(|it| it.count > 0).map(|it| (it.kind, it.which)).collect()
    }

    #[test]
    fn a_stopped_mirror_has_its_command_unless_the_topic_is_hidden() {
        let stop = Some(StopReason::Diverged { offset: 7 });
        let link =
            leading(MirrorPhase::Mirroring, PartitionProgress { stop, ..Default::default() });
        let brokers = [link.clone(), link];
        let found = check(&brokers, true);
        let [(_, which)] = &found[..] else { panic!("{found:?}") };
        assert!(which.len() == 1 && which[0].contains("resume east --topic orders --truncate"));
        assert_eq!(check(&brokers, false), [(STOPPED_MIRRORS.id, Vec::new())]);
    }

    #[test]
    fn lag_and_old_offsets_are_reported_after_a_minute() {
        let current_at = |at| {
            let partition = PartitionProgress { current_at: Some(at), ..Default::default() };
            let coordinator = Some(CoordinatorReport {
                offsets_current_at: Some(at),
                group_count: 1,
                ..CoordinatorReport::default()
            });
            [NodeLink { coordinator, ..leading(MirrorPhase::Mirroring, partition) }]
        };
        assert_eq!(check(&current_at(NOW - 59_000), true), []);
        let expected = [
            (LAGGING_MIRRORS.id, vec!["orders of link east: by 2 min".to_owned()]),
            (STALE_OFFSETS.id, vec!["link east: they are 2 min old".to_owned()]),
        ];
        assert_eq!(check(&current_at(NOW - 120_000), true), expected);
    }

    /// The leader knows where the copy ends, and the coordinator where the source does.
    #[test]
    fn after_a_failover_late_writes_are_reported_and_the_source_may_fail() {
        let phase = MirrorPhase::Promoted(Promotion { is_failover: true, ..Promotion::default() });
        let partition = PartitionProgress { switch_offset: Some(5), ..Default::default() };
        let mut leader = leading(phase.clone(), partition);
        let mut coordinator = leading(phase, PartitionProgress::default());
        coordinator.coordinator = Some(CoordinatorReport {
            source_ends: [("orders".to_owned(), vec![Some(8)])].into(),
            error: Some("no broker can be reached".to_owned()),
            ..CoordinatorReport::default()
        });
        (leader.link.is_switched, coordinator.link.is_switched) = (true, true);
        let expected = [(LATE_WRITES.id, vec!["orders of link east: 3 offsets".to_owned()])];
        assert_eq!(check(&[leader, coordinator], true), expected);
    }
}
