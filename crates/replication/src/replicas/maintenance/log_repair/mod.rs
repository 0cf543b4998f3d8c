//! Repairs the logs in which a reader or the scrubber has found damage, on leaders and followers
//! alike, and reports the damage until it is gone. The task sleeps while there is none.

pub(super) mod adopted_offsets;
mod sources;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_reports::health::{DamageReport, UndecidedTransaction};
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::blocking;
use milena_storage::{DamagedRange, LogRepair, StorageError, inspect_damage};
use sources::{RepairOutcome, RepairSources};
use tokio::time::{Instant, sleep, timeout_at};

use super::context::MaintenanceContext;
use crate::replicas::partition::Partition;

/// The initial backoff after a failed attempt. It doubles with each further failure.
const FIRST_RETRY: Duration = Duration::from_millis(100);
const LONGEST_RETRY: Duration = Duration::from_secs(5);
/// The pause after a long failed attempt, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 4;
/// Failed attempts before a range is reported as having no copy. Another replica may need a few to
/// repair its own damage first.
const ATTEMPTS_BEFORE_LOSS: u32 = 4;
/// The maximum number of ranges per log that are reported and repaired at a time.
const MAX_RANGES: usize = 64;
/// The shortest time between two rounds, however often damage is suspected.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// A log that may be damaged.
struct PendingLog {
    due_at: Instant,
    /// Attempts without progress.
    failures: u32,
    backoff: Backoff,
    /// Offsets that an operator has chosen to skip.
    skip: Option<Range<Offset>>,
}

pub(super) fn spawn_job(context: &Arc<MaintenanceContext>, jobs: &JobBoard) {
    for directory in context.replicas.directories() {
        let metrics = context.metrics.clone();
        directory.on_suspected_log(move || metrics.observed.damage.changed.notify_one());
    }
    let job = Repairs { context: context.clone(), pending: BTreeMap::new(), has_run: false };
    // Each log has its own backoff.
    jobs.spawn(JobSpec::essential("log repair").with_long_steps().without_retries(), Box::new(job));
}

struct Repairs {
    context: Arc<MaintenanceContext>,
    pending: BTreeMap<TopicIdPartition, PendingLog>,
    has_run: bool,
}

impl Job for Repairs {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            if std::mem::replace(&mut self.has_run, true) {
                sleep(ROUND_PAUSE).await;
            }
            self.repair_due_logs().await;
            JobError::check(self.unreported_failures())
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            let changed = &self.context.metrics.observed.damage.changed;
            let due_at = self.pending.values().map(|log| log.due_at).min();
            match due_at {
                Some(due_at) => _ = timeout_at(due_at, changed.notified()).await,
                None => changed.notified().await,
            }
        })
    }
}

impl Repairs {
    async fn repair_due_logs(&mut self) {
        let (context, pending) = (&*self.context, &mut self.pending);
        let board = &context.metrics.observed.damage;
        let due_at = Instant::now();
        let new = || PendingLog {
            due_at,
            failures: 0,
            backoff: Backoff::new(FIRST_RETRY, LONGEST_RETRY),
            skip: None,
        };
        for key in context.replicas.directories().iter().flat_map(|it| it.take_suspected_logs()) {
            pending.entry(key).or_insert_with(new).due_at = due_at;
        }
        for (key, offsets) in board.take_skips() {
            let log = pending.entry(key).or_insert_with(new);
            (log.due_at, log.skip) = (due_at, Some(offsets));
        }
        let due: Vec<_> = pending.extract_if(.., |_, log| log.due_at <= due_at).collect();
        for (key, mut log) in due {
            if attempt(context, key, &mut log).await {
                pending.insert(key, log);
            }
        }
    }

