//! The registry's health and metrics. A node that has not started it reports nothing.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use milena_cluster::configs::protection::is_protected;
use milena_cluster::configs::{ConfigResolver, TopicTiering, topic_keys};
use milena_reports::health::RegistryProblems;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use milena_schemas::topic::TOPIC;

use super::service::SchemaRegistry;
use super::topic::excess_partitions;

/// Shorter interruptions are failovers.
const OUTAGE_AFTER: Duration = Duration::from_secs(5);

impl SchemaRegistry {
    /// The sentences name no subject, so they need no filter.
    pub(crate) fn problems(&self, resolver: &ConfigResolver<'_>) -> RegistryProblems {
        let mut problems = RegistryProblems::default();
        if !self.is_started.load(Relaxed) {
            return problems;
        }
        let (node, image) = (self.node_id, resolver.image);
        let outage = self.lasting_outage();
        problems.failures.extend(outage.map(|it| format!("node {node} cannot read {TOPIC}: {it}")));
        problems.failures.extend(excess_partitions(image));
        let has_lost_schemas = self.has_lost_schemas();
        if image.topic(TOPIC).is_none() {
            let deleted = has_lost_schemas.then(|| format!("{TOPIC} was deleted with all schemas"));
            problems.failures.extend(deleted);
            return problems;
        }
        if has_lost_schemas {
            problems.failures.push(format!(
                "{TOPIC} has lost schemas that node {node} had read; import them, and restart that \
                 node if this remains"
            ));
        }
        problems.failures.extend(self.deleted_records());
        let warnings = &mut problems.warnings;
        let policy = resolver.topic(TOPIC, topic_keys::CLEANUP_POLICY);
        if (policy.delete || !policy.compact) && !is_protected(image, TOPIC) {
            warnings.push(format!(
                "retention may delete schemas; run `milena topic alter {TOPIC} --set \
                 cleanup.policy=compact`"
            ));
        }
        if TopicTiering::has_bucket(image) && TopicTiering::of(resolver, TOPIC).is_none() {
            warnings.push(format!(
                "the schemas are not backed up; run `milena topic alter {TOPIC} --set \
                 remote.storage.enable=true --set retention.ms=-1 --set local.retention.ms=-1`"
            ));
        }
        let Some(snapshot) = self.snapshot() else { return problems };
        if let Some(offset) = snapshot.registry.damaged_offsets().min() {
            warnings.push(format!(
                "the record at offset {offset} of {TOPIC} is damaged, or has the id of another \
                 schema; delete its version, or write a tombstone for its key"
            ));
        }
        if snapshot.registry.bytes() >= self.max_bytes / 10 * 9 {
            warnings.push("the schemas use 90% or more of milena.schema.registry.max.bytes".into());
        }
        problems
    }

    fn has_lost_schemas(&self) -> bool {
        let mut status = self.status.lock();
        if let Some(now) = self.snapshot().filter(|it| it.end.topic_id != status.lost_topic)
            && status.deleted.take_if(|deleted| now.registry.has_schemas_of(deleted)).is_some()
        {
            status.lost_topic = None;
        }
        status.lost_topic.is_some()
    }

    fn deleted_records(&self) -> Option<String> {
        let start = self.status.lock().log_start;
        let key = self.snapshot()?.registry.key_to_accept(start)?;
        let key = String::from_utf8_lossy(&key);
        Some(format!(
            "the records of {TOPIC} before offset {start} were deleted, and a node serves their \
             schemas only until it restarts; save them, restart the nodes, import them, and run \
             `echo {start} | milena topic produce {TOPIC} --key '{key}'`"
        ))
    }

    fn lasting_outage(&self) -> Option<String> {
        let outage = self.status.lock().outage.clone();
        outage.filter(|(_, since)| since.elapsed() >= OUTAGE_AFTER).map(|(cause, _)| cause)
    }
}

impl FeatureMetrics for SchemaRegistry {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        if !self.is_started.load(Relaxed) {
            return Ok(());
        }
        let snapshot = self.snapshot();
        let is_available = snapshot.is_some() && self.lasting_outage().is_none();
        let [versions, bytes, damaged] = snapshot.map_or([0; 3], |snapshot| {
            let registry = &snapshot.registry;
            [registry.version_count(), registry.bytes(), registry.damaged_offsets().count()]
        });
        for (name, help, value) in [
            ("available", "Whether this node follows _schemas", usize::from(is_available)),
            ("versions", "Versions of all subjects, including soft-deleted ones", versions),
            ("bytes", "Estimated memory of the schemas", bytes),
            ("damaged_records", "Records of _schemas that cannot be used", damaged),
        ] {
            page.gauge(&format!("milena_schema_registry_{name}"), help, value as u64)?;
        }
        for (name, help, counter) in [
            ("requests", "Requests that this node received", &self.requests),
            ("failed_requests", "Requests that failed with status 500", &self.failed_requests),
            ("changes", "Changes that this node committed as the leader", &self.committed_changes),
            ("rejected_batches", "Batches that failed schema validation", &self.rejected_batches),
        ] {
            page.counter(&format!("milena_schema_registry_{name}"), help, counter.load(Relaxed))?;
        }
        Ok(())
    }
}
