//! Delays the response to a change of this broker's `cordoned.log.dirs` until it is in force.
//!
//! Placement follows the broker's registration, which changes only after the broker has read the
//! setting and reported the ids of the directories in a heartbeat.

use std::time::Duration;

use milena_cluster::configs::broker_keys::CORDONED_LOG_DIRS;
use milena_cluster::configs::elements;
use milena_cluster::controller::alter_configs::ConfigOperation;
use milena_cluster::metadata::batch::CORDONED;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_runtime::config::is_cordoned;

use crate::broker::Broker;

/// The longest wait. The change is committed, so the response reports success after it too.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A requested change of the setting.
pub struct CordonChange {
    operation: ConfigOperation,
    paths: Vec<String>,
}

/// Whether a resource, given by type and name, is this broker.
pub fn is_this_broker(broker: &Broker, kind: i8, name: &str) -> bool {
    kind == ConfigResource::BROKER && name.parse() == Ok(broker.node_id.0)
}

impl CordonChange {
    pub fn new(operation: ConfigOperation, value: Option<&str>) -> Self {
        let paths = elements(value.unwrap_or_default()).map(str::to_owned).collect();
        Self { operation, paths }
    }

    /// Waits until the registration shows the change, which the controller must have accepted.
    pub async fn until_in_force(&self, broker: &Broker) {
        let name = broker.node_id.0.to_string();
        let is_in_force =
            |image: &MetadataImage| self.is_stored(image, &name) && is_registered(broker, image);
        let _ = tokio::time::timeout(TIMEOUT, broker.metadata.until(is_in_force)).await;
    }

    fn is_stored(&self, image: &MetadataImage, name: &str) -> bool {
        let key = CORDONED_LOG_DIRS.name();
        let Some(stored) = image.config_entry(ConfigResource::BROKER, name, key) else {
            return self.operation == ConfigOperation::Delete;
        };
        let has = |path: &String| elements(stored).any(|it| it == path);
        let is_named = |path: &str| self.paths.iter().any(|it| it == path);
        match self.operation {
            ConfigOperation::Set => self.paths.iter().all(has) && elements(stored).all(is_named),
            ConfigOperation::Append => self.paths.iter().all(has),
            ConfigOperation::Subtract => !self.paths.iter().any(has),
            ConfigOperation::Delete => false,
        }
    }
}

/// Whether the registration agrees with the setting, or cannot record it.
fn is_registered(broker: &Broker, image: &MetadataImage) -> bool {
    let cordon = broker.resolver(image).broker(CORDONED_LOG_DIRS);
    let registered = image.broker(broker.node_id).filter(|_| image.metadata_version() >= CORDONED);
    registered.is_none_or(|registered| {
        let mut directories = broker.replicas.directories().iter();
        directories.all(|it| registered.is_cordoned(it.id()) == is_cordoned(&cordon, it.path()))
    })
}
