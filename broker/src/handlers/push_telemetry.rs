//! PushTelemetry (72), version 0: receives a client's metrics (KIP-714).
//!
//! They are kept in memory, and passed on to a collector and a topic if there is one. Most error
//! codes make a client stop until it is restarted, so metrics that are too large once they are
//! decompressed are TELEMETRY_TOO_LARGE too, where Apache Kafka before 4.5 has INVALID_RECORD.

use milena_cluster::client_metrics::{AnnouncedPush, ClientIdentity, ClientReport};
use milena_cluster::configs::broker_keys;
use milena_protocol::api::push_telemetry::{PushTelemetryRequest, PushTelemetryResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_protocol::otlp::with_attributes;
use milena_protocol::record::compression::{Compression, CompressionError, decompress_in_budget};
use milena_runtime::request::RequestContext;
use milena_runtime::telemetry::client_metrics::PushedMetrics;

use super::get_telemetry_subscriptions::wanted_metrics;
use crate::broker::Broker;

/// The factor by which the broker's additions may enlarge the metrics.
const GROWTH: usize = 4;

/// Accepts the metrics, or returns an error that directs the client's next step.
pub fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let error_code = accept_metrics(broker, context, &request).err().unwrap_or_default();
    PushTelemetryResponse { error_code, ..Default::default() }
}

fn accept_metrics(
    broker: &Broker,
    context: &RequestContext,
    request: &PushTelemetryRequest,
) -> Result<(), ErrorCode> {
    let id = request.client_instance_id;
    if id == Uuid::ZERO || id == Uuid::METADATA_TOPIC {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let clients = &broker.metrics.observed.clients;
    let limit_bytes = broker.config.get(broker_keys::TELEMETRY_MAX_BYTES).unsigned_abs() as usize;
    let push = AnnouncedPush {
        subscription_id: request.subscription_id,
        is_last: request.terminating,
        compression: request.compression_type,
        size_bytes: request.metrics.len(),
    };
    clients.push(id, &wanted_metrics(broker, context, id), &push, limit_bytes)?;
    if request.metrics.is_empty() {
        return Ok(());
    }
    let read = read(broker, context, request, limit_bytes);
    match read {
        Ok(report) => clients.keep(id, report),
        Err(error) => {
            let (client, address) = (&context.client_id, context.peer.remote);
            debug!(?client, %address, %error, "rejected a client's metrics");
            clients.reject(id, error);
            return Err(error);
        }
    }
    Ok(())
}

/// Reads metrics, and passes them on.
fn read(
    broker: &Broker,
    context: &RequestContext,
    request: &PushTelemetryRequest,
    limit_bytes: usize,
) -> Result<ClientReport, ErrorCode> {
    let codec = Compression::from_id(request.compression_type).unwrap_or_default();
    let mut metrics = Vec::new();
    let _memory = decompress_in_budget(codec, &request.metrics, limit_bytes, &mut metrics)
        .map_err(|error| match error {
            CompressionError::TooLarge { .. } => ErrorCode::TELEMETRY_TOO_LARGE,
            CompressionError::Corrupt(_) => ErrorCode::INVALID_RECORD,
        })?;
    let software = context.peer.software();
    let identity = ClientIdentity {
        client_id: context.client_id.to_string(),
        principal: context.peer.requester.principal.to_string(),
        address: context.peer.remote.ip().to_canonical().to_string(),
        software_name: software.name.clone(),
        software_version: software.version.clone(),
    };
    let report = ClientReport::read(identity, &metrics).map_err(|_| ErrorCode::INVALID_RECORD)?;
    pass_on(broker, request.client_instance_id, &report.identity, &metrics, limit_bytes);
    Ok(report)
}

/// Forwards the metrics to the collector and the topic, with the client's identity from the
/// connection.
fn pass_on(
    broker: &Broker,
    client: Uuid,
    identity: &ClientIdentity,
    metrics: &[u8],
    limit_bytes: usize,
) {
    let clients = &broker.metrics.observed.clients;
    let outboxes = [&clients.for_collector, &clients.for_topic];
    if !outboxes.iter().any(|outbox| outbox.is_open()) {
        return;
    }
    let attributes = [
        ("client_instance_id", &*client.to_string()),
        ("client_id", &identity.client_id),
        ("client_source_address", &identity.address),
        ("client_software_name", &identity.software_name),
        ("client_software_version", &identity.software_version),
        ("principal", &identity.principal),
        ("broker_id", &broker.node_id.to_string()),
        ("cluster_id", &broker.cluster_id),
    ];
    match with_attributes(metrics, &attributes, limit_bytes.saturating_mul(GROWTH)) {
        Ok(data) => {
            let pushed = PushedMetrics { client, data: data.into() };
            outboxes.iter().for_each(|outbox| outbox.put(&pushed));
        }
        Err(_) => clients.for_collector.lose(1),
    }
}
