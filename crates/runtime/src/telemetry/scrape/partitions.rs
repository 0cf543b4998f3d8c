//! Metrics of the partitions on this node.

use std::fmt;

use milena_reports::health::PartitionHealth;
use prometheus_client::metrics::MetricType;

use super::page::Family;
use super::state::{OfflinePartition, PartitionState};
use super::{MetricsCollector, MetricsPage};

/// Partitions on the page. Further ones are only counted.
pub const MAX_PARTITIONS: usize = 10_000;

type PartitionGauge = fn(&PartitionState) -> i64;

impl MetricsCollector {
    pub(super) fn partitions(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        self.exporter_metrics(page)?;
        self.leader_metrics(page)?;
        let reported = self.state.partitions.iter().take(MAX_PARTITIONS);
        let families: [(&str, &str, PartitionGauge); 4] = [
            (
                "milena_partition_eligible_leaders",
                "Eligible leader replicas: out of sync, but with every acknowledged record",
                |p| p.eligible_leaders as i64,
            ),
            (
                "milena_partition_leader_epoch",
                "Leader epoch, which increases with every election",
                |p| p.leader_epoch.0.into(),
            ),
            ("milena_partition_reassigning", "Whether the partition is being reassigned", |p| {
                p.standing.is_moving.into()
            }),
            ("kafka_log_log_size", "Bytes on disk", |p| p.log_bytes as i64),
        ];
        for (name, help, metric) in families {
            let mut family = page.family(name, help, MetricType::Gauge)?;
            for state in reported.clone() {
                partition_gauge(&mut family, state, metric(state))?;
            }
        }
        let name = "kafka_log_log_retentionsizeinpercent";
        let help = "Size as a percentage of retention.bytes, unless the topic is tiered";
        let mut family = page.family(name, help, MetricType::Gauge)?;
        for state in reported {
            if let Some(percent) = state.retention_bytes.and_then(|it| percent(state.log_bytes, it))
            {
                partition_gauge(&mut family, state, percent)?;
            }
        }
        self.lags(page)?;
        let left_out = self.state.partitions.len().saturating_sub(MAX_PARTITIONS);
        page.gauge(
            "milena_partitions_left_out",
            "Partitions omitted because of the series limit",
            left_out,
        )
    }

    /// The metrics of `kafka_exporter`, whose dashboards expect each series once in a cluster. A
    /// partition is reported by its leader, or without one by the cluster's reporter.
    fn exporter_metrics(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let cluster = self.state.of_cluster();
        let topics = cluster.iter().flat_map(|it| &it.topics).take(MAX_PARTITIONS);
        let rows = topics.map(|(topic, count)| ([("topic", topic.as_str())], *count));
        page.rows("kafka_topic_partitions", "Partitions of a topic", rows)?;
        type OfflineGauge = fn(&OfflinePartition) -> Option<i64>;
        let families: [(&str, &str, PartitionGauge, OfflineGauge); 7] = [
            (
                "current_offset",
                "High watermark: the end of the records that consumers may read",
                |p| p.high_watermark.0,
                |_| None,
            ),
            ("oldest_offset", "Log start offset", |p| p.log_start_offset.0, |_| None),
            ("leader", "Leader, -1 if none", |p| p.leader.0.into(), |_| Some(-1)),
            (
                "leader_is_preferred",
                "Whether the preferred replica is the leader",
                |p| p.leader_is_preferred.into(),
                |_| Some(0),
            ),
            ("replicas", "Replicas", |p| p.standing.replicas as i64, |p| Some(p.replicas as i64)),
            ("in_sync_replica", "In-sync replicas", |p| p.standing.in_sync as i64, |_| Some(0)),
            (
                "under_replicated_partition",
                "Whether the partition is under-replicated",
                |p| p.standing.is_under_replicated().into(),
                |_| Some(1),
            ),
        ];
        for (name, help, of_led, of_offline) in families {
            let name = format!("kafka_topic_partition_{name}");
            let mut family = page.family(&name, help, MetricType::Gauge)?;
            // `has_leader` is from the same image as the offline partitions, so none is in both.
            let hosted = self.state.partitions.iter().take(MAX_PARTITIONS);
            for state in hosted.filter(|it| it.is_leader && it.standing.has_leader) {
                partition_gauge(&mut family, state, of_led(state))?;
            }
            for state in cluster.iter().flat_map(|it| &it.offline_partitions).take(MAX_PARTITIONS) {
                let Some(value) = of_offline(state) else { continue };
                let index = state.partition.to_string();
                let labels = [("topic", state.topic.as_str()), ("partition", index.as_str())];
                family.add(&labels, value)?;
            }
        }
        Ok(())
    }

    /// Metrics that only the leader of a partition sets, as in Kafka. Summed over all nodes they
    /// count each partition once.
    fn leader_metrics(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        type HealthGauge = fn(&PartitionHealth) -> i64;
        let led: [(&str, &str, HealthGauge); 5] = [
            ("replicascount", "Replicas, reported by the leader", |it| {
                it.expected_in_sync() as i64
            }),
            ("insyncreplicascount", "In-sync replicas, reported by the leader", |it| {
                it.in_sync as i64
            }),
            (
                "underreplicated",
                "Whether the partition is under-replicated, reported by the leader",
                |it| it.is_under_replicated().into(),
            ),
            (
                "underminisr",
                "Whether the ISR is below min.insync.replicas, reported by the leader",
                |it| it.is_under_min_isr().into(),
            ),
            (
                "atminisr",
                "Whether the ISR is exactly at min.insync.replicas, reported by the leader",
                |it| it.is_at_min_isr().into(),
            ),
        ];
        let reported = self.state.partitions.iter().take(MAX_PARTITIONS);
        for (name, help, metric) in led {
            let name = format!("kafka_cluster_partition_{name}");
            let mut family = page.family(&name, help, MetricType::Gauge)?;
            for state in reported.clone() {
                let value = if state.is_leader { metric(&state.standing) } else { 0 };
                partition_gauge(&mut family, state, value)?;
            }
        }
        Ok(())
    }

    fn lags(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let reported = self.state.partitions.iter().take(MAX_PARTITIONS);
        let name = "kafka_server_fetcherlagmetrics_consumerlag";
        let mut family = page.family(
            name,
            "Lag of this node's follower replica, in records",
            MetricType::Gauge,
        )?;
        for state in reported.clone() {
            if let Some(lag) = state.fetch_lag {
                partition_gauge(&mut family, state, lag)?;
            }
        }
        let name = "milena_partition_replica_lag";
        let mut family =
            page.family(name, "Lag of a follower of this leader, in records", MetricType::Gauge)?;
        for state in reported {
            for (replica, lag) in &state.replica_lags {
                let partition = state.partition.to_string();
                let replica = replica.to_string();
                let labels = [
                    ("topic", state.topic.as_str()),
                    ("partition", partition.as_str()),
                    ("replica", replica.as_str()),
                ];
                family.add(&labels, *lag)?;
            }
        }
        Ok(())
    }
}

/// A size as a percentage of a retention limit; `None` unless the limit is positive.
pub fn percent(bytes: u64, limit: i64) -> Option<i64> {
    (limit > 0).then(|| (bytes as i64).saturating_mul(100) / limit)
}

fn partition_gauge(family: &mut Family<'_>, state: &PartitionState, value: i64) -> fmt::Result {
    let index = state.partition.to_string();
    family.add(&[("topic", state.topic.as_str()), ("partition", index.as_str())], value)
}
