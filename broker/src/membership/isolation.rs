//! Surveys the other nodes while this broker has no active controller, and sends clients elsewhere
//! as [`PeerSurvey`] decides.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, join3};
use milena_cluster::configs::broker_keys;
use milena_cluster::liveness::{
    DefaultDetectorRules, DetectorRules, PeerContact, PeerSurvey, ServedTopics, is_demotion_enabled,
};
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::message::Message;
use milena_protocol::release;
use milena_replication::peers::{BrokerConnectionPool, BrokerConnector, PeerPurpose, is_refused};
use milena_runtime::config::HostPort;
use tokio::time::{Instant, sleep, timeout};

use super::firewall_witness::{FirewallWitness, voter_addresses};
use crate::broker::Broker;

/// The pause before each survey. Most elections end within the first.
const SURVEY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a node has to respond. It allows for one retransmitted SYN.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the broker checks that it runs, while it waits for responses.
const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// How long clients stay away while the broker applies the metadata that it has missed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Limits the served topics whenever the broker is isolated. Runs until the controller thread
/// exits.
pub async fn watch_isolation(broker: Arc<Broker>) {
    let mut view = broker.controllers.local.watch();
    let mut witness = FirewallWitness::default();
    loop {
        let loss = async { view.wait_for(|view| !view.has_leader_contact).await.is_ok() };
        let is_running = tokio::select! {
            biased;
            is_running = loss => is_running,
            () = witness.maintain(&broker) => false,
        };
        if !is_running {
            return;
        }
        let contact = async {
            view.wait_for(|view| view.has_leader_contact).await.ok().map(|it| it.high_watermark)
        };
        let committed_end = tokio::select! {
            biased;
            end = contact => end,
            () = survey_repeatedly(&broker, &witness) => None,
        };
        let Some(end) = committed_end else { return };
        if broker.readiness.served_topics().is_some() {
            let applied = broker.metadata.until(|image| image.offset().plus(1) >= end);
            let _ = timeout(CATCH_UP_TIMEOUT, applied).await;
            limit_clients(&broker, None);
        }
    }
}

async fn survey_repeatedly(broker: &Broker, witness: &FirewallWitness) {
    let config = &broker.config;
    let mut failover_at = Instant::now();
    if !is_demotion_enabled(config.static_values()) {
        failover_at += config.get(broker_keys::BROKER_SESSION_TIMEOUT_MS);
    }
    let network = BrokerConnector::new(PeerPurpose::BrokerProbe, config, broker.metadata.clone());
    let (connections, mut survey) = (BrokerConnectionPool::new(network), PeerSurvey::default());
    loop {
        sleep(SURVEY_INTERVAL).await;
        let brokers = measure_pauses(probe_brokers(broker, &connections));
        let ((brokers, paused), voters, has_firewall) =
            join3(brokers, probe_voters(broker), has_firewall(witness)).await;
        let corrected = brokers.into_iter().map(|(id, contact)| match contact {
            PeerContact::Exited if has_firewall => (id, PeerContact::Silent),
            _ => (id, contact),
        });
        survey.record_contacts(corrected, paused);
        survey.voter_count = voters.len();
        let is_possible = |(id, has_exited): &(NodeId, bool)| {
            *id != broker.node_id && (has_firewall || !has_exited)
        };
        survey.possible_voter_count = voters.into_iter().filter(is_possible).count();
        survey.time_to_failover = failover_at.saturating_duration_since(Instant::now());
        let image = broker.metadata.image_owned();
        if let Some((offset, peer)) = survey.newer_source(&image) {
            let request = MetadataRequest { topics: None, ..Default::default() };
            let response = connections.send(peer, &request, MetadataRequest::VERSIONS.max);
            if let Ok(Some(metadata)) = timeout(RESPONSE_TIMEOUT, response).await {
                survey.newest = Some((offset, metadata));
            }
        }
        limit_clients(broker, survey.served_topics(broker.node_id, &image));
    }
}

