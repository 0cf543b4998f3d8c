//! Takes settings from a broker's file into the metadata, so that they apply on all brokers.

use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::MetadataRecord;
use serde::{Deserialize, Serialize};

use super::alter_configs::{ConfigAlteration, ConfigOperation};
use super::machine::{Controller, ControllerDecision};
use crate::configs::shared_settings::{
    SharedSettings, entry_key, settings_to_share, shared_by, shared_keys,
};
use crate::configs::{ConfigResolver, broker_keys};
use crate::metadata::image::ConfigResource;
use crate::metadata::private::SHARED_SETTINGS;

/// What a broker's file says about the settings on which all brokers must agree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSettings {
    pub broker: i32,
    pub shared: SharedSettings,
    /// Its `min.insync.replicas`, if the cluster has none yet.
    pub min_insync_replicas: Option<String>,
}

impl FileSettings {
    /// Returns the settings of the resolver's node; `None` if the metadata agrees with them.
    pub fn unstored(resolver: &ConfigResolver<'_>) -> Option<Self> {
        if !resolver.image.is_upgrade_finished() {
            return None;
        }
        let shared = settings_to_share(resolver.static_values);
        let minimum = resolver.static_values.get(broker_keys::MIN_INSYNC_REPLICAS.name());
        let min_insync_replicas = minimum.filter(|_| resolver.awaits_minimum()).cloned();
        (min_insync_replicas.is_some() || shared != shared_by(resolver.image, resolver.node))
            .then_some(Self { broker: resolver.node.0, shared, min_insync_replicas })
    }
}

impl Controller {
    /// Stores a broker's settings. Of several values for `min.insync.replicas`, the first stays.
    pub fn store_file_settings(&self, settings: &FileSettings) -> ControllerDecision<()> {
        let broker = NodeId(settings.broker);
        let stored = shared_by(&self.image, broker);
        let changed = shared_keys().filter(|key| stored.get(*key) != settings.shared.get(*key));
        let record = |key| {
            let value = settings.shared.get(key).map(String::as_str);
            SHARED_SETTINGS.text_record(&entry_key(key, broker), value)
        };
        let mut records: Vec<MetadataRecord> = changed.map(record).collect();
        if let Some(minimum) = &settings.min_insync_replicas
            && self.resolver().awaits_minimum()
        {
            let key = broker_keys::MIN_INSYNC_REPLICAS.name();
            let alteration = ConfigAlteration {
                resource: ConfigResource::broker("".into()),
                changes: vec![(
                    key.into(),
                    Some(ConfigOperation::Set),
                    Some(minimum.as_str().into()),
                )],
            };
            records.extend(self.incremental_alter_configs(&[alteration], false).records);
        }
        ControllerDecision { records, response: () }
    }
}
