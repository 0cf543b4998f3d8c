//! The node's state for a scrape of the metrics.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use milena_auth::tls::LiveIdentity;
use milena_cluster::configs::broker_keys;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_cluster::quorum::{QuorumResponse, ReplicaDescription, ResponseBody};
use milena_protocol::ids::NodeId;
use milena_reports::health::PartitionHealth;
use milena_runtime::config::Config;
use milena_runtime::telemetry::scrape::state::{
    CertificateState, GroupsState, LogDirectoryState, NodeState, OfflinePartition, PartitionState,
    QuorumReplicaState, QuorumState,
};
use milena_storage::FailureScope;
use milena_storage::disk::DiskSpace;

use super::client_state::StateMetrics;
use super::disk_latency::LatencyMetrics;
use super::network_metrics::NetworkMetrics;
use super::space_metrics::SpaceMetrics;
use super::{group_scrape, share_scrape};
use crate::broker::Broker;
use crate::request_steps::quorum_members;

/// Collects the current state. `address` is the node's client-facing address, if known.
pub fn of_node(broker: &Arc<Broker>, address: Option<String>) -> BoxFuture<'_, NodeState> {
    Box::pin(async move {
        let mut groups = group_scrape::groups(broker).await;
        share_scrape::add_queues(broker, &mut groups).await;
        let mut state = NodeState { groups, ..without_groups(broker, address) };
        if state.is_active_controller {
            state.quorum.replicas = quorum_replicas(broker).await;
        }
        state
    })
}

/// Returns the progress of each replica of the metadata quorum, if this node is its leader.
async fn quorum_replicas(broker: &Broker) -> Vec<QuorumReplicaState> {
    let response = quorum_members::describe(broker).await;
    let Ok(QuorumResponse { body: ResponseBody::DescribeQuorum(described), .. }) = response else {
        return Vec::new();
    };
    let all = || described.voters.iter().chain(&described.observers);
    let end = all().map(|replica| replica.log_end_offset.0).max().unwrap_or(-1);
    let state = |is_voter: bool| {
        move |replica: &ReplicaDescription| QuorumReplicaState {
            node: replica.key.id,
            is_voter,
            lag: if replica.log_end_offset.0 < 0 { -1 } else { end - replica.log_end_offset.0 },
        }
    };
    let voters = described.voters.iter().map(state(true));
    voters.chain(described.observers.iter().map(state(false))).collect()
}

fn without_groups(broker: &Arc<Broker>, address: Option<String>) -> NodeState {
    let image = broker.metadata.image_owned();
    let quorum = broker.controllers.local.quorum();
    let shared = broker.replicas.shared();
    let (isr_changes, throttles, now) =
        (shared.isr_changes(), shared.throttles(), shared.clock().now());
    let resolver = broker.resolver(&image);
    let partitions: Vec<PartitionState> = broker
        .replicas
        .all()
        .iter()
        .filter_map(|partition| {
            // Partitions that are being created or deleted are left out.
            let described = image.partition(partition.topic_id(), partition.index())?;
            let offsets = partition.reader().offsets();
            let lead = partition.lead_view();
            let configured = || resolver.min_in_sync(partition.topic()).of(described);
            let min_in_sync = lead.as_ref().map_or_else(configured, |lead| lead.min_in_sync);
            Some(PartitionState {
                topic: partition.topic().to_string(),
                partition: partition.index(),
                leader: partition.leader(),
                is_leader: partition.is_leading(),
                leader_epoch: described.leader_epoch,
                elections_won: partition.elections_won(),
                leader_is_preferred: described.replicas.first() == Some(&partition.leader()),
                standing: PartitionHealth::of(described, min_in_sync),
                eligible_leaders: described.elr.len(),
                log_start_offset: offsets.log_start_offset,
                high_watermark: offsets.high_watermark,
                log_bytes: partition.reader().size_bytes(),
                retention_bytes: (partition.reader().uploaded_end().is_none())
                    .then(|| broker.tiering.retention_bytes(partition)),
                fetch_lag: partition.fetch_lag(),
                has_failed: partition.failure().is_some(),
                replica_lags: lead.map(|lead| lead.lags).unwrap_or_default(),
            })
        })
        .collect();
    NodeState {
        node_id: broker.node_id,
        cluster_id: broker.cluster_id.to_string(),
        address: address.unwrap_or_default(),
        is_broker: broker.config.process_roles.broker,
        is_active_controller: quorum.leader == broker.node_id,
        is_cluster_reporter: broker.is_cluster_reporter(&image),
        active_brokers: image.brokers().filter(|node| !node.fenced).count(),
        fenced_brokers: image.brokers().filter(|node| node.fenced).count(),
        topics: image
            .topics()
            .map(|topic| (topic.name().to_string(), topic.partitions().len()))
            .collect(),
        offline_partitions: offline_partitions(&image),
        preferred_replica_imbalance: count(&image, |one| one.replicas.first() != Some(&one.leader)),
        unclean_leader_elections: broker.metadata.unclean_elections(),
        quorum: QuorumState {
            leader: quorum.leader,
            epoch: quorum.epoch,
            voted_for: quorum.voted_for,
            role: quorum.role,
            pace: broker.controllers.local.pace(),
            traffic: broker.controllers.local.quorum_traffic(),
            high_watermark: quorum.high_watermark,
            log_end_offset: quorum.log_end_offset,
            voters: quorum.members.len(),
            replicas: Vec::new(),
        },
        log_directories: log_directories(broker),
        replica_losses: broker.replicas.losses(),
        features: vec![
            broker.zookeeper.clone(),
            broker.registry.clone(),
            broker.tiering.clone(),
            broker.coordinators.setbacks.clone(),
            broker.coordinators.overtakes.clone(),
            broker.mirrors.metrics(),
            broker.share.metrics(),
            Arc::new(StateMetrics(broker.state_budgets.clone())),
            Arc::new(SpaceMetrics::of(broker)),
            Arc::new(LatencyMetrics::of(broker)),
            Arc::new(NetworkMetrics::of(broker)),
            broker.usage_metrics(),
            broker.config.otlp.logs.clone(),
            broker.diagnostics.jobs.clone(),
        ],
        directory_moves: broker.replicas.moves().state(),
        certificates: certificates(&broker.listeners.config()),
        partitions,
        isr_shrinks: isr_changes.shrinks.load(Ordering::Relaxed),
        isr_expands: isr_changes.expands.load(Ordering::Relaxed),
        failed_isr_updates: isr_changes.failures.load(Ordering::Relaxed),
        leader_throttled_byte_rate: throttles.leader.rate(now),
        follower_throttled_byte_rate: throttles.follower.rate(now),
        groups: GroupsState::default(),
        dead_letters: broker.share.partitions.context().letters.counts(),
        throttle_totals: broker.limits.quotas().totals(),
        throttled_clients: broker.limits.quotas().throttled(),
        client_series: broker.resolver(&image).broker(broker_keys::MILENA_CLIENT_METRICS_SERIES),
        fetch_sessions: broker.replicas.fetch_sessions().count(),
        request_bytes_held: broker.limits.requests().held_bytes(),
        request_bytes_limit: broker.limits.requests().limit_bytes(),
        request_memory_waits: broker.limits.requests().waits(),
        pinned_bytes_held: broker.limits.pinned_pages().held_bytes(),
        pinned_bytes_limit: broker.limits.pinned_pages().limit_bytes(),
        memory_limit_bytes: milena_runtime::limits::memory_plan::node_bytes(),
    }
}

