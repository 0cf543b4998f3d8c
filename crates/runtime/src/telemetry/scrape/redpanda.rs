//! Metrics under the names and labels that Redpanda gives them at `/public_metrics`, so that its
//! public dashboards and alerts work unchanged.

use std::collections::BTreeMap;
use std::fmt;

use milena_protocol::api::ApiKey;
use milena_protocol::release;
use prometheus_client::metrics::MetricType;

use super::partitions::MAX_PARTITIONS;
use super::state::{LogDirectoryState, NodeState, PartitionState};
use super::{ExpositionFormat, LabelFilter, MetricsCollector, MetricsPage, text_of};
use crate::telemetry::metrics::{Metrics, MonotonicCounter};
use crate::telemetry::process::unix_seconds;

/// The namespace of all topics of clients.
const NAMESPACE: (&str, &str) = ("redpanda_namespace", "kafka");
/// Redpanda's alert is 1 when the free space is below one part in this many.
const LOW_SPACE_PARTS: u64 = 20;

impl Metrics {
    /// The page of the metrics that dashboards for Redpanda know.
    pub fn encode_for_redpanda(
        &self,
        state: NodeState,
        format: ExpositionFormat,
        filter: Option<LabelFilter>,
    ) -> String {
        let collector = RedpandaCollector(self.collector(state));
        text_of(Box::new(move |page| collector.write(page)), format, filter)
    }
}

/// Collects Redpanda's metrics.
struct RedpandaCollector(MetricsCollector);

