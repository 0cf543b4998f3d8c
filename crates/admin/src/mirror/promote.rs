//! The planned switch. A command begins it, and the link's coordinator completes it.

use std::time::Duration;

use milena_client::admin::Admin;
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::{FenceMethod, MirrorPhase, MirroredTopic};
use milena_reports::mirror::CoordinatorReport;
use tokio::time::sleep;

use super::control::{LinkUpdate, select, send};
use super::merge::MirrorReports;
use super::read::{self, Pace, Progress, Urgency};
use super::status::{LinkStatus, MirrorState};
use super::switch::await_leaders;
use crate::error::OperationError;

/// How long a broker may report the state before a committed command.
const STALE_REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the coordinator to list the topics, or to lift a fence.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_REPORT_PAUSE: Duration = Duration::from_millis(250);

/// Begins the promotion of the named mirrors, or of the whole link, and returns at once. The
/// result lists the topics that are not promoted yet.
///
/// # Errors
/// When the link has no topics, or the promotion could not complete, because a partition is stopped
/// or the source is unreachable.
pub async fn begin(
    admin: &Admin,
    link: &str,
    topics: &[String],
    fence: FenceMethod,
) -> Result<LinkUpdate, OperationError> {
    let pace = Pace::start();
    let status = loop {
        let reports = read::reports(admin, link, Urgency::Prompt).await?;
        let status = read::require_link(admin, &reports, link, topics).await?.status(topics);
        require_copying(&status)?;
        // A link that is promoted as a whole takes no further topics.
        if !topics.is_empty() || status.has_listed_topics || status.is_switched || status.is_paused
        {
            break status;
        }
        if pace.elapsed() >= COORDINATOR_TIMEOUT {
            return Err(OperationError::Invalid(format!(
                "link {link} has not listed the source's topics yet; run `milena mirror status \
                 {link} --wait` first"
            )));
        }
        pace.wait().await;
    };
    if status.topics.is_empty() && status.hidden_topics == 0 && !status.is_switched {
        return Err(OperationError::Invalid(format!(
            "link {link} has no mirror to promote; `milena mirror status {link}` shows any topics \
             that it skips"
        )));
    }
    let mirrors = status.topics.into_iter().filter(|topic| topic.switch.is_none());
    let mut update = LinkUpdate::of(link, mirrors.map(|topic| topic.name).collect());
    update.is_changed |= topics.is_empty() && !status.is_switched;
    if update.is_changed {
        let (link, topics) = (link.to_owned(), topics.to_vec());
        send(admin, MirrorCommand::Promote { link, topics, fence }).await?;
    }
    Ok(update)
}

fn require_copying(status: &LinkStatus) -> Result<(), OperationError> {
    let problem = match status.first_stop() {
        Some(stop) => format!("a promotion would lose records, because {stop}"),
        None if status.state == MirrorState::Disconnected => format!(
            "a promotion needs the source, which is unreachable; `milena mirror status {0}` shows \
             why, and `milena mirror failover {0}` switches without it",
            status.name
        ),
        None => return Ok(()),
    };
    Err(OperationError::Invalid(problem))
}

