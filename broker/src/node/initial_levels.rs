//! The levels of Milena's own features at which a new cluster starts.

use milena_cluster::configs::{BalanceMode, broker_keys};
use milena_cluster::metadata::image::{
    MILENA_VERSION, MetadataImage, NEWEST_LEVEL, STORAGE_VERSION, effective_level,
};
use milena_protocol::metadata_record::{FeatureLevelRecord, MetadataRecord};
use milena_runtime::config::Config;

/// Returns the records of the levels. `is_with_kafka` says whether Apache Kafka has formatted the
/// directory or is a voter: its nodes reject these records.
pub(super) fn initial_levels(config: &Config, is_with_kafka: bool) -> Vec<MetadataRecord> {
    let chosen = config.get(broker_keys::MILENA_INITIAL_VERSION).and_then(|it| it.try_into().ok());
    let default = if is_with_kafka && !needs_own_formats(config) { 0 } else { NEWEST_LEVEL };
    let level = chosen.map_or(default, effective_level);
    let has_fast_writes = level > 0 && config.get(broker_keys::MILENA_LOG_FAST_WRITES_ENABLE);
    [(MILENA_VERSION, level), (STORAGE_VERSION, i16::from(has_fast_writes))]
        .into_iter()
        .filter(|(_, level)| *level > 0)
        .map(|(name, feature_level)| FeatureLevelRecord { name: name.into(), feature_level }.into())
        .collect()
}

/// Names the main features that a cluster's levels leave off, unless a setting has chosen that.
pub(super) fn disabled_features(config: &Config, image: &MetadataImage) -> Vec<&'static str> {
    if config.get(broker_keys::MILENA_INITIAL_VERSION).is_some() {
        return Vec::new();
    }
    let mut features = Vec::new();
    if config.get(broker_keys::MILENA_LOG_FAST_WRITES_ENABLE) && image.feature(STORAGE_VERSION) == 0
    {
        features.push("fast writes");
    }
    if image.admits_kafka() {
        features.extend(["setbacks after a loss", "ordered queues", "mirroring", "tiered storage"]);
    }
    features
}

/// Whether a setting takes effect only in a cluster without Apache Kafka.
fn needs_own_formats(config: &Config) -> bool {
    !config.zookeeper_listeners.is_empty()
        || config.get(broker_keys::MILENA_TIER_URL).is_some_and(|url| !url.is_empty())
        || config.get(broker_keys::MILENA_BALANCE_MODE) == BalanceMode::On
        || config.secure.is_some()
}
