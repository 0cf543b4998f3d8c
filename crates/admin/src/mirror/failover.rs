//! The switch without the source, and the report of what it may have lost.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::dead_letters::recovery;
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::KnownLag;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_reports::format::counts::counted;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::control::send;
use super::merge::LinkReports;
use super::read::{self, Urgency};
use super::status::{LinkStatus, MirrorLag, MirrorTopicStatus};
use super::switch::{ClosedPartitions, await_leaders};
use super::torn::{AbortedTransaction, CopiedPartition, find_aborted};
use crate::error::OperationError;

/// How long the search for dead letters that were sent back may take.
const LETTERS_TIMEOUT: Duration = Duration::from_secs(10);
/// A producer that may write to no topic gets the second.
const DENIALS: [ErrorCode; 2] =
    [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::CLUSTER_AUTHORIZATION_FAILED];
const LETTERS_DENIED: &str = "the search for their records needs READ on that topic and on the \
    original topics, and READ, WRITE and at first CREATE on __milena_dead_letters";

/// What a failover has done. Repeating the failover returns it again.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
pub struct FailoverReport {
    pub link: String,
    /// False if the topics were writable already.
    pub is_changed: bool,
    /// The topics that this command has made writable.
    pub switched_topics: Vec<String>,
    /// The selected topics. Their `switch` says what may be lost.
    pub topics: Vec<MirrorTopicStatus>,
    /// The source's transactions that were open here.
    pub aborted_transactions: Vec<AbortedTransaction>,
    /// Which partitions may lack earlier records, and why the report is incomplete.
    pub warnings: Vec<String>,
    /// The time until the leaders took writes, in milliseconds.
    pub elapsed_ms: u64,
}

/// Returns the highest lag, in records, that a user accepts by confirming a failover at this lag.
/// The question must state it. It has a margin, because a busy link never has the same lag twice.
pub fn accepted_lag(lag: &MirrorLag) -> i64 {
    lag.records.saturating_mul(2)
}

/// Makes the named mirrors, or all of a link, writable at once. It needs an active controller, but
/// neither the source nor all brokers.
///
/// # Errors
/// When the link or a topic does not exist, or the command is not committed. Unless `is_forced`,
/// also while a truncation or a reversal has yet to set groups back.
pub async fn fail_over(
    admin: &Admin,
    link: &str,
    topics: &[String],
    is_forced: bool,
) -> Result<FailoverReport, OperationError> {
    let started_at = Instant::now();
    let before = read::reports(admin, link, Urgency::Prompt).await?;
    let status = before.link(link).map(|link| link.status(topics));
    let mut lags = BTreeMap::new();
    for topic in status.iter().flat_map(|it| &it.topics).filter(|it| it.switch.is_none()) {
        let lag = KnownLag { records: topic.lag.records, current_at: topic.lag.current_at };
        lags.insert(topic.name.clone(), lag);
    }
    let switched_topics: Vec<String> = lags.keys().cloned().collect();
    let earlier_warning = status.as_ref().and_then(LinkStatus::truncation_warning);
    let offsets_at = status.as_ref().and_then(|it| it.group_offsets.current_at);
    let is_changed =
        !lags.is_empty() || status.is_none_or(|it| topics.is_empty() && !it.is_switched);
    // Mirrors that were restored from a bucket can lack their link, so the controller decides.
    let command =
        MirrorCommand::Failover { link: link.to_owned(), topics: topics.to_vec(), lags, is_forced };
    if let Err(error) = send(admin, command).await {
        if matches!(error, OperationError::NotFound(_)) {
            read::require_link(admin, &before, link, topics).await?;
        }
        return Err(error);
    }
    let after = await_leaders(admin, link, topics, before.failures).await.unwrap_or_default();
    let elapsed_ms = u64::try_from(started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
    let mut report = FailoverReport {
        link: link.to_owned(),
        is_changed,
        switched_topics,
        warnings: earlier_warning.into_iter().collect(),
        elapsed_ms,
        ..FailoverReport::default()
    };
    let Some(known) = after.link(link) else {
        report.warnings.push("No broker has reported what may be lost.".to_owned());
        return Ok(report);
    };
    for (broker, reason) in &after.failures {
        report.warnings.push(format!("Broker {broker} has not reported: {reason}."));
    }
    let closed = ClosedPartitions::of(&known, topics);
    if closed != ClosedPartitions::default() {
        report.warnings.push(format!(
            "No leader has confirmed the failover of {}. Each opens once it has a leader and \
             enough replicas; repeat this command then for a complete report.",
            counted(closed.opening + closed.leaderless, "partition")
        ));
    }
    let status = known.status(topics);
    if status.hidden_topics > 0 {
        let hidden = counted(status.hidden_topics, "topic");
        report.warnings.push(format!("This report leaves out {hidden} that you may not describe."));
    }
    report.topics = status.topics;
    let (transactions, warning) = find_aborted(admin, &copied_partitions(&known, topics)).await;
    report.aborted_transactions = transactions;
    report.warnings.extend(warning);
    let noted = note_resent_letters(admin, &report.topics, offsets_at).await;
    report.warnings.extend(noted);
    Ok(report)
}

/// The notes of dead letters are copied with the group offsets, so later records can lack theirs.
/// Returns warnings.
async fn note_resent_letters(
    admin: &Admin,
    topics: &[MirrorTopicStatus],
    offsets_at: Option<i64>,
) -> Vec<String> {
    let (mut names, mut times) = (Vec::new(), Vec::from_iter(offsets_at));
    for topic in topics {
        let Some(switch) = topic.switch.filter(|it| it.is_failover) else { continue };
        names.push(topic.name.as_str());
        // The coordinator forgets its time in a restart, and advances it once the source is back.
        times.extend(switch.current_at);
    }
    let since = times.into_iter().min().map(Timestamp);
    let (client, deadline) = (admin.client(), Instant::now() + LETTERS_TIMEOUT);
    let warning = |name: &str, why: &str| {
        format!(
            "Dead letters in {name} that were sent back last may be pending again: {why}. Repeat \
             this command before you send any back."
        )
    };
    let Ok(names) = timeout_at(deadline, recovery::find_topics(client, &names)).await else {
        return vec![warning("these topics", "their marks cannot be read")];
    };
    let mut warnings = Vec::new();
    for name in names {
        match timeout_at(deadline, recovery::note_resent(client, name, since)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.code().is_some_and(|it| DENIALS.contains(&it)) => {
                warnings.push(warning(name, LETTERS_DENIED));
            }
            Ok(Err(error)) => warnings.push(warning(name, &error.to_string())),
            Err(_) => warnings.push(warning(name, "the search for their records has timed out")),
        }
    }
    warnings
}

/// All partitions of the link that have a leader. Only selected ones are searched for aborts.
fn copied_partitions(link: &LinkReports<'_>, selected: &[String]) -> Vec<CopiedPartition> {
    let mut partitions = Vec::new();
    for (name, topic) in link.topics(&[]) {
        let is_selected = selected.is_empty() || selected.contains(name);
        let promotion = topic.entry.phase.promotion();
        for leader in link.leaders(name, topic).into_iter().flatten() {
            let progress = leader.value;
            let end = progress.switch_offset.unwrap_or(i64::MAX).min(progress.committed_offset);
            partitions.push(CopiedPartition {
                topic: name.clone(),
                partition: progress.partition,
                leader: leader.broker,
                end,
                has_later_records: progress.committed_offset > end,
                is_failed_over: is_selected && promotion.is_some_and(|it| it.is_failover),
            });
        }
    }
    partitions
}