/// Waits until the named topics, or all of the link, are promoted. The wait has no time limit.
///
/// # Errors
/// When another command cancels the promotion, fails over or deletes the link.
pub async fn wait(
    admin: &Admin,
    link: &str,
    topics: &[String],
    progress: &mut Progress<'_>,
) -> Result<(), OperationError> {
    let (pace, mut cancelled_since) = (Pace::start(), None::<Pace>);
    loop {
        pace.wait().await;
        let request = Pace::start();
        let reports = match coordinator_report(admin, link).await {
            Err(OperationError::Client(error)) if error.is_retriable() => {
                progress("waiting for a broker to respond");
                continue;
            }
            reports => reports?,
        };
        let known = read::require_link(admin, &reports, link, &[]).await?;
        let mirrors = select(known.ledger.value, topics, MirroredTopic::is_mirror);
        if mirrors.is_empty() {
            // The promotion is committed, whether or not the leaders can be queried.
            let _ = await_leaders(admin, link, topics, reports.failures.clone()).await;
            let is_failover =
                |it: &MirroredTopic| it.phase.promotion().is_some_and(|it| it.is_failover);
            let failed_over = select(known.ledger.value, topics, is_failover);
            return match failed_over.first().filter(|_| !topics.is_empty()) {
                None => Ok(()),
                Some(topic) => Err(OperationError::Invalid(format!(
                    "another command has failed over {topic}; `milena mirror status {link}` shows \
                     what is lost"
                ))),
            };
        }
        if select(known.ledger.value, topics, is_promoting).len() == mirrors.len() {
            cancelled_since = None;
        } else if cancelled_since.get_or_insert_with(Pace::start).elapsed() > STALE_REPORT_TIMEOUT {
            let problem = "another command has cancelled the promotion".to_owned();
            return Err(OperationError::Invalid(problem));
        }
        progress(&describe_wait(link, known.coordinator.as_ref().map(|it| it.value)));
        // A report on many partitions costs the coordinator time that the promotion needs.
        sleep((request.elapsed() * 2).min(MAX_REPORT_PAUSE)).await;
    }
}

fn describe_wait(link: &str, coordinator: Option<&CoordinatorReport>) -> String {
    if let Some(error) = coordinator.and_then(|it| it.error.as_ref()) {
        return format!(
            "waiting for the source ({error}); if it is lost, `milena mirror failover {link}` \
             switches without it"
        );
    }
    let awaited = coordinator.and_then(|it| it.promotion_wait.as_deref());
    format!("waiting for {}", awaited.unwrap_or("the link's coordinator and the source"))
}

/// Queries only the broker with the lowest id, as long as that responds.
async fn coordinator_report(admin: &Admin, link: &str) -> Result<MirrorReports, OperationError> {
    let mut brokers = read::live_brokers(admin);
    brokers.truncate(1);
    match read::reports_of(admin, &brokers, link, Urgency::Prompt).await {
        Err(_) => read::reports(admin, link, Urgency::Prompt).await,
        reports => reports,
    }
}

fn is_promoting(entry: &MirroredTopic) -> bool {
    matches!(entry.phase, MirrorPhase::Promoting(_))
}

/// Cancels the promotion of the named topics, or of the whole link. The result is unchanged if the
/// promotion has completed first.
///
/// # Errors
/// When the cluster does not take the command. The promotion continues then.
pub async fn cancel(
    admin: &Admin,
    link: &str,
    topics: &[String],
) -> Result<LinkUpdate, OperationError> {
    let pace = Pace::start();
    loop {
        let reports = read::reports(admin, link, Urgency::Prompt).await?;
        let known = read::require_link(admin, &reports, link, topics).await?.ledger.value;
        // A report can precede the promotion, so any mirror that is not paused may be part of it.
        let mirrors = select(known, topics, |entry| entry.phase.is_copying());
        if mirrors.is_empty() {
            return Ok(LinkUpdate::of(link, mirrors));
        }
        let named = if topics.is_empty() { Vec::new() } else { mirrors.clone() };
        match send(admin, MirrorCommand::Resume { link: link.to_owned(), topics: named }).await {
            // Some of the topics have been promoted meanwhile.
            Err(OperationError::Invalid(_)) if pace.elapsed() < STALE_REPORT_TIMEOUT => {}
            result => return result.map(|()| LinkUpdate::of(link, mirrors)),
        }
        pace.wait().await;
    }
}

/// Waits a few seconds for the coordinator to lift the fences of a cancelled promotion at the
/// source. Returns whether they are gone. Otherwise it continues to try.
pub async fn await_fences_lifted(admin: &Admin, link: &str, topics: &[String]) -> bool {
    let pace = Pace::start();
    let is_fenced = |entry: &MirroredTopic| entry.is_mirror() && entry.held_fence.is_some();
    while pace.elapsed() < COORDINATOR_TIMEOUT {
        let reports = coordinator_report(admin, link).await.unwrap_or_default();
        if reports
            .link(link)
            .is_some_and(|it| select(it.ledger.value, topics, is_fenced).is_empty())
        {
            return true;
        }
        pace.wait().await;
    }
    false
}
