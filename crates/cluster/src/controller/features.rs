//! Feature levels, which enable new formats and protocols for the whole cluster (KIP-584,
//! KIP-1022).
//!
//! A level increases only on request, so that a cluster can return to the previous release. A new
//! cluster starts with the `initial_level` of each feature in [`SUPPORTED`], and with the levels
//! of Milena's own features that its first node chooses.

use std::fmt;

use milena_base::spelling::did_you_mean;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::{FeatureLevelRecord, MetadataRecord};

use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::configs::StaticValues;
use crate::coordinator::placement::KAFKA_PLACEMENT_FLAG;
use crate::metadata::image::{ConfigResource, NEWEST_LEVEL, STORAGE_VERSION, effective_level};

/// The feature for eligible leader replicas (KIP-966).
pub use crate::metadata::image::ELIGIBLE_LEADERS;

/// The feature for the consumer group protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

/// The feature that determines which metadata records may be written.
pub use crate::metadata::image::METADATA_VERSION;

/// The feature for Milena's own formats. A broker of Apache Kafka cannot register once a feature
/// that it does not know is finalized.
pub use crate::metadata::image::MILENA_VERSION;

/// The feature that versions the protocol of the metadata quorum.
pub const KRAFT_VERSION: &str = "kraft.version";

/// The feature for share groups (KIP-932).
pub const SHARE_VERSION: &str = "share.version";

/// The feature for streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// Has no levels. In a registration it says that a data directory of the broker ignores case.
pub const IGNORES_CASE_FLAG: &str = "milena.ignores.case";

/// Entries without levels that the previous release expects in the registration of a broker.
const EXPECTED_FLAGS: [&str; 4] = [
    KAFKA_PLACEMENT_FLAG,
    "milena.tier.switch.off",
    "milena.zookeeper.follower.reads",
    "milena.schema.registry",
];

/// Fixed for all brokers while eligible leader replicas are on.
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

#[derive(Clone, Copy, Debug)]
pub struct FeatureSupport {
    pub name: &'static str,
    pub min_level: i16,
    pub max_level: i16,
    /// The level in a new cluster.
    pub initial_level: i16,
}

pub const SUPPORTED: &[FeatureSupport] = &[
    FeatureSupport { name: ELIGIBLE_LEADERS, min_level: 0, max_level: 1, initial_level: 1 },
    FeatureSupport { name: GROUP_VERSION, min_level: 0, max_level: 1, initial_level: 1 },
    FeatureSupport { name: KRAFT_VERSION, min_level: 0, max_level: 1, initial_level: 0 },
    FeatureSupport { name: METADATA_VERSION, min_level: 7, max_level: 33, initial_level: 33 },
    FeatureSupport { name: STORAGE_VERSION, min_level: 0, max_level: 1, initial_level: 0 },
    FeatureSupport {
        name: MILENA_VERSION,
        min_level: 0,
        max_level: NEWEST_LEVEL,
        initial_level: 0,
    },
    FeatureSupport { name: SHARE_VERSION, min_level: 0, max_level: 2, initial_level: 2 },
    FeatureSupport { name: STREAMS_VERSION, min_level: 0, max_level: 1, initial_level: 1 },
    FeatureSupport { name: "transaction.version", min_level: 0, max_level: 2, initial_level: 2 },
];

/// A feature with its lowest and highest supported level.
pub type FeatureRange = (Text, i16, i16);

pub fn ranges() -> Vec<FeatureRange> {
    let range = |it: &FeatureSupport| (Text::from_static(it.name), it.min_level, it.max_level);
    let flags = EXPECTED_FLAGS.map(|name| (Text::from_static(name), 0, 0));
    SUPPORTED.iter().map(range).chain(flags).collect()
}

#[derive(Clone, Debug)]
pub struct FeatureUpdate {
    pub name: String,
    /// The new level; 0 switches the feature off.
    pub level: i16,
    /// 1 upgrade only, 2 safe downgrade, 3 any downgrade.
    pub upgrade_type: i8,
}

impl FeatureUpdate {
    fn effective(&self) -> Self {
        let is_own = self.name == MILENA_VERSION;
        Self {
            level: if is_own { effective_level(self.level) } else { self.level },
            ..self.clone()
        }
    }
}