    /// Damage has its own finding only once an inspection has located it.
    fn unreported_failures(&self) -> Vec<Failure> {
        let (board, mut failures) = (&self.context.metrics.observed.damage, Vec::new());
        for (key, log) in &self.pending {
            if log.failures > 0
                && board.reports_of(*key).is_empty()
                && let Some(partition) = self.context.replicas.find(*key)
            {
                let cause = "the log may be damaged, and cannot be inspected";
                failures.push(Failure::of_partition(partition.topic(), key.partition, &cause));
            }
        }
        failures
    }
}

/// Inspects a log and repairs one range. Returns whether the log needs another attempt.
async fn attempt(
    context: &MaintenanceContext,
    key: TopicIdPartition,
    log: &mut PendingLog,
) -> bool {
    let (board, began) = (&context.metrics.observed.damage, Instant::now());
    let has_progressed = match context.replicas.hosting(&key.topic_id, key.partition) {
        // It would hold up the repairs in other directories.
        Ok(partition) if partition.is_disk_stuck() => {
            log.due_at = began + FIRST_RETRY;
            return true;
        }
        Ok(partition) => match repair_partition(context, &partition, log).await {
            Some(has_progressed) => has_progressed,
            None => return false,
        },
        Err(_) => {
            // A log reports damage while it is opened, before its partition is hosted.
            let image = context.replicas.image();
            let replicas =
                image.partition(key.topic_id, key.partition).map(|partition| &partition.replicas);
            if !replicas.is_some_and(|replicas| replicas.contains(&context.node_id)) {
                // The scrubber owns the reports of the metadata log.
                if key.topic_id != Uuid::METADATA_TOPIC {
                    board.publish(key, Vec::new());
                }
                return false;
            }
            false
        }
    };
    log.due_at = Instant::now();
    if has_progressed {
        log.failures = 0;
        log.backoff.reset();
    } else {
        let pause = log.backoff.next_delay();
        let is_persistent = log.failures >= ATTEMPTS_BEFORE_LOSS;
        log.due_at += pause.max(began.elapsed() * if is_persistent { PAUSE_FACTOR } else { 0 });
        log.failures += 1;
    }
    true
}

/// Returns whether the log has changed; `None` if nothing is left to repair.
async fn repair_partition(
    context: &MaintenanceContext,
    partition: &Partition,
    log: &mut PendingLog,
) -> Option<bool> {
    let (board, key) = (&context.metrics.observed.damage, partition.key());
    let (reader, now) = (partition.reader().clone(), context.clock.now());
    let mut damage = match blocking::spawn(move || inspect_damage(&reader, now)).await.ok()? {
        Ok(damage) => damage,
        Err(error) if error.is_transient() => return Some(false),
        // The log may have moved to another directory, which the next attempt finds.
        Err(StorageError::Deleted) if !partition.is_retired() => return Some(false),
        // An offline replica is reported as such.
        Err(_) => Vec::new(),
    };
    damage.truncate(MAX_RANGES);
    let known = board.reports_of(key);
    let mut reports: Vec<_> = damage.iter().map(|it| report(partition, it, &known)).collect();
    board.publish(key, reports.clone());
    let is_lost = |it: &DamageReport| it.has_no_copy && it.unavailable_replicas.is_empty();
    partition.lost_records().note_inspection(!reports.is_empty() && reports.iter().all(is_lost));
    if damage.is_empty() {
        return None;
    }
    let mut sources = RepairSources::new(context, partition);
    let mut has_progressed = false;
    for (range, report) in damage.iter().zip(&mut reports) {
        let mut skip = log
            .skip
            .clone()
            .filter(|it| it.start < range.offsets.end && range.offsets.start < it.end);
        if skip.is_some() {
            // The operator has given up only the transactions that were reported.
            let known = report.undecided_transactions.clone();
            let is_confirmed = report_transactions(partition, range, report).await
                && report.undecided_transactions.iter().all(|it| known.contains(it));
            if !is_confirmed {
                (skip, log.skip) = (None, None);
            }
        }
        match sources.repair(range, skip).await {
            RepairOutcome::Repaired { offsets, source } => {
                board.repairs.fetch_add(1, Ordering::Relaxed);
                let (start_offset, end_offset) = (offsets.start.0, offsets.end.0);
                warn!(
                    %partition, start_offset, end_offset, source, "repaired the log"
                );
            }
            RepairOutcome::Skipped(offsets) => {
                let (start_offset, end_offset) = (offsets.start.0, offsets.end.0);
                board
                    .skipped_offsets
                    .fetch_add(end_offset.abs_diff(start_offset), Ordering::Relaxed);
                error!(
                    %partition, start_offset, end_offset, "skipped damaged records"
                );
            }
            RepairOutcome::Disturbed => {}
            RepairOutcome::Failed(error) => {
                if report.obstacle != error {
                    error!(%partition, error, "cannot repair the log");
                }
                (report.obstacle, report.has_no_copy) = (error, false);
                continue;
            }
            RepairOutcome::NoCopy { reasons, unavailable } => {
                let was_reported = report.has_no_copy && report.unavailable_replicas == unavailable;
                report.has_no_copy |= log.failures + 1 >= ATTEMPTS_BEFORE_LOSS;
                (report.obstacle, report.unavailable_replicas) = (reasons, unavailable);
                if report.has_no_copy && (!was_reported || report.lacks_marker_offsets) {
                    report_transactions(partition, range, report).await;
                }
                if report.has_no_copy && !was_reported {
                    log_loss(range, report);
                }
                continue;
            }
        }
        // The positions of the other ranges may have changed.
        has_progressed = true;
        break;
    }
    if !has_progressed {
        log.skip = None;
    }
    board.publish(key, reports);
    Some(has_progressed)
}

