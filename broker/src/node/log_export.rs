//! Sends a node's logs to an OpenTelemetry collector for as long as it serves.

use std::sync::Arc;

use futures_util::future::join_all;
use milena_runtime::telemetry::levels::LogLevel;
use milena_runtime::telemetry::otlp::logs::export::{LogExports, LogSender, Priority};
use milena_runtime::telemetry::otlp::logs::record::LogRecord;

use crate::broker::Broker;

/// The tasks that send the logs of `milena.otlp.logs`.
pub(super) struct LogSenders {
    exports: Arc<LogExports>,
    senders: Vec<LogSender>,
}

impl LogSenders {
    pub(super) fn start(broker: &Broker) -> Self {
        let settings = &broker.config.otlp;
        let resource = || settings.resource(&broker.cluster_id, broker.node_id.0);
        let senders = settings.logs.iter().map(|export| export.start(resource())).collect();
        Self { exports: settings.logs.clone(), senders }
    }

    /// Sends the last records, with the error that stops the node: that is printed, not logged.
    pub(super) async fn flush(self, error: Option<String>) {
        if let (Some(export), Some(error)) = (&self.exports.node, error) {
            let mut record = LogRecord::new(LogLevel::Fatal, logger!());
            record.set_body(error);
            export.push(record, Priority::High);
        }
        join_all(self.senders.into_iter().map(LogSender::flush)).await;
    }
}
