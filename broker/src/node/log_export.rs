//! Sends a node's logs to an OpenTelemetry collector for as long as it serves.

use std::sync::Arc;

use futures_util::future::join_all;
use milena_runtime::jobs::{Job, Step, Wake};
use milena_runtime::telemetry::levels::LogLevel;
use milena_runtime::telemetry::otlp::logs::export::{LogExports, LogSender, Priority};
use milena_runtime::telemetry::otlp::logs::record::LogRecord;
use tokio::task::JoinHandle;

use super::export_spec::export_spec;
use crate::broker::Broker;
use crate::status::check_export;

/// The tasks that send the logs of `milena.otlp.logs`.
pub(super) struct LogSenders {
    exports: Arc<LogExports>,
    senders: Vec<JoinHandle<()>>,
}

impl LogSenders {
    pub(super) fn start(broker: &Broker) -> Self {
        let settings = &broker.config.otlp;
        let resource = || settings.resource(&broker.cluster_id, broker.node_id.0);
        let (diagnostics, mut senders) = (&broker.diagnostics, Vec::new());
        let LogExports { node, audit } = &*settings.logs;
        for (name, export) in [("log export", node), ("audit log export", audit)] {
            let Some(export) = export else { continue };
            let job = Box::new(LogJob(export.sender(resource())));
            let running = diagnostics.jobs.run(export_spec(name), job);
            senders.push(diagnostics.tasks.spawn(name, running));
        }
        Self { exports: settings.logs.clone(), senders }
    }

    /// Sends the last records, with the error that stops the node: that is printed, not logged.
    pub(super) async fn flush(self, error: Option<String>) {
        if let (Some(export), Some(error)) = (&self.exports.node, error) {
            let mut record = LogRecord::new(LogLevel::Fatal, logger!());
            record.set_body(error);
            export.push(record, Priority::High);
        }
        let flushes: Vec<_> = self.exports.iter().map(|export| export.flush()).collect();
        join_all(flushes).await;
        self.senders.iter().for_each(JoinHandle::abort);
    }
}

struct LogJob(LogSender);

impl Job for LogJob {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move { check_export(self.0.send_batch().await) })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(self.0.wait_for_record())
    }
}
