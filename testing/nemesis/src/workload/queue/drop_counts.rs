//! Reads a broker's counts of dropped jobs from its metrics.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::runtime::Handle;

use crate::cluster::access::ClusterAccess;
use crate::history::queue::Micros;
use crate::queue_clients::QueueRecorder;
use crate::workload::threads::pause;

const INTERVAL: Duration = Duration::from_millis(500);

/// Scrapes a broker, and records the periods whose counts a restart may have hidden.
pub(super) fn follow(
    (cluster, url): (&ClusterAccess, &str),
    runtime: &Handle,
    recorder: &QueueRecorder,
    is_over: &AtomicBool,
) {
    // Each cluster counts from zero.
    let origin = cluster.http_urls().concat();
    let (url, mut last) = (format!("{url}/metrics"), None::<(String, Micros)>);
    while pause(INTERVAL, is_over) {
        let requested_at = recorder.now();
        let Ok((200, page)) = runtime.block_on(cluster.http("GET", &url, "")) else { continue };
        let started = page.lines().find(|it| it.starts_with("process_start_time_seconds "));
        let Some(process) = started.map(|line| format!("{url} {line}")) else { continue };
        for (partition, labels, count) in page.lines().filter_map(parse) {
            recorder.note_drops(&format!("{origin} {partition}"), labels, count);
        }
        if let Some((_, seen_at)) = last.take_if(|it| it.0 != process) {
            let gap = seen_at..recorder.now();
            recorder.history.lock().unobserved.push(gap);
        }
        last = Some((process, requested_at));
    }
}

/// Returns the partition, the group, the reason and the count.
fn parse(line: &str) -> Option<(&str, (&str, &str), usize)> {
    let series = line.strip_prefix("milena_share_dropped_records_total{")?;
    let label = |start: &str| series.split_once(start)?.1.split('"').next();
    let count = series.rsplit(' ').next()?.parse().ok()?;
    Some((label("partition=\"")?, (label("consumergroup=\"")?, label("reason=\"")?), count))
}
