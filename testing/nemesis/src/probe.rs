//! Measures controller availability by repeatedly changing a topic config.

use std::sync::Arc;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::connection::Connection;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
};
use milena_protocol::error_code::ErrorCode;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::error::RunResult;
use crate::history::operation::HistoryInstant;
use crate::workload::contract::WorkloadContext;
use crate::workload::topics;

/// No link copies it.
const PROBE_TOPIC: &str = "probe";
/// The interval between two changes.
const PERIOD: Duration = Duration::from_millis(25);
/// How long to wait for a response before trying the next broker.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The resource type of a topic in Kafka's protocol.
const TOPIC_RESOURCE: i8 = 2;

/// The times at which changes were acknowledged.
#[derive(Clone, Debug, Default)]
pub struct ControllerProbe {
    acknowledged: Arc<Mutex<Vec<HistoryInstant>>>,
}

impl ControllerProbe {
    /// Starts changing the config through any of the brokers, for as long as the runtime lives.
    pub fn begin(context: &WorkloadContext) -> RunResult<Self> {
        let mut topic = topics::describe(context, PROBE_TOPIC, 1);
        // Each change of a tiered topic makes every node write to the bucket.
        topic.configs.retain(|(key, _)| !topics::is_tier_config(key));
        topics::create(context, &topic)?;
        let probe = Self::default();
        context.runtime.spawn(change(probe.clone(), context.clone()));
        Ok(probe)
    }

    /// Returns the times at which changes were acknowledged, in order.
    pub fn acknowledged(&self) -> Vec<HistoryInstant> {
        self.acknowledged.lock().clone()
    }
}

async fn change(probe: ControllerProbe, context: WorkloadContext) {
    let WorkloadContext { cluster, recorder, slowdown, .. } = context;
    let period = PERIOD * slowdown.pow(2);
    let mut number = 0;
    for address in cluster.bootstrap().split(',').cycle() {
        if let Ok(Ok(connection)) = timeout(TIMEOUT, cluster.open(address)).await {
            while let Ok(Ok(true)) = timeout(TIMEOUT, change_once(&connection, number)).await {
                number += 1;
                probe.acknowledged.lock().push(recorder.now());
                tokio::time::sleep(period).await;
            }
        }
        tokio::time::sleep(period).await;
    }
}

async fn change_once(connection: &Connection, number: u64) -> Result<bool, ClientError> {
    let value = format!("{}", 1_000_000_000 + number % 1_000_000);
    let setting = IncrementalAlterConfigsConfig {
        name: "retention.ms".into(),
        config_operation: 0,
        value: Some(value.as_str().into()),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![IncrementalAlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: PROBE_TOPIC.into(),
            configs: vec![setting],
        }],
        validate_only: false,
    };
    let response = connection.ask(&request).await?;
    Ok(response.responses.iter().all(|one| one.error_code == ErrorCode::NONE))
}
