//! Health observations and metrics of slow and hung disks.

use std::fmt;

use milena_cluster::liveness::{DegradedDirectory, DiskCondition, DiskHold};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::NodeId;
use milena_reports::format::counts::counted;
use milena_reports::health::DegradedDisk;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};

use crate::broker::Broker;
use crate::controller::disk_status::write_wait;

/// Describes the directories of the held broker, which may be fenced, and this broker's own.
pub(super) fn degraded_disks(broker: &Broker) -> Vec<DegradedDisk> {
    let (disks, image) = (broker.controllers.local.disks(), broker.metadata.image_owned());
    let hold = disks.hold.borrow().clone();
    let mut found = Vec::new();
    // Outdated metadata would contradict the other brokers' reports.
    if let Some(hold) = hold.as_ref().filter(|hold| image.offset() >= hold.demotion_offset) {
        let action = describe_action(hold, &image);
        found.extend(hold.directories.iter().map(|it| describe(hold.broker, it, &action)));
    }
    if hold.is_none_or(|hold| hold.broker != broker.node_id) {
        let action = "the controller has not demoted the node";
        found.extend(disks.own.borrow().iter().map(|it| describe(broker.node_id, it, action)));
    }
    found
}

fn describe_action(hold: &DiskHold, image: &MetadataImage) -> String {
    let (mut removed, mut kept) = (0, 0);
    for (_, partition) in image.topics().flat_map(|topic| topic.partitions()) {
        if hold.replica_of(image, partition).is_some() {
            *if partition.isr.contains(&hold.broker) { &mut kept } else { &mut removed } += 1;
        }
    }
    let fenced = if image.is_live(hold.broker) { "" } else { "fenced and " };
    let kept = if kept == 0 { String::new() } else { format!(", but still needed in {kept}") };
    format!("the node is {fenced}kept out of {}{kept}", counted(removed, "ISR"))
}

fn describe(node: NodeId, directory: &DegradedDirectory, action: &str) -> DegradedDisk {
    let latency = format!("{:.1} s", directory.latency.as_secs_f64());
    let state = match directory.condition {
        DiskCondition::Recovering => format!("fast again after a sync of {latency}"),
        DiskCondition::Slow => format!("a sync takes {latency}"),
        DiskCondition::Hung => format!("a sync has hung for {latency}"),
        DiskCondition::BlocksMetadata => {
            format!("a sync has hung for {latency}, and metadata cannot be applied")
        }
    };
    DegradedDisk {
        node_id: node.0,
        path: directory.path.to_string(),
        state: format!("{state}; {action}"),
    }
}

/// The name and the help text of each metric.
const METRICS: [(&str, &str); 3] = [
    ("milena_log_directory_degraded", "1 if the directory is degraded or recovering, 0 otherwise"),
    ("milena_log_directory_write_wait_seconds", "Age of the oldest blocked append or awaited sync"),
    ("milena_log_directory_last_sync_seconds", "Duration of the last sync that a write waited for"),
];

/// Each directory's path, and its values of [`METRICS`].
#[derive(Debug)]
pub(super) struct LatencyMetrics(Vec<(String, [f64; 3])>);

impl LatencyMetrics {
    pub(super) fn of(broker: &Broker) -> Self {
        let degraded = broker.controllers.local.disks().own.borrow().clone();
        let directories = broker.replicas.all_directories().map(|directory| {
            let values = [
                f64::from(degraded.iter().any(|it| it.id == directory.id())),
                write_wait(&broker.replicas, directory).as_secs_f64(),
                directory.awaited_syncs().last().as_secs_f64(),
            ];
            (directory.path().display().to_string(), values)
        });
        Self(directories.collect())
    }
}

impl FeatureMetrics for LatencyMetrics {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        for (index, (name, help)) in METRICS.into_iter().enumerate() {
            let rows = self.0.iter().map(|(path, values)| ([("path", &**path)], values[index]));
            page.rows(name, help, rows)?;
        }
        Ok(())
    }
}
