//! Text that several mirror commands print. What a source has supplied is escaped.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use milena_admin::mirror::status::{LinkStatus, MirrorLag, MirrorTopicStatus};
use milena_protocol::ids::{NodeId, Timestamp};
use milena_reports::format::duration::format_duration;
use milena_reports::format::timestamp;

use crate::output::{CliResult, counted, ensure_complete, format_count, print_stderr};
use crate::table::printable;

/// The most lines of one kind. `--json` has all.
pub const MAX_LINES: usize = 20;
const FIRST_NOTICE_DELAY: Duration = Duration::from_millis(1500);
const NOTICE_INTERVAL: Duration = Duration::from_secs(5);

/// Prints what a command waits for on standard error, every few seconds.
pub struct ProgressNotice {
    due_at: Instant,
    /// The last description, whether or not it was printed.
    pub last: String,
}

impl ProgressNotice {
    pub fn new() -> Self {
        Self { due_at: Instant::now() + FIRST_NOTICE_DELAY, last: "no response".to_owned() }
    }

    pub fn update(&mut self, text: &str) {
        self.last = printable(text.to_owned());
        if Instant::now() >= self.due_at {
            self.due_at = Instant::now() + NOTICE_INTERVAL;
            print_stderr(&self.last);
        }
    }
}

pub fn warn(text: &str) {
    print_stderr(format_args!("warning: {}", printable(text.to_owned())));
}

/// Prints the coverage report on standard error, before a switch.
pub fn warn_of_coverage(status: &LinkStatus) {
    status.omissions.iter().take(MAX_LINES).for_each(|line| warn(line));
    if let more @ 1.. = status.omissions.len().saturating_sub(MAX_LINES) {
        warn(&format!("and {more} more; `milena mirror status {} --json` shows all", status.name));
    }
}

/// Prints a title and the first of its lines, or nothing if there are none.
pub fn write_section(
    title: &str,
    lines: impl IntoIterator<Item = String>,
    out: &mut impl Write,
) -> io::Result<()> {
    let mut lines = lines.into_iter().peekable();
    if lines.peek().is_none() {
        return Ok(());
    }
    writeln!(out, "\n{title}:")?;
    for line in lines.by_ref().take(MAX_LINES) {
        writeln!(out, "  {}", printable(line))?;
    }
    match lines.count() {
        0 => Ok(()),
        more => writeln!(out, "  and {more} more; --json shows all"),
    }
}

pub fn reasons(reasons: &BTreeMap<String, String>) -> impl Iterator<Item = String> {
    reasons.iter().map(|(name, reason)| format!("{name}: {reason}"))
}

/// Lists the first few names.
pub fn some_names(names: &[String]) -> String {
    let shown = names.iter().take(5).map(String::as_str).collect::<Vec<_>>().join(", ");
    printable(match names.len().saturating_sub(5) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    })
}

/// Lists the stopped partitions, with one entry for each topic and cause.
pub fn write_stops(status: &LinkStatus, out: &mut impl Write) -> io::Result<()> {
    let mut causes: BTreeMap<(&str, &str), (String, usize)> = BTreeMap::new();
    for (topic, partition) in status.partitions() {
        let Some(stop) = &partition.stop else { continue };
        let (name, index) = (&topic.name, partition.partition);
        let line = format!("{name}-{index}: {}; {}", stop.description, stop.remedy);
        causes.entry((name, &stop.reason)).or_insert((line, 0)).1 += 1;
    }
    let lines = causes.into_values().map(|(line, count)| match count - 1 {
        0 => line,
        others => format!("{line} (and {} likewise)", counted(others, "partition")),
    });
    write_section("Stopped", lines, out)
}

/// Says what only the source has of each promoted topic, if it may have anything.
pub fn losses(topics: &[MirrorTopicStatus]) -> impl Iterator<Item = String> {
    topics.iter().filter_map(|topic| {
        let switch = topic.switch?;
        let (name, count) = (&topic.name, records(switch.records_only_at_source));
        let bound = if switch.is_lower_bound { "at least " } else { "" };
        match (switch.is_failover, switch.records_only_at_source) {
            (true, _) if switch.is_lower_bound => {
                let loss = uncertain_loss(switch.records_only_at_source, switch.current_at);
                Some(format!("{name}: {loss}"))
            }
            (_, 0) => None,
            (true, _) => Some(format!("{name}: {count}")),
            (false, _) => Some(format!("{name}: {bound}{count} written there after the promotion")),
        }
    })
}

/// Says what a failover would lose.
pub fn failover_loss(lag: &MirrorLag) -> String {
    match (lag.is_lower_bound, lag.records) {
        (true, count) => uncertain_loss(count, lag.current_at),
        (false, 0) => "only records that are in flight".to_owned(),
        (false, count) => {
            let since = lag.current_at.map(|at| format!(", written since {}", time(at)));
            format!("{}{}", records(count), since.unwrap_or_default())
        }
    }
}

fn uncertain_loss(known_count: i64, current_at: Option<i64>) -> String {
    match (known_count, current_at.map(time)) {
        (0, None) => "an unknown number of records".to_owned(),
        (0, Some(at)) => format!("any records that the source has taken since {at}"),
        (count, None) => format!("at least {}", records(count)),
        (count, Some(at)) => {
            format!("at least {}: what the source has taken since {at}", records(count))
        }
    }
}

pub fn records(count: i64) -> String {
    counted(usize::try_from(count).unwrap_or(0), "record")
}

pub fn time(at: i64) -> String {
    timestamp::write(Timestamp(at)).unwrap_or_else(|| at.to_string())
}

pub fn seconds(seconds: Option<f64>) -> String {
    let duration = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    duration.map_or_else(|| "?".to_owned(), format_duration)
}

/// The cells for the lag in records and in time.
pub fn lag_cells(lag: &MirrorLag) -> [String; 2] {
    let bound = if lag.is_lower_bound { "≥ " } else { "" };
    [format!("{bound}{}", format_count(lag.records)), seconds(lag.seconds)]
}

pub fn offset_cell(offset: Option<i64>) -> String {
    offset.map_or_else(|| "?".to_owned(), |offset| offset.to_string())
}

/// Reports the brokers that did not respond, and fails if there are any.
pub fn require_all_brokers(unresponsive: &BTreeMap<i32, String>) -> CliResult {
    let failures: Vec<(NodeId, String)> =
        unresponsive.iter().map(|(id, reason)| (NodeId(*id), reason.clone())).collect();
    ensure_complete(&failures, "the state of its partitions is unknown")
}
