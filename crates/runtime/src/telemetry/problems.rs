//! Decides when a failure has lasted long enough to be a problem, and logs it once.
//!
//! Each job has a [`ProblemSource`]. Any other part of a node can hold one too, and needs nothing
//! else to reach the health check.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Weak};
use std::time::Duration;

use milena_protocol::ids::PartitionIndex;
use milena_reports::health::{Problem, ProblemKind, ProblemResource};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A failure that still occurs after this long is a problem. Elections and failovers are shorter.
pub const LASTING_AFTER: Duration = Duration::from_secs(30);
/// The most problems of one source that a report lists.
const MAX_LISTED: usize = 100;

/// Why one attempt has failed.
#[derive(Clone, Debug)]
pub struct Failure {
    resource: Option<ProblemResource>,
    cause: String,
    is_permanent: bool,
}

impl Failure {
    /// A failure of the node as a whole. Health shows `cause`, so it must name no secret, group,
    /// transactional id or user.
    pub fn new(cause: &dyn Display) -> Self {
        Self { resource: None, cause: cause.to_string(), is_permanent: false }
    }

    /// A failure whose details only those see who may describe the topic.
    pub fn of_topic(topic: &str, cause: &dyn Display) -> Self {
        let resource = ProblemResource { topic: topic.to_owned(), partition: None };
        Self { resource: Some(resource), ..Self::new(cause) }
    }

    /// As [`Self::of_topic`], for one partition.
    pub fn of_partition(topic: &str, partition: PartitionIndex, cause: &dyn Display) -> Self {
        let resource = ProblemResource { topic: topic.to_owned(), partition: Some(partition.0) };
        Self { resource: Some(resource), ..Self::new(cause) }
    }

    /// Makes it a problem at once, because it does not end without an operator.
    #[must_use]
    pub fn permanent(self) -> Self {
        Self { is_permanent: true, ..self }
    }
}

/// The sources of a node's problems.
#[derive(Debug, Default)]
pub struct ProblemBoard(Mutex<Vec<Weak<ProblemSource>>>);

impl ProblemBoard {
    /// Adds a source. Its problems end when it is dropped.
    pub fn source(&self, kind: ProblemKind, name: &'static str) -> Arc<ProblemSource> {
        let (episodes, deadline) = Default::default();
        let source = Arc::new(ProblemSource { kind, name, episodes, deadline });
        let mut sources = self.0.lock();
        sources.retain(|source| source.strong_count() > 0);
        sources.push(Arc::downgrade(&source));
        source
    }

    /// Returns the current problems, unfiltered.
    pub fn current(&self) -> Vec<Problem> {
        let sources: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        sources.iter().flat_map(|source| source.problems()).collect()
    }
}

/// Something that is attempted or checked repeatedly, and may fail.
#[derive(Debug)]
pub struct ProblemSource {
    kind: ProblemKind,
    name: &'static str,
    episodes: Mutex<BTreeMap<Option<ProblemResource>, Episode>>,
    /// When the running attempt counts as hung.
    deadline: Mutex<Option<Instant>>,
}

/// The consecutive failures for one resource.
#[derive(Debug)]
struct Episode {
    began_at: Instant,
    cause: String,
    is_problem: bool,
}

impl ProblemSource {
    /// Makes it a problem if the next report takes longer. Readers check that, so it needs no
    /// timer, and also covers a thread that blocks.
    pub fn expect_report_within(&self, limit: Duration) {
        *self.deadline.lock() = Some(Instant::now() + limit);
    }

    /// Whether an expected report is late.
    pub fn is_overdue(&self) -> bool {
        self.deadline.lock().is_some_and(|deadline| deadline <= Instant::now())
    }

    /// Records all failures of the latest attempt, one for each resource. Other resources have
    /// recovered. A failure becomes a problem in the first call after [`LASTING_AFTER`].
    pub fn report(&self, failures: Vec<Failure>) {
        *self.deadline.lock() = None;
        let (name, count) = (self.name, failures.len());
        let mut episodes = self.episodes.lock();
        let earlier = std::mem::take(&mut *episodes);
        let mut news = None;
        for Failure { resource, cause, is_permanent } in failures {
            let before = earlier.get(&resource);
            let began_at = before.map_or_else(Instant::now, |it| it.began_at);
            let logged = before.filter(|it| it.is_problem);
            let is_problem =
                is_permanent || logged.is_some() || began_at.elapsed() >= LASTING_AFTER;
            let describe = || match &resource {
                Some(resource) => format!("{resource}: {cause}"),
                None => cause.clone(),
            };
            // Another permanent cause needs another fix.
            if is_problem && logged.is_none_or(|it| is_permanent && it.cause != cause) {
                news = news.or_else(|| Some(describe()));
            } else if before.is_none() {
                debug!(error = describe(), "{name} has failed");
            }
            episodes.insert(resource, Episode { began_at, cause, is_problem });
        }
        let has_problem = episodes.values().any(|it| it.is_problem);
        drop(episodes);
        if let Some(error) = news {
            warn!(error, count, "{name} is failing");
        } else if !has_problem && earlier.values().any(|it| it.is_problem) {
            info!("{name} has recovered");
        }
    }

    fn problems(&self) -> Vec<Problem> {
        let hang = self.is_overdue().then(|| Problem {
            kind: self.kind,
            source: self.name.to_owned(),
            resource: None,
            cause: "its current run does not end; see `milena debug`".to_owned(),
        });
        let episodes = self.episodes.lock();
        let lasting = episodes.iter().filter(|(_, episode)| episode.is_problem).take(MAX_LISTED);
        let problems = lasting.map(|(resource, episode)| Problem {
            kind: self.kind,
            source: self.name.to_owned(),
            resource: resource.clone(),
            cause: episode.cause.clone(),
        });
        problems.chain(hang).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Seek as _;

    use tracing_subscriber::fmt::writer::BoxMakeWriter;

    use super::*;
    use crate::telemetry::logging::{LogFormat, subscriber};

    #[tokio::test(start_paused = true)]
    async fn each_resource_fails_for_its_own_time() {
        let board = ProblemBoard::default();
        let source = board.source(ProblemKind::FailingJob, "retention");
        let failure = |topic: &str| Failure::of_topic(topic, &topic);
        source.report(vec![failure("early")]);
        tokio::time::advance(LASTING_AFTER).await;
        assert!(board.current().is_empty(), "one failure does not last");
        source.report(vec![failure("early"), failure("late")]);
        let causes: Vec<String> = board.current().into_iter().map(|it| it.cause).collect();
        assert_eq!(causes, ["early"]);
        drop(source);
        assert!(board.current().is_empty());
    }

    #[test]
    fn a_problem_and_its_end_are_logged_once() {
        let mut log = tempfile::tempfile().unwrap();
        let writer = BoxMakeWriter::new(log.try_clone().unwrap());
        let subscriber = subscriber(LogFormat::Text, "info", false, writer).unwrap();
        let source = ProblemBoard::default().source(ProblemKind::FailingJob, "retention");
        tracing::subscriber::with_default(subscriber, || {
            for count in [1, 1, 1, 0, 0] {
                source.report(vec![Failure::new(&"no space").permanent(); count]);
            }
        });
        log.rewind().unwrap();
        let log = std::io::read_to_string(log).unwrap();
        let counts = ["is failing", "has recovered"].map(|text| log.matches(text).count());
        assert_eq!(counts, [1, 1], "{log}");
    }
}