/// Returns the bootstrap records of a new cluster, as Apache Kafka's controller writes them: the
/// level of each feature and the configuration that it requires. `static_values` is the
/// configuration of the leading node.
pub fn bootstrap(static_values: &StaticValues) -> Vec<MetadataRecord> {
    let mut features: Vec<&FeatureSupport> =
        SUPPORTED.iter().filter(|feature| feature.initial_level > 0).collect();
    // Kafka expects the metadata version first.
    features.sort_by_key(|feature| (feature.name != METADATA_VERSION, feature.name));
    let level = |feature: &FeatureSupport| {
        MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: feature.name.into(),
            feature_level: feature.initial_level,
        })
    };
    let minimum = min_insync_record(Text::default(), Some(min_insync(static_values)));
    features.into_iter().map(level).chain([minimum]).collect()
}

/// `min.insync.replicas` from the node's configuration, or Kafka's default.
fn min_insync(static_values: &StaticValues) -> Text {
    static_values.get(MIN_INSYNC_REPLICAS).map_or("1", String::as_str).into()
}

/// The record that sets `min.insync.replicas` for a broker, or for all if the name is empty.
fn min_insync_record(resource_name: Text, value: Option<Text>) -> MetadataRecord {
    ConfigResource::broker(resource_name).record(MIN_INSYNC_REPLICAS.into(), value)
}

impl Controller {
    /// Completes the `bootstrap` records of a new cluster with Milena's own. At the newest level, a
    /// cluster stores no `min.insync.replicas` unless one is set.
    pub fn bootstrap_with(
        &self,
        mut bootstrap: Vec<MetadataRecord>,
        own: &[MetadataRecord],
    ) -> Vec<MetadataRecord> {
        let is_newest = own.iter().any(|record| {
            matches!(record, MetadataRecord::FeatureLevel(it)
                if it.name == MILENA_VERSION && it.feature_level >= NEWEST_LEVEL)
        });
        if is_newest && !self.static_values.contains_key(MIN_INSYNC_REPLICAS) {
            bootstrap.retain(|it| *it != min_insync_record(Text::default(), Some("1".into())));
        }
        bootstrap.extend_from_slice(own);
        bootstrap
    }

    pub fn bootstrap(&self) -> Vec<MetadataRecord> {
        bootstrap(&self.static_values)
    }

    /// Returns the bootstrap records of a cluster that was formatted with `records`, adding the
    /// configuration that they require.
    pub fn bootstrap_formatted(&self, mut records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
        let has_eligible_leaders = records.iter().any(|record| {
            matches!(record, MetadataRecord::FeatureLevel(it) if it.name == ELIGIBLE_LEADERS)
        });
        if has_eligible_leaders {
            records.push(min_insync_record(Text::default(), Some(min_insync(&self.static_values))));
        }
        records
    }

    /// Changes feature levels atomically: if one update is rejected, none is applied.
    pub fn update_features(
        &self,
        updates: &[FeatureUpdate],
        validate_only: bool,
    ) -> ControllerDecision<Vec<(String, Result<(), ControllerError>)>> {
        let updates: Vec<FeatureUpdate> = updates.iter().map(FeatureUpdate::effective).collect();
        let results: Vec<(String, Result<(), ControllerError>)> =
            updates.iter().map(|update| (update.name.clone(), self.check_update(update))).collect();
        let rejected = results.iter().any(|(_, result)| result.is_err());
        let records = if rejected || validate_only {
            Vec::new()
        } else {
            let changed = |update: &&FeatureUpdate| {
                self.image.feature(&update.name) != update.level && !self.has_passed(update)
            };
            updates.iter().filter(changed).flat_map(|it| self.level_records(it)).collect()
        };
        ControllerDecision { records, response: results }
    }

    /// Returns the record that raises a stored `milena.version` to the level that it stands for.
    /// The nodes that had no higher one have all stopped, and cannot return.
    pub fn raise_stored_level(&self) -> Option<MetadataRecord> {
        let feature_level = effective_level(self.image.milena_version());
        (feature_level != self.image.milena_version())
            .then(|| FeatureLevelRecord { name: MILENA_VERSION.into(), feature_level }.into())
    }

