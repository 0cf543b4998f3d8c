//! The levels of Milena's own features at which a new cluster starts.

use milena_cluster::configs::{BalanceMode, broker_keys};
use milena_cluster::metadata::image::{
    MILENA_VERSION, MIRROR_LEVEL, MetadataImage, NEWEST_LEVEL, OWN_FORMATS_LEVEL, QUEUES_LEVEL,
    STORAGE_VERSION,
};
use milena_cluster::trust::NODE_IDENTITY_LEVEL;
use milena_protocol::metadata_record::{FeatureLevelRecord, MetadataRecord};
use milena_runtime::config::Config;
use milena_tier::backup::RestorePlan;

/// Returns the records of the levels. A cluster whose id is given may have nodes of Apache Kafka,
/// which reject these records, so it starts no higher than its settings need.
pub(super) fn initial_levels(config: &Config, is_id_given: bool) -> Vec<MetadataRecord> {
    let chosen = config.get(broker_keys::MILENA_INITIAL_VERSION).and_then(|it| it.try_into().ok());
    let chosen = chosen.or((!is_id_given).then(|| default_level(config)));
    let has_fast_writes = chosen.is_some_and(|level| level >= OWN_FORMATS_LEVEL)
        && config.get(broker_keys::MILENA_LOG_FAST_WRITES_ENABLE);
    let level = chosen.unwrap_or_else(|| required_level(config));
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
    let wants_fast_writes = config.get(broker_keys::MILENA_LOG_FAST_WRITES_ENABLE);
    let level = image.milena_version();
    let features = [
        ("fast writes", wants_fast_writes && image.feature(STORAGE_VERSION) == 0),
        ("ordered queues", level < QUEUES_LEVEL),
        ("mirroring", level < MIRROR_LEVEL),
        ("tiered storage", level < OWN_FORMATS_LEVEL),
    ];
    features.into_iter().filter(|(_, is_off)| *is_off).map(|(name, _)| name).collect()
}

/// A cluster that is restored, or that serves ZooKeeper's clients, keeps the way back to release
/// 0.3.0. Users of that release must restore with this one.
fn default_level(config: &Config) -> i16 {
    let is_restored = config.metadata_log_dir.join(RestorePlan::FILE_NAME).exists();
    if is_restored || !config.zookeeper_listeners.is_empty() {
        OWN_FORMATS_LEVEL
    } else {
        NEWEST_LEVEL
    }
}

/// The lowest `milena.version` at which all settings take effect.
fn required_level(config: &Config) -> i16 {
    if !config.zookeeper_listeners.is_empty()
        || config.get(broker_keys::MILENA_TIER_URL).is_some_and(|url| !url.is_empty())
        || config.get(broker_keys::MILENA_BALANCE_MODE) == BalanceMode::On
    {
        OWN_FORMATS_LEVEL
    } else if config.secure.is_some() {
        NODE_IDENTITY_LEVEL
    } else {
        0
    }
}
