//! Metrics of tiered storage. They appear once the broker has a tiered partition.

use std::fmt;

use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage, NO_LABELS};
use milena_runtime::telemetry::scrape::partitions::{MAX_PARTITIONS, percent};

use super::state::Tiering;
use super::status::PartitionTierStatus;

/// A metric's name, its help, and its value for one partition.
type TierMetric = (&'static str, &'static str, fn(&PartitionTierStatus) -> u64);

const COUNTERS: [TierMetric; 10] = [
    ("remotecopybytes", "Bytes uploaded to the remote tier", |it| it.copy.bytes),
    ("remotecopyrequests", "Uploads to the remote tier", |it| it.copy.requests),
    ("remotecopyerrors", "Failed uploads", |it| it.copy.errors),
    ("remotefetchbytes", "Bytes served from the remote tier", |it| it.fetch.bytes),
    ("remotefetchrequests", "Reads from the remote tier", |it| it.fetch.requests),
    ("remotefetcherrors", "Failed reads from the remote tier", |it| it.fetch.errors),
    ("remotedeleterequests", "Deletions in the remote tier", |it| it.delete.requests),
    ("remotedeleteerrors", "Failed deletions in the remote tier", |it| it.delete.errors),
    ("buildremotelogauxstaterequests", "Starts of replicas at the bucket's end", |it| {
        it.cuts.requests
    }),
    ("buildremotelogauxstateerrors", "Failed starts at the bucket's end", |it| it.cuts.errors),
];

/// Only leaders count, so that a sum over the brokers is right.
const GAUGES: [TierMetric; 6] = [
    ("remotecopylagbytes", "Committed bytes that are not uploaded", |it| it.lag_bytes),
    ("remotecopylagsegments", "Full objects that wait for their upload", |it| {
        it.lag_bytes / milena_tier::MAX_OBJECT_BYTES as u64
    }),
    ("remotedeletelagbytes", "Bytes in the bucket below the log start", |it| it.expired_bytes),
    ("remotedeletelagsegments", "Objects below the log start", |it| it.expired_objects as u64),
    ("remotelogsizebytes", "Bytes in the remote tier", |it| it.remote_bytes),
    ("remotelogmetadatacount", "Objects in the remote tier", |it| it.objects as u64),
];

/// Like [`TierMetric`], for a size as a percentage of its limit.
type RetentionMetric = (&'static str, &'static str, fn(&PartitionTierStatus) -> Option<i64>);

const RETENTION: [RetentionMetric; 2] = [
    ("retentionsizeinpercent", "Size in both tiers as a percentage of retention.bytes", |it| {
        percent(it.remote_bytes + it.lag_bytes, it.retention_bytes)
    }),
    (
        "localretentionsizeinpercent",
        "Size on disk as a percentage of local.retention.bytes",
        |it| percent(it.local_bytes, it.local_retention_bytes),
    ),
];

impl FeatureMetrics for Tiering {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let all = &self.status();
        if all.is_empty() {
            return Ok(());
        }
        let topics = || all.chunk_by(|left, right| left.topic == right.topic);
        for (metrics, is_counter) in [(&COUNTERS[..], true), (&GAUGES[..], false)] {
            for (name, help, value) in metrics {
                let sum = |partitions: &[PartitionTierStatus]| -> u64 {
                    partitions.iter().filter(|it| is_counter || it.is_leader).map(value).sum()
                };
                let name = format!("kafka_server_brokertopicmetrics_{name}");
                let kind = if is_counter { MetricType::Counter } else { MetricType::Gauge };
                let mut family = page.family(&name, help, kind)?;
                family.add(NO_LABELS, sum(all))?;
                for topic in topics() {
                    family.add(&[("topic", topic[0].topic.as_str())], sum(topic))?;
                }
            }
        }
        for (name, help, value) in RETENTION {
            let led = all.iter().filter(|it| it.is_leader).take(MAX_PARTITIONS);
            let rows = led.filter_map(|it| {
                let labels = [("topic", it.topic.to_string()), ("partition", it.index.to_string())];
                Some((labels, value(it)?))
            });
            page.rows(&format!("kafka_log_remote_remotelogmanager_{name}"), help, rows)?;
        }
        page.gauge(
            "kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize",
            "Remote reads that fetches are waiting for",
            all.iter().map(|it| it.pending_reads).sum::<usize>(),
        )?;
        let lags = topics().map(|topic| {
            let lag_ms = topic.iter().map(|it| it.lag_ms).max().unwrap_or(0);
            ([("topic", topic[0].topic.as_str())], lag_ms as f64 / 1000.0)
        });
        let help = "How long the oldest committed record has been waiting for its upload";
        page.rows("milena_tier_upload_lag_seconds", help, lags)?;
        let times = topics().filter_map(|topic| {
            let led = topic.iter().filter(|it| it.is_leader);
            let ms = led.map(|it| it.restorable_as_of.map_or(0, |at| at.0)).min()?;
            Some(([("topic", topic[0].topic.as_str())], ms as f64 / 1000.0))
        });
        let help = "The time as of which the led partitions can be restored, or 0";
        page.rows("milena_tier_restorable_timestamp_seconds", help, times)?;
        let failing = all.iter().filter(|it| it.error.is_some() || it.delete_error.is_some());
        let failing = failing.count();
        page.gauge("milena_tier_failing_partitions", "Partitions whose tiering fails", failing)?;
        let damaged = all.iter().filter(|it| it.damage.is_some() || it.unreadable.is_some());
        let damaged = damaged.count();
        let help = "Partitions with unreadable records in the remote tier";
        page.gauge("milena_tier_damaged_partitions", help, damaged)
    }
}