    /// The record of a level and the configuration that it requires: eligible leader replicas need
    /// a cluster-wide `min.insync.replicas` (KIP-966).
    fn level_records(&self, update: &FeatureUpdate) -> Vec<MetadataRecord> {
        let mut records = vec![MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: update.name.as_str().into(),
            feature_level: update.level,
        })];
        let all = ConfigResource::broker(Text::default());
        let stored = self.image.config_entry(all.kind, &all.name, MIN_INSYNC_REPLICAS);
        // Below the newest level, a cluster stores Kafka's default as if it had been set. One that
        // comes from level 0 keeps it, because it may have been adopted from Kafka.
        if update.name == MILENA_VERSION
            && !self.image.admits_kafka()
            && stored == Some("1")
            && self.static_values.get(MIN_INSYNC_REPLICAS).is_none_or(|own| own != "1")
        {
            // Replicas that are eligible with a minimum of 1 remain so with a higher one.
            records.push(min_insync_record(Text::default(), None));
            records.extend(self.renew_partitions(&all));
        }
        if update.name != ELIGIBLE_LEADERS || update.level == 0 {
            return records;
        }
        for (resource, entries) in self.image.configs() {
            let is_one_broker = resource.kind == ConfigResource::BROKER && *resource != all;
            if is_one_broker && entries.contains_key(MIN_INSYNC_REPLICAS) {
                records.push(min_insync_record(resource.name.clone(), None));
            }
        }
        let is_needed = !self.image.is_upgrade_finished()
            || self.static_values.contains_key(MIN_INSYNC_REPLICAS);
        if stored.is_none() && is_needed {
            records.push(min_insync_record(all.name, Some(min_insync(&self.static_values))));
        }
        records
    }

    fn check_update(&self, update: &FeatureUpdate) -> Result<(), ControllerError> {
        if update.name == KRAFT_VERSION {
            return reject(
                update,
                "This feature is managed by the quorum, not stored in the metadata.",
            );
        }
        if self.has_passed(update) {
            return Ok(());
        }
        check_level(update, self.image.feature(&update.name), self.node)?;
        self.check_brokers(update)
    }

    /// Whether an upgrade of `milena.version` names an earlier level. It succeeds without a change,
    /// so that a setup script keeps working when new clusters start higher.
    fn has_passed(&self, update: &FeatureUpdate) -> bool {
        let direction = FeatureUpgradeType::from_number(update.upgrade_type);
        update.name == MILENA_VERSION
            && direction == Some(FeatureUpgradeType::Upgrade)
            && (0..self.image.milena_version()).contains(&update.level)
    }

    fn check_brokers(&self, update: &FeatureUpdate) -> Result<(), ControllerError> {
        let unable = self.image.brokers().find(|broker| {
            let (min, max) = broker.features.get(update.name.as_str()).copied().unwrap_or((0, 0));
            update.level != 0 && !(min..=max).contains(&update.level)
        });
        let Some(broker) = unable else { return Ok(()) };
        let supported = match broker.features.get(update.name.as_str()) {
            Some((min, max)) => format!("only supports versions {min}-{max}"),
            None => "does not support this feature".to_owned(),
        };
        reject(update, format!("Broker {} {supported}. Upgrade it first.", broker.id))
    }

    /// Checks that controller-only voters support a new level of one of Milena's features.
    /// [`Controller::update_features`] checks the brokers.
    ///
    /// # Errors
    /// INVALID_UPDATE_VERSION, naming the first voter that has not registered its support.
    pub fn check_voters(
        &self,
        update: &FeatureUpdate,
        voters: &[NodeId],
    ) -> Result<(), ControllerError> {
        let update = &update.effective();
        let is_own = [MILENA_VERSION, STORAGE_VERSION].contains(&update.name.as_str());
        if !is_own || update.level <= self.image.feature(&update.name) {
            return Ok(());
        }
        let has_support = |id: NodeId| {
            let registered = self.image.controllers().filter(|it| it.controller_id == id);
            let mut features = registered.flat_map(|it| &it.features);
            features.any(|it| {
                it.name == update.name.as_str() && it.max_supported_version >= update.level
            })
        };
        let mut others = voters.iter().filter(|id| **id != self.node);
        match others.find(|id| self.image.broker(**id).is_none() && !has_support(**id)) {
            Some(id) => reject(
                update,
                format!("Controller {id} does not support this level. Upgrade it first."),
            ),
            None => Ok(()),
        }
    }
}