/// Returns the certificates in this node's files, without duplicates.
pub fn certificates(config: &Config) -> Vec<CertificateState> {
    let state = |identity: &Arc<LiveIdentity>| {
        let (path, validity) = (identity.file()?, identity.validity()?);
        Some(CertificateState { path, valid_until: validity.ends_at })
    };
    let certificates: BTreeSet<_> = config.identities().filter_map(state).collect();
    certificates.into_iter().collect()
}

fn offline_partitions(image: &MetadataImage) -> Vec<OfflinePartition> {
    let mut offline = Vec::new();
    for topic in image.topics() {
        for (partition, it) in topic.partitions().filter(|(_, it)| it.leader == NodeId::NONE) {
            let topic = topic.name().to_string();
            offline.push(OfflinePartition { topic, partition, replicas: it.replicas.len() });
        }
    }
    offline
}

fn count(image: &MetadataImage, holds: impl Fn(&PartitionImage) -> bool) -> usize {
    let partitions = image.topics().flat_map(|topic| topic.partitions());
    partitions.filter(|(_, partition)| holds(partition)).count()
}

/// Returns the data directories, including those that could not be opened.
fn log_directories(broker: &Broker) -> Vec<LogDirectoryState> {
    let failures = broker.replicas.storage_failures();
    let state = |path: &Path, space: Option<DiskSpace>| {
        let of = |scope| failures.iter().filter(move |failure| failure.scope == scope);
        LogDirectoryState {
            path: path.to_owned(),
            is_offline: of(FailureScope::Directory).any(|failure| failure.path == path),
            offline_logs: of(FailureScope::Log).filter(|it| it.path.starts_with(path)).count(),
            total_bytes: space.map_or(0, |space| space.total_bytes),
            free_bytes: space.map_or(0, |space| space.usable_bytes),
            ..LogDirectoryState::default()
        }
    };
    let open = broker.replicas.directories().iter();
    let unusable = broker.replicas.unusable_directories().iter();
    let open = open.map(|it| LogDirectoryState {
        buffered_bytes: it.buffered_bytes() as u64,
        journaled_bytes: it.journaled_bytes(),
        unsynced_age: it.unsynced_age(),
        ..state(it.path(), it.usage().space)
    });
    open.chain(unusable.map(|failure| state(&failure.path, None))).collect()
}

#[cfg(test)]
mod tests {
    use milena_cluster::metadata::delta::MetadataDelta;
    use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
    use milena_protocol::metadata_record::{PartitionRecord, TopicRecord};

    use super::*;

    /// Partitions that cannot be written to must show up on dashboards.
    #[test]
    fn partitions_in_trouble_are_counted() {
        let topic_id = Uuid::from_u128(7);
        let mut delta = MetadataDelta::new(&MetadataImage::default());
        let topic = TopicRecord { name: "t".into(), topic_id };
        delta.replay(Offset(0), LeaderEpoch(1), &topic.into()).unwrap();
        for (index, leader) in (0..).zip([1, 2, -1, 1]) {
            let partition = PartitionRecord {
                partition_id: PartitionIndex(index),
                topic_id,
                replicas: vec![NodeId(1), NodeId(2)],
                directories: vec![Uuid::ZERO; 2],
                isr: vec![NodeId(1), NodeId(2)],
                leader: NodeId(leader),
                ..Default::default()
            };
            delta.replay(Offset(1), LeaderEpoch(1), &partition.into()).unwrap();
        }
        let image = delta.image();
        assert_eq!(offline_partitions(image).len(), 1);
        assert_eq!(count(image, |one| one.replicas.first() != Some(&one.leader)), 2);
    }
}
