//! Waits until a link has copied what its source had at one moment.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::Admin;
use milena_protocol::ids::NodeId;
use milena_reports::format::controls::escape_controls;
use milena_reports::format::counts::{counted, format_count};

use super::read::{self, Pace, Progress, Urgency};
use super::status::{LinkStatus, MirrorState};
use crate::error::OperationError;

/// How long a partition must stay stopped for the wait to fail. Its leader retries meanwhile.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until the named mirrors, or all, and the group offsets have what the source had when this
/// was called. The wait has no time limit.
///
/// # Errors
/// When the link or a topic does not exist, is paused, or has a partition that stays stopped, and
/// when the link skips all topics that it selects.
pub async fn wait(
    admin: &Admin,
    link: &str,
    topics: &[String],
    progress: &mut Progress<'_>,
) -> Result<LinkStatus, OperationError> {
    let (pace, mut stopped_since) = (Pace::start(), None::<Pace>);
    // When each broker first reported, on its own clock.
    let mut began_at: BTreeMap<NodeId, i64> = BTreeMap::new();
    loop {
        let reports = match read::reports(admin, link, Urgency::Prompt).await {
            Err(OperationError::Client(error)) if error.is_retriable() => {
                progress("waiting for a broker to respond");
                pace.wait().await;
                continue;
            }
            reports => reports?,
        };
        for (broker, report) in &reports.reports {
            began_at.entry(*broker).or_insert(report.now);
        }
        let status = read::require_link(admin, &reports, link, topics).await?.status(topics);
        let Some(awaited) = awaited(&status, &began_at) else { return require_mirror(status) };
        let paused = status.topics.iter().find(|topic| topic.state == MirrorState::Paused);
        if paused.is_some() || status.is_paused {
            let subject = paused.map_or("the link", |topic| topic.name.as_str());
            return Err(OperationError::Invalid(format!(
                "{subject} is paused, so it cannot catch up; run `milena mirror resume {link}`"
            )));
        }
        match status.first_stop() {
            None => stopped_since = None,
            Some(stop) => {
                if stopped_since.get_or_insert_with(Pace::start).elapsed() >= STOP_TIMEOUT {
                    return Err(OperationError::Invalid(stop));
                }
            }
        }
        progress(&format!("waiting for {awaited}"));
        pace.wait().await;
    }
}

fn require_mirror(status: LinkStatus) -> Result<LinkStatus, OperationError> {
    let is_empty = status.topics.is_empty() && status.hidden_topics == 0 && !status.is_switched;
    if let Some((topic, why)) = status.skipped_topics.first_key_value().filter(|_| is_empty) {
        let example = format!("{topic}: {why}");
        return Err(OperationError::Invalid(format!(
            "link {} has no mirror, and skips {}, such as {}",
            status.name,
            counted(status.skipped_topics.len(), "topic"),
            escape_controls(&example, "")
        )));
    }
    Ok(status)
}

/// Says what is missing; `None` if nothing is.
fn awaited(status: &LinkStatus, began_at: &BTreeMap<NodeId, i64>) -> Option<String> {
    let is_current = |broker: Option<i32>, at: Option<i64>| {
        let began_at = broker.and_then(|broker| began_at.get(&NodeId(broker)));
        began_at.zip(at).is_some_and(|(began_at, at)| at >= *began_at)
    };
    let mirrors = || status.partitions().filter(|(topic, _)| topic.switch.is_none());
    let lagging = mirrors().filter(|(_, it)| {
        let is_copying = matches!(it.state, MirrorState::Mirroring | MirrorState::Promoting);
        !is_copying || !is_current(it.leader, it.lag.current_at)
    });
    let (lagging, offsets) = (lagging.count(), &status.group_offsets);
    let has_groups = status.settings.groups.as_ref().is_some_and(|it| !it.is_empty());
    let awaited = if lagging > 0 {
        let (partitions, lag) = (counted(lagging, "partition"), format_count(status.lag.records));
        format!("{partitions} to catch up, with a lag of {lag} records")
    } else if !status.has_listed_topics && !status.is_switched {
        "the list of the source's topics".to_owned()
    } else if mirrors().next().is_some()
        && has_groups
        && !is_current(status.coordinator, offsets.current_at)
    {
        let cause = offsets.wait.as_ref().map(|wait| format!(": {wait}")).unwrap_or_default();
        format!("the group offsets{cause}")
    } else {
        return None;
    };
    Some(status.errors.first().map_or(awaited.clone(), |error| format!("{awaited} ({error})")))
}