/// Checks a change of `kraft.version` and returns whether it changes anything. The quorum keeps
/// this level in its own records, so [`Controller::update_features`] does not change it. `node` is
/// the controller that got the request.
///
/// # Errors
/// If the quorum cannot change to this level. Once the log holds the voters, the level cannot
/// decrease (KIP-853).
pub fn check_kraft_version(
    update: &FeatureUpdate,
    current: i16,
    node: NodeId,
) -> Result<bool, ControllerError> {
    check_level(update, current, node)?;
    if update.level < current {
        reject(update, "Can't downgrade the version of this feature.")?;
    }
    Ok(update.level != current)
}

fn reject(update: &FeatureUpdate, why: impl fmt::Display) -> Result<(), ControllerError> {
    let message =
        format!("Invalid update version {} for feature {}. {why}", update.level, update.name);
    Err(ControllerError::new(ErrorCode::INVALID_UPDATE_VERSION, message))
}

/// Checks that a feature supports the level and that the upgrade type allows the change.
fn check_level(update: &FeatureUpdate, current: i16, node: NodeId) -> Result<(), ControllerError> {
    let Some(direction) = FeatureUpgradeType::from_number(update.upgrade_type) else {
        return reject(update, "The controller does not support the given upgrade type.");
    };
    if update.level < 0 {
        return reject(update, "A feature version cannot be less than 0.");
    }
    let Some(feature) = SUPPORTED.iter().find(|feature| feature.name == update.name) else {
        let near = did_you_mean(&update.name, SUPPORTED.iter().map(|feature| feature.name));
        let end = if near.is_empty() { "." } else { near.as_str() };
        let why = format!("Local controller {node} does not support this feature{end}");
        return reject(update, why);
    };
    let (min, max) = (feature.min_level, feature.max_level);
    if !(min..=max).contains(&update.level) {
        return reject(
            update,
            format!("Local controller {node} only supports versions {min}-{max}"),
        );
    }
    check_direction(update, current, direction)
}

/// Checks that a lower level is requested explicitly and is possible.
fn check_direction(
    update: &FeatureUpdate,
    current: i16,
    direction: FeatureUpgradeType,
) -> Result<(), ControllerError> {
    let FeatureUpdate { name, level, .. } = update;
    let is_downgrade = *level < current;
    let unsupported = |why: &str| {
        let message =
            format!("Unsupported metadata.version downgrade from {current} to {level}. {why}");
        Err(ControllerError::new(ErrorCode::INVALID_UPDATE_VERSION, message))
    };
    match direction {
        FeatureUpgradeType::Upgrade if is_downgrade => reject(
            update,
            "Can't downgrade the version of this feature without setting the upgrade type to \
             either safe or unsafe downgrade.",
        ),
        FeatureUpgradeType::SafeDowngrade | FeatureUpgradeType::UnsafeDowngrade
            if *level > current =>
        {
            reject(update, "Can't downgrade to a newer version.")
        }
        FeatureUpgradeType::SafeDowngrade | FeatureUpgradeType::UnsafeDowngrade
            if name == MILENA_VERSION && is_downgrade =>
        {
            reject(
                update,
                "It cannot be downgraded: data may already be stored in the new formats.",
            )
        }
        // The log may hold records of the newer level, which the older one cannot write.
        FeatureUpgradeType::SafeDowngrade if name == METADATA_VERSION && is_downgrade => {
            unsupported(
                "Refusing to perform the requested downgrade because it might delete metadata \
             information.",
            )
        }
        FeatureUpgradeType::UnsafeDowngrade if name == METADATA_VERSION && is_downgrade => {
            unsupported("Unsafe metadata downgrade is not supported in this version.")
        }
        _ => Ok(()),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FeatureUpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

impl FeatureUpgradeType {
    fn from_number(number: i8) -> Option<Self> {
        match number {
            1 => Some(Self::Upgrade),
            2 => Some(Self::SafeDowngrade),
            3 => Some(Self::UnsafeDowngrade),
            _ => None,
        }
    }
}
