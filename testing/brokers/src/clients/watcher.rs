//! Creates the topics and watches the health of the cluster.

use milena_client::admin::{Admin, LevelChange, NewTopic};
use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_client::metadata::Partition;
use milena_cluster::metadata::image::{MILENA_VERSION, NEWEST_LEVEL};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::update_features::{UpdateFeaturesRequest, UpdateFeaturesUpdate};
use tokio::time::sleep;

use super::bootstrap::{allow_fast_writes, connect, options};
use super::{copier, zookeeper};
use crate::history::RunHistory;
use crate::host::{PORT, name};
use crate::layout::{
    CLIENT_TOPICS, COORDINATOR_TOPICS, COPIES, PARTITIONS, TOPIC, TOPIC_COUNT, ZOOKEEPER_TOPIC,
};
use crate::plan::{NODES, has_registry, has_services};
use crate::planted::PlantedBug;
use crate::progress::{REST, RunPhase, RunProgress};

/// Creates the topics once all brokers have joined, and signals when the cluster has recovered.
pub async fn watch(
    seed: u64,
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    let admin = Admin::new(connect().await);
    let topics = CLIENT_TOPICS.into_iter().chain(COORDINATOR_TOPICS);
    let mut topics: Vec<_> = topics.map(|name| (name, PARTITIONS as usize)).collect();
    while check_health(&admin, &topics).await.is_err() {
        let topic =
            |name| NewTopic::new(name).partitions(PARTITIONS).replication_factor(NODES as i16);
        let brokers = admin.describe_cluster().await.map_or(0, |known| known.brokers.len());
        if brokers == NODES && set_features(&admin, bug).await.is_ok() {
            // One topic uses the write buffer, and the other the sync journal.
            let copies = topic(COPIES).config("flush.messages", "1");
            // The health check shows whether the topics exist, no matter which attempt created
            // them.
            let _ = admin.create_topics(&[topic(TOPIC), copies], false).await;
            // A broker creates the internal topics when a client looks up a coordinator.
            let _ = admin.client().coordinator(copier::GROUP).await;
            let _ = admin.client().transaction_coordinator(&copier::transactional_id(0)).await;
        }
        sleep(REST).await;
    }
    if has_services(seed) {
        topics.push((ZOOKEEPER_TOPIC, 1));
        while zookeeper::create_znode().await.is_err() {
            sleep(REST).await;
        }
    }
    if has_registry(seed) {
        // The first registration creates it, before the first fault.
        topics.push((milena_schemas::topic::TOPIC, 1));
    }
    history.note(None, "the cluster serves");
    progress.advance_to(RunPhase::Faulty);
    progress.wait_for(RunPhase::Healing).await;
    let mut last = String::new();
    loop {
        match check_health(&admin, &topics).await {
            Ok(()) if progress.writing.get() == 0 => break,
            Ok(()) => {}
            Err(why) if why != last => {
                history.note(None, format_args!("not well yet: {why}"));
                last = why;
            }
            Err(_) => {}
        }
        sleep(REST).await;
    }
    history.note(None, "the cluster is well");
    progress.advance_to(RunPhase::Recovered);
    Ok(())
}

/// Polls a node for whether all replicas are in sync. A node that restarted with data loss reports
/// this only once it is back in sync, because its metadata already reflects the restart.
pub async fn monitor_isr(seed: u64, node: usize, progress: RunProgress) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let address = format!("{}:{PORT}", name(node));
    let request = MetadataRequest { topics: None, ..Default::default() };
    let service_count = usize::from(has_services(seed)) + usize::from(has_registry(seed));
    let partition_count = TOPIC_COUNT * PARTITIONS as usize + service_count;
    while progress.phase() == RunPhase::Faulty {
        let Ok(connection) = Connection::open(&address, options().connection).await else {
            sleep(REST).await;
            continue;
        };
        while progress.phase() == RunPhase::Faulty
            && let Ok(response) = connection.ask(&request).await
        {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let in_sync = partitions.filter(|one| one.isr_nodes.len() == one.replica_nodes.len());
            if in_sync.count() == partition_count {
                progress.mark_in_sync(node);
            }
            sleep(REST).await;
        }
    }
    Ok(())
}

/// Raises the levels to those of a new cluster. The power-loss guarantee depends on the tracking of
/// eligible leader replicas.
pub(crate) async fn set_features(
    admin: &Admin,
    bug: Option<PlantedBug>,
) -> Result<(), ClientError> {
    let level = i16::from(bug != Some(PlantedBug::NobodyIsEligible));
    let update = UpdateFeaturesUpdate {
        feature: "eligible.leader.replicas.version".into(),
        max_version_level: level,
        upgrade_type: if level == 0 { 3 } else { 1 },
        ..UpdateFeaturesUpdate::default()
    };
    let request =
        UpdateFeaturesRequest { feature_updates: vec![update], ..UpdateFeaturesRequest::default() };
    admin.client().ask_controller(&request).await?;
    let newest = (MILENA_VERSION.to_owned(), NEWEST_LEVEL);
    admin.update_features(&[newest], LevelChange::Upgrade, false).await?;
    allow_fast_writes(admin).await
}

pub(crate) async fn check_health(admin: &Admin, topics: &[(&str, usize)]) -> Result<(), String> {
    let brokers = admin.describe_cluster().await.map_err(|error| error.to_string())?.brokers.len();
    if brokers < NODES {
        return Err(format!("{brokers} brokers are in"));
    }
    for &(name, partition_count) in topics {
        let topic = admin.describe_topic(name).await.map_err(|error| error.to_string())?;
        let is_lagging = |one: &&Partition| one.leader.is_none() || one.isr.len() < NODES;
        let lagging = topic.partitions.iter().find(is_lagging);
        if lagging.is_some() || topic.partitions.len() != partition_count {
            return Err(format!("{name}: {lagging:?}"));
        }
    }
    Ok(())
}
