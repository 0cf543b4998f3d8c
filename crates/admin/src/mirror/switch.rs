//! The last step of a promotion or a failover: the leaders open their partitions.

use std::time::Duration;

use milena_client::admin::Admin;
use milena_protocol::ids::NodeId;

use super::merge::{LinkReports, MirrorReports};
use super::read::{self, Pace, Urgency};
use crate::error::OperationError;

/// How long leaders may take to end open transactions.
const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a partition for which no leader reports.
const LEADERLESS_TIMEOUT: Duration = Duration::from_millis(400);

/// Waits a few seconds at most until the leaders of the named topics, or of all, have opened them.
/// Returns the last reports. Brokers that have failed once are not queried again.
pub(super) async fn await_leaders(
    admin: &Admin,
    link: &str,
    topics: &[String],
    mut failures: Vec<(NodeId, String)>,
) -> Result<MirrorReports, OperationError> {
    let pace = Pace::start();
    loop {
        let mut brokers = read::live_brokers(admin);
        brokers.retain(|broker| failures.iter().all(|(failed, _)| failed != broker));
        let mut reports = read::reports_of(admin, &brokers, link, Urgency::Patient).await?;
        failures.append(&mut reports.failures);
        let closed = reports.link(link).map(|link| ClosedPartitions::of(&link, topics));
        let limit = match closed.unwrap_or_default() {
            ClosedPartitions { opening: 0, leaderless: 0 } => Duration::ZERO,
            ClosedPartitions { opening: 0, .. } if !failures.is_empty() => Duration::ZERO,
            ClosedPartitions { opening: 0, .. } => LEADERLESS_TIMEOUT,
            _ => OPENING_TIMEOUT,
        };
        if pace.elapsed() >= limit {
            return Ok(MirrorReports { failures, ..reports });
        }
        pace.wait().await;
    }
}

/// The partitions that are not known to take writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ClosedPartitions {
    /// Their leader has not opened them, or its abort markers are not committed.
    pub(super) opening: usize,
    pub(super) leaderless: usize,
}

impl ClosedPartitions {
    pub(super) fn of(link: &LinkReports<'_>, topics: &[String]) -> Self {
        let mut closed = Self::default();
        for (name, topic) in link.topics(topics) {
            for leader in link.leaders(name, topic) {
                let is_open = leader.map(|leader| {
                    let progress = leader.value;
                    let end = progress.switch_offset.map(|it| it.min(progress.log_end_offset));
                    !topic.entry.is_mirror() && end.is_some_and(|it| progress.stable_offset >= it)
                });
                closed.leaderless += usize::from(is_open.is_none());
                closed.opening += usize::from(is_open == Some(false));
            }
        }
        closed
    }
}