/// Adds to a report what skipping its range would do to transactions. Returns whether it could.
async fn report_transactions(
    partition: &Partition,
    range: &DamagedRange,
    report: &mut DamageReport,
) -> bool {
    let (reader, range) = (partition.reader().clone(), range.clone());
    let plan =
        blocking::spawn(move || LogRepair::begin(&reader, &range)?.plan_skip(&range.offsets));
    let Ok(Ok(plan)) = plan.await else { return false };
    let undecided = plan.undecided.iter().map(|(producer, offsets)| UndecidedTransaction {
        first_offset: offsets.start.0,
        last_offset: offsets.end.0 - 1,
        producer_id: producer.0,
    });
    report.undecided_transactions = undecided.collect();
    report.lacks_marker_offsets = plan.lacks_offsets;
    true
}

/// Returns the existing report for a range, or creates and logs a new one.
fn report(partition: &Partition, range: &DamagedRange, known: &[DamageReport]) -> DamageReport {
    let offsets @ (start_offset, end_offset) = (range.offsets.start.0, range.offsets.end.0);
    let unconfirmed =
        Some((range.unconfirmed.start.0, range.unconfirmed.end.0)).filter(|it| it.0 < it.1);
    if let Some(known) = known.iter().find(|it| (it.start_offset, it.end_offset) == offsets) {
        return DamageReport { cause: range.cause(), unconfirmed, ..known.clone() };
    }
    let (path, position, cause) = (range.path.display(), range.bytes.start, range.cause());
    error!(
        %partition,
        start_offset,
        end_offset,
        %path,
        position,
        cause,
        "the log is damaged; these offsets are not served until they are repaired"
    );
    let (topic, partition) = (partition.topic().to_string(), partition.index().0);
    DamageReport {
        topic,
        partition,
        start_offset,
        end_offset,
        unconfirmed,
        cause,
        ..DamageReport::default()
    }
}

fn log_loss(range: &DamagedRange, report: &DamageReport) {
    let advice = match report.unavailable_replicas.is_empty() {
        true => "Restore the file from a backup",
        false => "Start the replicas that are down",
    };
    error!(
        path = %range.path.display(),
        "no intact copy of {report}: {}. {advice}, or skip the records with `{}`",
        report.obstacle,
        report.skip_command()
    );
}
