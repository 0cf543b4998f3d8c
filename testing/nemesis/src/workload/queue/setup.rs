//! Prepares a cluster for a queue: the nodes' settings, the topics, the groups and the user.

use std::collections::BTreeMap;

use milena_client::admin::Admin;

use super::options::QueueOptions;
use crate::cluster::access::ClusterAccess;
use crate::cluster::needs::ClusterNeeds;
use crate::error::RunResult;
use crate::history::queue::DELIVERY_LIMIT;
use crate::queue_clients::create_groups;
use crate::retry::retry;
use crate::workload::contract::WorkloadContext;
use crate::workload::topics;

/// Locks and sessions expire within a fault, and snapshots are frequent.
const SETTINGS: [&str; 6] = [
    "group.share.min.record.lock.duration.ms=2000",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
    "group.share.min.session.timeout.ms=6000",
    "group.share.session.timeout.ms=6000",
    "share.coordinator.snapshot.update.records.per.snapshot=50",
];

pub(super) fn declare(options: &QueueOptions, needs: &mut ClusterNeeds) {
    needs.settings.extend(SETTINGS.map(String::from));
    needs.settings.push(format!("group.share.max.delivery.count.limit={DELIVERY_LIMIT}"));
    if options.is_tiered {
        needs.store = true;
    }
    if options.plan.is_trimmed {
        needs.settings.push("log.retention.check.interval.ms=1000".to_owned());
    }
    if options.roaming.is_some() {
        needs.mirror_nodes = needs.mirror_nodes.max(1);
    }
}

pub(super) fn create_queue(options: &QueueOptions, context: &WorkloadContext) -> RunResult {
    let plan = &options.plan;
    let retention_ms = context.retention.map_or(-1, |it| it.as_millis() as i64);
    for (name, mut own) in plan.topics() {
        own.push(("retention.ms", retention_ms.to_string()));
        let is_tiered = name == plan.topic() && (options.is_tiered || context.is_tiered);
        if is_tiered || options.is_restored {
            let local_ms = (retention_ms / 30).max(1000);
            own.push(("remote.storage.enable", "true".into()));
            own.push(("local.retention.ms", local_ms.to_string()));
            own.push(("segment.ms", (3 * local_ms).to_string()));
        }
        let mut configs = BTreeMap::from_iter(context.topic_configs.clone());
        configs.extend(own.into_iter().map(|(key, value)| (key.to_owned(), value)));
        let context = WorkloadContext { topic_configs: Vec::from_iter(configs), ..context.clone() };
        topics::create(&context, &topics::describe(&context, &name, plan.partitions as u32))?;
    }
    let accepts = |key: &str| !(options.is_control && key.starts_with("milena."));
    retry("create the share groups", || {
        context.runtime.block_on(async {
            let admin = Admin::new(context.cluster.connect().await?);
            Ok(create_groups(&admin, plan, accepts).await?)
        })
    })
}

/// Creates a user that can write only jobs, so the broker writes copies and dead letters itself.
pub(super) fn create_user(
    options: &QueueOptions,
    cluster: &ClusterAccess,
) -> RunResult<ClusterAccess> {
    let (name, topic) = (&options.plan.name, options.plan.topic());
    let producer = format!("--producer --topic {topic} --txn {topic}");
    let consumer = format!("read --topic {name}- --topic dlq.{name}- --group {name}- --prefixed");
    retry("create the user of a queue", || cluster.user(name, &[&producer, &consumer]))
}
