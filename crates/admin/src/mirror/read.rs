//! Requests the brokers' reports about links.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_protocol::ids::NodeId;
use milena_reports::format::duration::format_duration;
use milena_reports::mirror::{MirrorsQuery, NodeLink, NodeMirrors};
use milena_reports::status::query;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::merge::{LinkReports, MirrorReports};
use super::status::{LinkStatus, MirrorOverview};
use crate::brokers::{RESPONSE_TIMEOUT, format_broker_error};
use crate::error::OperationError;

/// How long a prompt read waits for further brokers once one has responded.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(250);
/// How long brokers may take to learn of a committed command.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Receives a description of what an operation waits for, at each poll.
pub type Progress<'a> = dyn FnMut(&str) + Send + 'a;

/// How long a read waits for slow brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// As long as a broker may take to respond.
    Patient,
    /// Only a little longer than for the first broker.
    Prompt,
}

/// Returns all links and fences of the cluster.
///
/// # Errors
/// When no broker responds, or the cluster does not support mirroring.
pub async fn overview(admin: &Admin) -> Result<MirrorOverview, OperationError> {
    overview_with(admin, Urgency::Patient).await
}

/// [`overview`] with a choice of how long to wait.
///
/// # Errors
/// As [`overview`].
pub async fn overview_with(
    admin: &Admin,
    urgency: Urgency,
) -> Result<MirrorOverview, OperationError> {
    Ok(reports(admin, "", urgency).await?.overview())
}

/// Returns the state of a link, over the named topics or over all.
///
/// # Errors
/// As [`overview`], and when the link or a topic does not exist.
pub async fn link_status(
    admin: &Admin,
    link: &str,
    topics: &[String],
) -> Result<LinkStatus, OperationError> {
    link_status_with(admin, link, topics, Urgency::Patient).await
}

/// [`link_status`] with a choice of how long to wait.
///
/// # Errors
/// As [`link_status`].
pub async fn link_status_with(
    admin: &Admin,
    link: &str,
    topics: &[String],
    urgency: Urgency,
) -> Result<LinkStatus, OperationError> {
    let reports = reports(admin, link, urgency).await?;
    Ok(require_link(admin, &reports, link, topics).await?.status(topics))
}

/// Requests the reports of all live brokers about one link, or about all if `link` is empty.
pub(super) async fn reports(
    admin: &Admin,
    link: &str,
    urgency: Urgency,
) -> Result<MirrorReports, OperationError> {
    let limit = if urgency == Urgency::Prompt { STRAGGLER_TIMEOUT } else { RESPONSE_TIMEOUT };
    // If this fails, the brokers that are known already are queried.
    let _ = timeout(limit, admin.client().refresh(Topics::None, false)).await;
    reports_of(admin, &live_brokers(admin), link, urgency).await
}

/// The brokers in the client's metadata, by ascending id.
pub(super) fn live_brokers(admin: &Admin) -> Vec<NodeId> {
    admin.client().metadata().brokers.keys().copied().collect()
}

/// Requests the reports of these brokers. Fails unless one of them reports.
pub(super) async fn reports_of(
    admin: &Admin,
    brokers: &[NodeId],
    link: &str,
    urgency: Urgency,
) -> Result<MirrorReports, OperationError> {
    let started_at = Instant::now();
    let mut deadline = started_at + RESPONSE_TIMEOUT;
    let mut pending = FuturesUnordered::new();
    for broker in brokers {
        pending.push(report_of(admin, *broker, link));
    }
    let (mut found, mut unsupported) = (MirrorReports::default(), 0);
    let mut silent = brokers.to_vec();
    while let Ok(Some((broker, response))) = timeout_at(deadline, pending.next()).await {
        silent.retain(|it| *it != broker);
        match response {
            Ok(Some(report)) => found.reports.push((broker, report)),
            Ok(None) => {
                unsupported += 1;
                found.failures.push((broker, "it does not support mirroring".to_owned()));
            }
            Err(error) if error.is_retriable() => {
                found.failures.push((broker, format_broker_error(&error)));
            }
            Err(error) => return Err(error.into()),
        }
        if urgency == Urgency::Prompt && !found.reports.is_empty() {
            deadline = deadline.min(Instant::now() + STRAGGLER_TIMEOUT.max(started_at.elapsed()));
        }
    }
    let reason = format!("no response within {}", format_duration(started_at.elapsed()));
    found.failures.extend(silent.into_iter().map(|broker| (broker, reason.clone())));
    found.reports.sort_by_key(|(broker, _)| *broker);
    match found.reports.is_empty() {
        false => Ok(found),
        true if unsupported > 0 => Err(unsupported_destination()),
        true => {
            let tried = found.failures.into_iter().map(|(id, why)| (format!("broker {id}"), why));
            Err(ClientError::Unreachable { tried: tried.collect() }.into())
        }
    }
}