/// Returns the result of `work`, and for how long this node did not run in the meantime.
async fn measure_pauses<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let mut work = pin!(work);
    let mut paused = Duration::ZERO;
    loop {
        let began_at = Instant::now();
        let result = timeout(TICK_INTERVAL, work.as_mut()).await;
        let lateness = began_at.elapsed().saturating_sub(TICK_INTERVAL);
        if DefaultDetectorRules::was_paused(lateness) {
            paused += lateness;
        }
        if let Ok(output) = result {
            return (output, paused);
        }
    }
}

async fn probe_brokers(
    broker: &Broker,
    connections: &BrokerConnectionPool,
) -> Vec<(NodeId, PeerContact)> {
    let (image, mut probes) = (broker.metadata.image_owned(), Vec::new());
    let listener = broker.config.inter_broker_listener_name.as_str();
    for peer in image.brokers().filter(|it| !it.fenced && it.id != broker.node_id) {
        let endpoint = peer.endpoints.iter().find(|it| it.name == listener);
        let address = endpoint.map(|it| HostPort { host: it.host.to_string(), port: it.port });
        let address = address.map(|it| it.to_string()).filter(|it| !is_barred(broker, it));
        let probe = probe_broker(connections, peer.id, address);
        probes.push(async move {
            let contact = timeout(RESPONSE_TIMEOUT, probe).await.unwrap_or_else(|_| {
                connections.forget(peer.id);
                PeerContact::Silent
            });
            (peer.id, contact)
        });
    }
    join_all(probes).await
}

async fn probe_broker(
    connections: &BrokerConnectionPool,
    peer: NodeId,
    address: Option<String>,
) -> PeerContact {
    let request = ApiVersionsRequest {
        client_software_name: "milena".into(),
        client_software_version: release::VERSION.into(),
        ..Default::default()
    };
    // One failure proves nothing: the peer may just be starting or exiting.
    loop {
        let version = ApiVersionsRequest::VERSIONS.max;
        let is_connected = connections.connection_detached(peer).await.is_some();
        if is_connected && let Some(response) = connections.send(peer, &request, version).await {
            return PeerContact::Responsive(Offset(response.finalized_features_epoch));
        }
        if has_exited(address.as_deref()).await {
            return PeerContact::Exited;
        }
        sleep(SURVEY_INTERVAL).await;
    }
}

/// Returns for each voter whether it seems to have exited.
async fn probe_voters(broker: &Broker) -> Vec<(NodeId, bool)> {
    let mut probes = Vec::new();
    for (id, address) in voter_addresses(broker) {
        let address = address.filter(|it| id != broker.node_id && !is_barred(broker, it));
        probes.push(async move { (id, has_exited(address.as_deref()).await) });
    }
    join_all(probes).await
}

/// Whether a voter seems to have exited although its connection stays open.
async fn has_firewall(witness: &FirewallWitness) -> bool {
    if !has_exited(witness.address()).await {
        return false;
    }
    // A node that stops closes its listener first.
    sleep(RESPONSE_TIMEOUT).await;
    witness.address().is_some()
}

fn is_barred(broker: &Broker, address: &str) -> bool {
    broker.config.quorum.barred.lock().covers(address)
}

async fn has_exited(address: Option<&str>) -> bool {
    let Some(address) = address else { return false };
    is_refused(address, RESPONSE_TIMEOUT).await
}

fn limit_clients(broker: &Broker, served: Option<ServedTopics>) {
    let earlier = broker.readiness.served_topics();
    let has_shrunk = served.as_ref().is_some_and(|it| it.has_shrunk_since(earlier.as_deref()));
    if served.is_none() && earlier.is_some() {
        info!("this broker serves all topics again");
    }
    broker.readiness.set_served_topics(served);
    if has_shrunk {
        warn!(
            "this broker has no active controller and may have been replaced as leader, so it \
             sends clients to other brokers; check the other nodes and the network between them"
        );
        // Waiting requests are not checked again, and fetch sessions name their topics only once.
        broker.diagnostics.requests.disconnect_clients(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_late_timers_count_as_a_pause() {
        let ((), paused) = measure_pauses(sleep(RESPONSE_TIMEOUT)).await;
        assert_eq!(paused, Duration::ZERO);
        let ((), paused) = measure_pauses(tokio::time::advance(RESPONSE_TIMEOUT)).await;
        assert_eq!(paused + TICK_INTERVAL, RESPONSE_TIMEOUT);
    }
}
