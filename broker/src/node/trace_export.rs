//! Sends a node's spans to an OpenTelemetry collector.

use milena_runtime::jobs::{Job, Step, Wake};
use milena_runtime::request::tracer::SpanSender;

use super::export_spec::export_spec;
use crate::broker::Broker;
use crate::status::check_export;

/// Starts to send, if requests are traced.
pub(super) fn spawn_job(broker: &Broker) {
    let Some(tracer) = &broker.tracer else { return };
    let resource = broker.config.otlp.resource(&broker.cluster_id, broker.node_id.0);
    if let Some(sender) = tracer.take_sender(resource) {
        broker.diagnostics.jobs.spawn(export_spec("trace export"), Box::new(TraceExport(sender)));
    }
}

struct TraceExport(SpanSender);

impl Job for TraceExport {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move { check_export(self.0.send_batch().await) })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(self.0.wait_for_span())
    }
}
