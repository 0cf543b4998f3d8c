//! Warns of a broker's settings that do not take effect, because the controllers decide by theirs.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::{ConfigDeclaration, ConfigValueSource, broker_keys};
use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::describe_configs::{
    DescribeConfigsConfig, DescribeConfigsRequest, DescribeConfigsResource,
};
use milena_protocol::codec::Text;
use tokio::time::Instant;

use crate::broker::Broker;

/// How long the check waits for an active controller.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The keys that the active controller reads from its own configuration.
const CONTROLLER_KEYS: &[&ConfigDeclaration] = &[
    broker_keys::AUTO_LEADER_REBALANCE_ENABLE.declaration,
    broker_keys::BROKER_SESSION_TIMEOUT_MS.declaration,
    broker_keys::DEFAULT_REPLICATION_FACTOR.declaration,
    broker_keys::DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS.declaration,
    broker_keys::DELEGATION_TOKEN_EXPIRY_TIME_MS.declaration,
    broker_keys::DELEGATION_TOKEN_MAX_LIFETIME_MS.declaration,
    broker_keys::DELETE_TOPIC_ENABLE.declaration,
    broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS.declaration,
    broker_keys::MILENA_BALANCE_DEAD_BROKER_MS.declaration,
    broker_keys::MILENA_BALANCE_DISK_LIMIT_PERCENT.declaration,
    broker_keys::MILENA_BALANCE_MODE.declaration,
    broker_keys::MILENA_BALANCE_RESTART_WAIT_MS.declaration,
    broker_keys::MILENA_BALANCE_THROTTLE_BYTES_PER_SECOND.declaration,
    broker_keys::MILENA_TIER_DELETED_TOPIC_RETENTION_MS.declaration,
    broker_keys::MILENA_TIER_NEW_TOPICS.declaration,
    broker_keys::NUM_PARTITIONS.declaration,
    broker_keys::UNCLEAN_LEADER_ELECTION_ENABLE.declaration,
];

/// Compares the settings once, when the broker is ready.
pub(super) async fn warn_of_differences(broker: Arc<Broker>) {
    broker.readiness.ready().await;
    let image = broker.metadata.image_owned();
    let resolver = broker.resolver(&image);
    // As in Kafka, the value that the cluster has stored overrides every node's file.
    let effective = resolver.broker(broker_keys::MIN_INSYNC_REPLICAS);
    if broker.config.explicit(broker_keys::MIN_INSYNC_REPLICAS).is_some_and(|own| own > effective) {
        warn!(
            effective,
            "this broker's min.insync.replicas is overridden by a lower cluster-wide value; raise \
             that with `milena cluster config set min.insync.replicas=N`"
        );
    }
    let mut own = Vec::new();
    for &key in CONTROLLER_KEYS {
        if resolver.value_at(key, ConfigValueSource::StaticBroker).is_some() {
            own.push((key.name, resolver.broker_override(key)));
        }
    }
    if own.is_empty() || broker.config.process_roles.controller {
        return;
    }
    for theirs in describe_controller(&broker).await {
        let Some(value) = theirs.value.as_deref() else { continue };
        let key = theirs.name.as_str();
        if own.iter().any(|(name, ours)| *name == key && ours.as_deref() != Some(value)) {
            warn!(
                key,
                controller_value = value,
                "the active controller decides by its own value of a setting of this broker; give \
                 the controllers the same value"
            );
        }
    }
}

/// Returns the active controller's values; none if it does not respond or denies the request.
async fn describe_controller(broker: &Broker) -> Vec<DescribeConfigsConfig> {
    let (controller, deadline) = (&broker.controllers.active, Instant::now() + TIMEOUT);
    let keys: Vec<Text> = CONTROLLER_KEYS.iter().map(|key| Text::from_static(key.name)).collect();
    loop {
        let resource = DescribeConfigsResource {
            resource_type: ConfigResource::BROKER,
            resource_name: controller.local().quorum().leader.to_string().into(),
            configuration_keys: Some(keys.clone()),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        if let Ok(response) = controller.send(&request).await {
            return response.results.into_iter().flat_map(|result| result.configs).collect();
        }
        if !controller.back_off(deadline).await {
            return Vec::new();
        }
    }
}
