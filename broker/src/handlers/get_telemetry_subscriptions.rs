//! GetTelemetrySubscriptions (71), version 0: which metrics a client should push, and how often
//! (KIP-714).
//!
//! Apache Kafka offers this API only with a plug-in that receives the metrics. Milena receives them
//! itself. Like Kafka, it requests none until an operator subscribes.

use milena_cluster::client_metrics::{ClientAttributes, RequestedMetrics};
use milena_cluster::configs::broker_keys;
use milena_protocol::api::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use milena_protocol::ids::Uuid;
use milena_protocol::record::compression::Compression;
use milena_runtime::request::RequestContext;
use milena_runtime::system::entropy::new_uuid;

use crate::broker::Broker;

/// The codecs for metrics, the preferred one first. Java clients take the first, and before 4.1
/// throw from `poll` if they cannot load its library. Only gzip needs none.
const CODECS: [Compression; 4] =
    [Compression::Gzip, Compression::Zstd, Compression::Lz4, Compression::Snappy];

/// Returns a client's subscription, and assigns it an instance id if it has none.
pub fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let requested = request.client_instance_id;
    let client_instance_id = if requested == Uuid::ZERO { new_uuid() } else { requested };
    let wanted = wanted_metrics(broker, context, client_instance_id);
    let clients = &broker.metrics.observed.clients;
    if let Err(error_code) = clients.subscribe(client_instance_id, &wanted) {
        return GetTelemetrySubscriptionsResponse { error_code, ..Default::default() };
    }
    GetTelemetrySubscriptionsResponse {
        client_instance_id,
        subscription_id: wanted.id(client_instance_id),
        accepted_compression_types: CODECS.map(Compression::id).to_vec(),
        push_interval_ms: i32::try_from(wanted.interval.as_millis()).unwrap_or(i32::MAX),
        telemetry_max_bytes: broker.config.get(broker_keys::TELEMETRY_MAX_BYTES),
        delta_temporality: true,
        requested_metrics: wanted.prefixes().map(Into::into).collect(),
        ..Default::default()
    }
}

pub(super) fn wanted_metrics(
    broker: &Broker,
    context: &RequestContext,
    client: Uuid,
) -> RequestedMetrics {
    let remote = context.peer.remote;
    let software = context.peer.software();
    if software.library().is_spared_from_metrics() {
        return RequestedMetrics::default();
    }
    let attributes = ClientAttributes {
        client_id: &context.client_id,
        instance_id: &client.to_string(),
        software_name: &software.name,
        software_version: &software.version,
        address: &remote.ip().to_canonical().to_string(),
        port: &remote.port().to_string(),
    };
    broker.metrics.observed.clients.wanted_of(&attributes)
}