async fn report_of(
    admin: &Admin,
    broker: NodeId,
    link: &str,
) -> (NodeId, Result<Option<NodeMirrors>, ClientError>) {
    (broker, query(admin, broker, &MirrorsQuery(link)).await)
}

pub(super) fn unsupported_destination() -> OperationError {
    OperationError::Invalid(
        "this cluster cannot receive mirrors: it runs Apache Kafka, another product or an earlier \
         release of Milena. Run the command against the destination, and give the other cluster \
         with --from; upgrade the destination if it runs Milena"
            .to_owned(),
    )
}

/// Finds a link that has these topics.
pub(super) async fn require_link<'a>(
    admin: &Admin,
    reports: &'a MirrorReports,
    name: &str,
    topics: &[String],
) -> Result<LinkReports<'a>, OperationError> {
    let Some(link) = reports.link(name) else { return Err(missing_link(admin, name).await) };
    match topics.iter().find(|topic| !link.ledger.value.topics.contains_key(*topic)) {
        None => Ok(link),
        Some(topic) => Err(OperationError::NotFound(format!(
            "{topic:?} is not a topic of link {name}; `milena mirror status {name}` shows them"
        ))),
    }
}

/// Explains that there is no such link, and where it may be.
pub(super) async fn missing_link(admin: &Admin, name: &str) -> OperationError {
    let known = reports(admin, "", Urgency::Prompt).await.unwrap_or_default();
    let newest = known.newest().map(|(_, report)| report);
    let fence = newest.and_then(|it| it.fences.values().find(|fence| fence.link == name));
    let links: Vec<&str> =
        newest.iter().flat_map(|it| it.links.keys()).map(String::as_str).collect();
    OperationError::NotFound(match fence {
        Some(fence) => format!(
            "this cluster is the source of link {name:?}; run the command against its \
             destination, cluster {:?}",
            fence.cluster_id
        ),
        None if links.is_empty() => format!(
            "this cluster has no link {name:?}, and no other. A link belongs to the cluster that \
             receives the records: if this is the source, run the command against the destination"
        ),
        None => format!("this cluster has no link {name:?}; its links are {}", links.join(", ")),
    })
}

/// Waits briefly until the brokers have applied a committed command, so that the next one sees it.
pub(super) async fn await_applied(
    admin: &Admin,
    link: &str,
    is_applied: impl Fn(&NodeMirrors) -> bool,
) {
    let pace = Pace::start();
    while let Ok(found) = reports(admin, link, Urgency::Prompt).await {
        let is_done = found.reports.iter().all(|(_, report)| is_applied(report));
        if is_done || pace.elapsed() >= PROPAGATION_TIMEOUT {
            return;
        }
        pace.wait().await;
    }
}

/// As [`await_applied`], for a condition on the link.
pub(super) async fn await_link(admin: &Admin, link: &str, is_applied: impl Fn(&NodeLink) -> bool) {
    await_applied(admin, link, |report| report.links.get(link).is_some_and(&is_applied)).await;
}

/// Spaces polls: closely at first, and further apart the longer a wait lasts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace(Instant);

impl Pace {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    pub(super) fn elapsed(self) -> Duration {
        self.0.elapsed()
    }

    pub(super) async fn wait(self) {
        sleep((self.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
    }
}
