//! Resolves effective configuration values.

use std::borrow::Cow;

use milena_protocol::ids::NodeId;

use super::declaration::ConfigDeclaration;
use super::key::ConfigKey;
use super::min_in_sync::{MinInSync, SAFE_REPLICATION_FACTOR};
use super::shared_settings::shared_value;
use super::source::ConfigValueSource;
use super::static_values::StaticValues;
use super::values::ConfigValue;
use super::{broker_keys, topic_keys};
use crate::metadata::image::{ConfigResource, ELIGIBLE_LEADERS, MetadataImage};

/// The sources of broker keys, in order of precedence.
pub(super) const PLACES: [ConfigValueSource; 3] = [
    ConfigValueSource::DynamicBroker,
    ConfigValueSource::DynamicDefaultBroker,
    ConfigValueSource::StaticBroker,
];

/// Resolves effective values. A stored value that does not fit its key's type counts as not set.
#[derive(Clone, Copy, Debug)]
pub struct ConfigResolver<'a> {
    pub node: NodeId,
    /// The node's configuration from file, environment and command line.
    pub static_values: &'a StaticValues,
    pub image: &'a MetadataImage,
}

impl<'a> ConfigResolver<'a> {
    pub fn broker<T: ConfigValue>(&self, key: ConfigKey<T>) -> T {
        let set = self.broker_override(key.declaration);
        let grown = || self.grown_default(key.declaration).map(Cow::Borrowed);
        key.typed(set.or_else(grown).or_else(|| key.declaration.default_value()).as_deref())
    }

