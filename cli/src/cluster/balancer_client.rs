//! Sends commands to the balancer and follows its work, through controller failovers and the
//! removal of brokers.

use std::time::Duration;

use milena_admin::OperationError;
use milena_admin::balance::{self, BalanceCommand};
use milena_client::admin::Admin;
use milena_reports::balance::BalanceReport;
use milena_reports::format::duration::format_seconds;
use tokio::time::{Instant, sleep};

use crate::outage::await_controller;
use crate::output::{CliError, CliResult, format_bytes, print_stderr};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a state must last to be more than one broker's outdated metadata, or a failover.
const CONFIRMATION: Duration = Duration::from_secs(8);
/// The shortest time between two progress lines.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Has the active controller execute a command.
pub async fn execute(admin: &Admin, command: &BalanceCommand) -> CliResult {
    await_controller(admin, balance::execute(admin, command)).await
}

/// Says what it means that the controller has pinned a topic whose replicas were just assigned.
pub async fn report_pin(admin: &Admin, topic: &str) {
    if admin.describe_cluster().await.is_ok_and(|cluster| balance::is_available(&cluster)) {
        print_stderr(format_args!(
            "{topic} is pinned: the balancer neither moves it nor rebuilds its replicas after a \
             broker has died, until you run `milena cluster balance unpin {topic}`"
        ));
    }
}

/// Describes the bytes and the time that remain, after a comma; nothing if there are none.
pub fn remaining(report: &BalanceReport) -> String {
    match report.remaining_bytes {
        0 => String::new(),
        bytes => {
            let time = format_seconds(report.remaining_seconds);
            format!(", {} to copy in about {time}", format_bytes(bytes as i64))
        }
    }
}

/// Requests the balancer's report again and again.
pub struct ReportPoller<'a> {
    admin: &'a Admin,
    pause: Duration,
    holds_since: Option<Instant>,
    last_line: Option<(String, Instant)>,
}

impl<'a> ReportPoller<'a> {
    pub fn new(admin: &'a Admin) -> Self {
        Self { admin, pause: POLL_INTERVAL, holds_since: None, last_line: None }
    }

    pub async fn next(&mut self) -> CliResult<BalanceReport> {
        let deadline = Instant::now() + self.pause + CONFIRMATION;
        loop {
            sleep(self.pause).await;
            let began_at = Instant::now();
            match balance::report(self.admin).await {
                Ok(report) => {
                    // Each report is a whole plan, which is costly in a large cluster.
                    self.pause = POLL_INTERVAL.max(3 * began_at.elapsed()).min(LINE_INTERVAL);
                    return Ok(report);
                }
                Err(OperationError::Client(_)) if Instant::now() < deadline => {}
                Err(error) => {
                    let left = "the cluster continues; see `milena cluster balance --dry-run`";
                    return Err(CliError::from(error).with_left_behind(left.to_owned()));
                }
            }
        }
    }

    /// Whether a condition has held in all reports for several seconds.
    pub fn has_lasted(&mut self, holds: bool) -> bool {
        self.holds_since = holds.then(|| self.holds_since.unwrap_or_else(Instant::now));
        self.holds_since.is_some_and(|since| since.elapsed() >= CONFIRMATION)
    }

    /// Whether a progress line is worth printing.
    pub fn is_news(&mut self, line: &str) -> bool {
        let is_old = |(last, at): &(String, Instant)| last == line || at.elapsed() < LINE_INTERVAL;
        let is_news = !self.last_line.as_ref().is_some_and(is_old);
        if is_news {
            self.last_line = Some((line.to_owned(), Instant::now()));
        }
        is_news
    }
}