impl RedpandaCollector {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        self.node(page)?;
        self.cluster(page)?;
        self.disks(page)?;
        self.requests(page)?;
        self.topics(page)?;
        self.partitions(page)?;
        self.groups(page)
    }

    fn node(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let MetricsCollector { metrics, state, process, .. } = &self.0;
        let uptime = unix_seconds() - metrics.started_at_unix_seconds();
        page.gauge("redpanda_application_uptime_seconds_total", "Uptime", uptime)?;
        let version = [("redpanda_version", release::VERSION)];
        let build = [(version, 1_i64)].into_iter();
        page.rows("redpanda_application_build", "The version of this node", build)?;
        let busy = process.cpu.as_secs_f64();
        page.gauge("redpanda_cpu_busy_seconds_total", "CPU time of all threads", busy)?;
        for (name, help, bytes) in [
            ("available_memory", "Available memory", process.available_bytes),
            ("free_memory", "Free memory", process.free_bytes),
            ("allocated_memory", "Memory used by this process", process.resident_bytes),
        ] {
            page.gauge(&format!("redpanda_memory_{name}"), help, bytes.unwrap_or(0))?;
        }
        for (name, help, count) in [
            ("read", "Read operations on files and sockets", process.reads),
            ("write", "Write operations on files and sockets", process.writes),
        ] {
            page.gauge(&format!("redpanda_io_queue_total_{name}_ops"), help, count.unwrap_or(0))?;
        }
        let moving = state.partitions.iter().filter(|one| one.standing.is_moving).count();
        let name = "redpanda_cluster_partition_moving_to_node";
        page.gauge(name, "Partitions on this node that are being reassigned", moving)?;
        let connections = [([("redpanda_server", "kafka")], metrics.connections())];
        page.rows("redpanda_rpc_active_connections", "Open connections", connections.into_iter())
    }

    fn cluster(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let Some(state) = self.0.state.of_cluster() else { return Ok(()) };
        let partitions: usize = state.topics.iter().map(|(_, partitions)| partitions).sum();
        for (name, help, count) in [
            ("brokers", "Brokers in the cluster", state.active_brokers + state.fenced_brokers),
            ("topics", "Topics in the cluster", state.topics.len()),
            ("partitions", "Partitions in the cluster", partitions),
            (
                "unavailable_partitions",
                "Partitions without a leader",
                state.offline_partitions.len(),
            ),
        ] {
            page.gauge(&format!("redpanda_cluster_{name}"), help, count)?;
        }
        Ok(())
    }

    fn disks(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let directories = &self.0.state.log_directories;
        let sum = |bytes: fn(&LogDirectoryState) -> u64| directories.iter().map(bytes).sum::<u64>();
        let is_low = |one: &LogDirectoryState| one.free_bytes < one.total_bytes / LOW_SPACE_PARTS;
        for (name, help, value) in [
            ("total_bytes", "Size of the disks", sum(|one| one.total_bytes)),
            ("free_bytes", "Free space on the disks", sum(|one| one.free_bytes)),
            (
                "free_space_alert",
                "1 if a disk is low on free space, 0 otherwise",
                u64::from(directories.iter().any(is_low)),
            ),
        ] {
            page.gauge(&format!("redpanda_storage_disk_{name}"), help, value)?;
        }
        Ok(())
    }

    fn requests(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let help =
            "Request latency, from the complete request to the complete response, including waits";
        for (name, label, values) in [
            (
                "redpanda_kafka_request_latency_seconds",
                "redpanda_request",
                [(ApiKey::Produce, "produce"), (ApiKey::Fetch, "consume")],
            ),
            (
                "redpanda_kafka_handler_latency_seconds",
                "handler",
                [(ApiKey::Produce, "produce"), (ApiKey::Fetch, "fetch")],
            ),
        ] {
            let mut family = page.family(name, help, MetricType::Histogram)?;
            for (key, value) in values {
                if let Some(counts) = self.0.metrics.api(key) {
                    family.add_durations(&[(label, value)], &counts)?;
                }
            }
        }
        Ok(())
    }

    fn topics(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let MetricsCollector { metrics, state, .. } = &self.0;
        let name = "redpanda_kafka_request_bytes";
        let mut family =
            page.family(name, "Bytes produced and fetched by clients", MetricType::Counter)?;
        for (topic, counts) in metrics.topics() {
            let requests: [(&str, &MonotonicCounter); 2] =
                [("produce", &counts.bytes_in), ("consume", &counts.bytes_out)];
            for (request, bytes) in requests {
                let labels = [NAMESPACE, ("redpanda_topic", &topic), ("redpanda_request", request)];
                family.add(&labels, bytes.now())?;
            }
        }
        let mut replicas: BTreeMap<&str, usize> = BTreeMap::new();
        for partition in &state.partitions {
            let most = replicas.entry(&partition.topic).or_default();
            *most = partition.standing.replicas.max(*most);
        }
        let topic = |name| [NAMESPACE, ("redpanda_topic", name)];
        let rows = state.topics.iter().map(|(name, count)| (topic(name.as_str()), *count));
        page.rows("redpanda_kafka_partitions", "Partitions of a topic", rows)?;
        let rows = replicas.into_iter().map(|(name, count)| (topic(name), count));
        page.rows("redpanda_kafka_replicas", "Replication factor of a topic", rows)
    }

    fn partitions(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        type PartitionGauge = fn(&PartitionState) -> Option<i64>;
        let families: [(&str, &str, PartitionGauge); 3] = [
            ("redpanda_kafka_max_offset", "High watermark", |one| {
                one.is_leader.then_some(one.high_watermark.0)
            }),
            ("redpanda_kafka_under_replicated_replicas", "Out-of-sync replicas", |one| {
                let missing = one.standing.expected_in_sync().saturating_sub(one.standing.in_sync);
                one.is_leader.then_some(missing as i64)
            }),
            // Followers report it too, because a series that begins with a change has no rate.
            ("redpanda_raft_leadership_changes", "Elections that this replica has won", |one| {
                Some(one.elections_won.into())
            }),
        ];
        for (name, help, metric) in families {
            let rows = self.0.state.partitions.iter().take(MAX_PARTITIONS).filter_map(|one| {
                let value = metric(one)?;
                let labels = [
                    (NAMESPACE.0, NAMESPACE.1.to_owned()),
                    ("redpanda_topic", one.topic.clone()),
                    ("redpanda_partition", one.partition.to_string()),
                ];
                Some((labels, value))
            });
            page.rows(name, help, rows)?;
        }
        Ok(())
    }

    fn groups(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let groups = &self.0.state.groups.groups;
        let of = |group: &str| [("redpanda_group", group.to_owned())];
        let rows = groups.iter().map(|group| (of(&group.group), group.members));
        page.rows("redpanda_kafka_consumer_group_consumers", "Members of a group", rows)?;
        let topics = groups.iter().map(|group| {
            let mut topics: Vec<&str> =
                group.partitions.iter().map(|it| it.topic.as_str()).collect();
            topics.dedup();
            (of(&group.group), topics.len())
        });
        page.rows("redpanda_kafka_consumer_group_topics", "Topics that a group consumes", topics)?;
        let offsets = groups.iter().flat_map(|group| {
            group.committed().map(|one| {
                let labels = [
                    ("redpanda_group", group.group.clone()),
                    ("redpanda_topic", one.topic.clone()),
                    ("redpanda_partition", one.partition.to_string()),
                ];
                (labels, one.current_offset.0)
            })
        });
        let help = "Committed offset of a group";
        page.rows("redpanda_kafka_consumer_group_committed_offset", help, offsets)
    }
}