    /// The default of a key whose default depends on the size of the cluster: topics get a replica
    /// on each broker, up to three. None if the declared default applies.
    pub(super) fn grown_default(&self, declaration: &ConfigDeclaration) -> Option<&'static str> {
        // Cordoned and fenced brokers count, because they add no replica when they return.
        let factor = || self.image.brokers().len().min(SAFE_REPLICATION_FACTOR);
        let count = match declaration.name {
            name if name == broker_keys::DEFAULT_REPLICATION_FACTOR.name() => factor(),
            name if name == broker_keys::MIN_INSYNC_REPLICAS.name() => {
                self.min_in_sync_with(None).with_replicas(factor())
            }
            _ => return None,
        };
        [None, None, Some("2"), Some("3")].get(count).copied().flatten()
    }

    /// A topic's `min.insync.replicas`.
    pub fn min_in_sync(&self, topic: &str) -> MinInSync {
        let key = topic_keys::MIN_INSYNC_REPLICAS.name();
        self.min_in_sync_with(self.image.config_entry(ConfigResource::TOPIC, topic, key))
    }

    /// The `min.insync.replicas` of a topic with this override.
    pub(crate) fn min_in_sync_with(&self, own: Option<&str>) -> MinInSync {
        let is_unset = || {
            let inherited = || self.broker_override(broker_keys::MIN_INSYNC_REPLICAS.declaration);
            self.awaits_minimum() || self.image.is_upgrade_finished() && inherited().is_none()
        };
        if own.is_none() && is_unset() {
            return MinInSync::ByReplicas;
        }
        MinInSync::Fixed(self.with_own(own, topic_keys::MIN_INSYNC_REPLICAS))
    }

    /// Whether a `min.insync.replicas` in a node's file applies only once the cluster has stored
    /// it. Eligible leader replicas need the same value on all nodes (KIP-966).
    pub(crate) fn awaits_minimum(&self) -> bool {
        let key = broker_keys::MIN_INSYNC_REPLICAS.name();
        self.image.is_upgrade_finished()
            && self.image.feature(ELIGIBLE_LEADERS) > 0
            && self.image.config_entry(ConfigResource::BROKER, "", key).is_none()
    }

    /// The effective value for one listener: what is set with the prefix
    /// `listener.name.<listener>.`, else the value for all listeners. The listener's name is
    /// case-insensitive.
    pub fn listener<T: ConfigValue>(&self, listener: &str, key: ConfigKey<T>) -> T {
        let name = format!("listener.name.{}.{}", listener.to_ascii_lowercase(), key.name());
        let own = |source| self.named_at(&name, key.declaration, source);
        match PLACES.into_iter().find_map(own) {
            Some(value) => key.typed(Some(&value)),
            None => self.broker(key),
        }
    }

    pub fn topic<T: ConfigValue>(&self, topic: &str, key: ConfigKey<T>) -> T {
        self.with_own(self.image.config_entry(ConfigResource::TOPIC, topic, key.name()), key)
    }

    /// The effective value of a topic's or group's key with this override.
    pub fn with_own<T: ConfigValue>(&self, own: Option<&str>, key: ConfigKey<T>) -> T {
        let own = own.and_then(|value| key.declaration.normalised(value));
        key.typed(own.or_else(|| self.inherited(key.declaration)).as_deref())
    }

    pub fn group_override<T: ConfigValue>(&self, group: &str, key: ConfigKey<T>) -> Option<T> {
        let own = self.image.config_entry(ConfigResource::GROUP, group, key.name())?;
        key.declaration.normalised(own).map(|value| key.typed(Some(&value)))
    }

    /// Returns the value that a topic or group key has when it is not overridden.
    pub fn inherited(&self, declaration: &'static ConfigDeclaration) -> Option<Cow<'a, str>> {
        let inherited = declaration.broker_synonym.and_then(|synonym| {
            let shared = || shared_value(self.image, synonym.name).map(Cow::Borrowed);
            self.broker_override(synonym).or_else(shared)
        });
        inherited.or_else(|| declaration.default_value())
    }

    /// The value that any source sets for a broker key; none if only the default is left. Coarser
    /// keys count, converted to this key's unit, if the key itself is not set.
    pub fn broker_override(&self, declaration: &'static ConfigDeclaration) -> Option<Cow<'a, str>> {
        declaration.first_set(|declaration| self.set_anywhere(declaration))
    }

    /// The typed value that any source sets for a broker key.
    pub fn broker_set<T: ConfigValue>(&self, key: ConfigKey<T>) -> Option<T> {
        self.broker_override(key.declaration).map(|value| key.typed(Some(&value)))
    }

    /// The partition count to request for a topic that this node creates automatically: its own
    /// `num.partitions`, or −1 for the active controller's if that is not set.
    pub fn automatic_partition_count(&self) -> i32 {
        self.broker_set(broker_keys::NUM_PARTITIONS).unwrap_or(-1)
    }

    /// As [`Self::automatic_partition_count`], for `default.replication.factor`.
    pub fn automatic_replication_factor(&self) -> i16 {
        let factor = self.broker_set(broker_keys::DEFAULT_REPLICATION_FACTOR);
        factor.map_or(-1, |factor| i16::try_from(factor).unwrap_or(i16::MAX))
    }

    /// The canonical value that one source sets for exactly this key.
    pub fn value_at(
        &self,
        declaration: &ConfigDeclaration,
        source: ConfigValueSource,
    ) -> Option<Cow<'a, str>> {
        self.named_at(declaration.name, declaration, source)
    }

    fn named_at(
        &self,
        name: &str,
        declaration: &ConfigDeclaration,
        source: ConfigValueSource,
    ) -> Option<Cow<'a, str>> {
        let dynamic =
            |resource: &str| self.image.config_entry(ConfigResource::BROKER, resource, name);
        let value = match source {
            ConfigValueSource::DynamicBroker => dynamic(&self.node.to_string()),
            ConfigValueSource::DynamicDefaultBroker => dynamic(""),
            ConfigValueSource::StaticBroker => self.static_values.get(name).map(String::as_str),
            ConfigValueSource::Topic
            | ConfigValueSource::Group
            | ConfigValueSource::ClientMetrics
            | ConfigValueSource::Default => None,
        };
        declaration.normalised(value?)
    }

    /// Whether the effective value of a broker key came from a config provider, so that it is
    /// secret.
    pub fn is_secret(&self, declaration: &'static ConfigDeclaration) -> bool {
        let family = std::iter::once(declaration).chain(declaration.coarser.iter().copied());
        let mut places = family.flat_map(|it| PLACES.map(|source| (it, source)));
        let in_force = places.find(|(it, source)| self.value_at(it, *source).is_some());
        in_force.is_some_and(|(it, source)| self.is_secret_at(it, source))
    }

    /// Whether one source's value for a key came from a config provider, so that it is secret.
    pub fn is_secret_at(&self, declaration: &ConfigDeclaration, source: ConfigValueSource) -> bool {
        source == ConfigValueSource::StaticBroker && self.static_values.is_secret(declaration.name)
    }

    fn set_anywhere(&self, declaration: &ConfigDeclaration) -> Option<Cow<'a, str>> {
        PLACES.into_iter().find_map(|source| self.value_at(declaration, source))
    }
}
