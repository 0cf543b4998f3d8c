//! Changes to the configuration of topics, brokers, groups and client metrics subscriptions
//! (KIP-133, KIP-339).
//!
//! As in Kafka, an error in a broker's configuration is INVALID_REQUEST, and one in a topic's or a
//! group's is INVALID_CONFIG. Values are stored in their canonical form, and the changed
//! configuration is checked as a whole.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::{ClearElrRecord, ConfigRecord, MetadataRecord};

use super::features::ELIGIBLE_LEADERS;
use super::internal_topics;
use super::isr::renewed;
use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::client_metrics::ClientPatterns;
use crate::configs::listener_settings::{self, is_listener_setting};
use crate::configs::provider_reference::{EXPECTED_INSTEAD, names_provider};
use crate::configs::queues::{self, SCHEDULE_GROUP, ScheduleTargets};
use crate::configs::{
    self, BrokenRule, ConfigDeclaration, ConfigResolver, ConfigType, ConfigUpdateMode,
    TopicTiering, broken_group_rules, broken_rules, client_metrics_keys, elements, group_keys,
    topic_keys,
};
use crate::metadata::batch::CORDONED;
use crate::metadata::image::{ConfigOverrides, ConfigResource, TopicImage, needs_own_formats};
use crate::metadata::image::{MILENA_VERSION, NEWEST_LEVEL};
use crate::metadata::topic_names::check_name;
use crate::mirror::ledger;
use crate::request_limits::{MAX_BROKER_RESOURCES, MAX_CHANGES, MAX_METRICS_RESOURCES};

/// The eligible leader replicas depend on this key (KIP-966).
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigOperation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl ConfigOperation {
    pub fn from_number(number: i8) -> Option<Self> {
        let index = usize::try_from(number).ok()?;
        [Self::Set, Self::Delete, Self::Append, Self::Subtract].get(index).copied()
    }
}

#[derive(Clone, Debug)]
pub struct ConfigAlteration {
    pub resource: ConfigResource,
    /// Key, operation and value of each change; the operation is none if its number is unknown.
    pub changes: Vec<(Text, Option<ConfigOperation>, Option<Text>)>,
}

/// A resource with its complete new set of overrides.
pub type ConfigReplacement = (ConfigResource, Vec<(Text, Option<Text>)>);

impl Controller {
    /// Changes single keys. If one change of a resource is invalid, the resource keeps its
    /// configuration.
    pub fn incremental_alter_configs(
        &self,
        alterations: &[ConfigAlteration],
        validate_only: bool,
    ) -> ControllerDecision<Vec<Result<(), ControllerError>>> {
        if let Err(error) = check_count(alterations.iter().map(|it| &it.resource)) {
            let response = vec![Err(error); alterations.len()];
            return ControllerDecision { records: Vec::new(), response };
        }
        let mut records = Vec::new();
        let mut targets = ScheduleTargets::default();
        let mut counts: BTreeMap<&ConfigResource, usize> = BTreeMap::new();
        for alteration in alterations {
            *counts.entry(&alteration.resource).or_default() += 1;
        }
        let response = alterations
            .iter()
            .map(|alteration| {
                if counts.get(&alteration.resource).is_some_and(|count| *count > 1) {
                    let message = "Each resource must appear at most once.";
                    return Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
                }
                records.extend(self.alter(alteration, &mut targets)?);
                Ok(())
            })
            .collect();
        ControllerDecision { records: if validate_only { Vec::new() } else { records }, response }
    }

    /// Replaces all overrides of each resource. Keys that are not given return to their defaults.
    pub fn replace_configs(
        &self,
        alterations: &[ConfigReplacement],
        validate_only: bool,
    ) -> ControllerDecision<Vec<Result<(), ControllerError>>> {
        if let Err(error) = check_count(alterations.iter().map(|(resource, _)| resource)) {
            let response = vec![Err(error); alterations.len()];
            return ControllerDecision { records: Vec::new(), response };
        }
        let full: Vec<ConfigAlteration> = alterations
            .iter()
            .map(|(resource, values)| {
                let mut changes: Vec<_> = values
                    .iter()
                    .map(|(name, value)| (name.clone(), Some(ConfigOperation::Set), value.clone()))
                    .collect();
                let is_listed = |key: &str| values.iter().any(|(name, _)| name.as_str() == key);
                let is_topic = resource.kind == ConfigResource::TOPIC;
                let namespace = self.ruling_namespace(&resource.name).filter(|_| is_topic);
                let absent = self
                    .image
                    .config(resource)
                    .into_iter()
                    .flat_map(|map| map.iter())
                    .filter(|(name, _)| !is_listed(name))
                    // A tool cannot read the passwords among them, and so cannot repeat them.
                    .filter(|(name, _)| {
                        resource.kind != ConfigResource::BROKER || !is_listener_setting(name)
                    })
                    .filter(|(name, value)| {
                        !TopicTiering::outlasts_omission(name, value, is_listed)
                            && !namespace.is_some_and(|it| it.rules.outlasts_omission(name, value))
                    })
                    .map(|(name, _)| (name.clone(), Some(ConfigOperation::Delete), None));
                changes.extend(absent);
                ConfigAlteration { resource: resource.clone(), changes }
            })
            .collect();
        self.incremental_alter_configs(&full, validate_only)
    }

    /// The overrides of a new topic, in canonical form.
    pub(super) fn topic_overrides(
        &self,
        topic: &str,
        configs: &[(Text, Option<Text>)],
    ) -> Result<ConfigOverrides, ControllerError> {
        let mut overrides = BTreeMap::new();
        for (name, value) in configs {
            let declaration = declared(ConfigResource::TOPIC, name)?;
            let Some(value) = value else {
                let message = format!("Null value not supported for topic configs: {name}");
                return Err(ControllerError::new(ErrorCode::INVALID_CONFIG, message));
            };
            let value = declaration.check_value(value).map_err(invalid_config)?;
            overrides.insert(name.clone(), Text::from(&*value));
        }
        internal_topics::add_cleanup_policy(topic, &mut overrides);
        self.check_topic(topic, &ConfigOverrides::new(), &overrides)?;
        Ok(overrides)
    }

    /// Checks the rules that involve several keys of a topic.
    fn check_topic(
        &self,
        topic: &str,
        before: &ConfigOverrides,
        overrides: &ConfigOverrides,
    ) -> Result<(), ControllerError> {
        let resolver = self.resolver();
        let own = |name: &str| overrides.get(name).map(Text::as_str);
        let min = topic_keys::MIN_COMPACTION_LAG_MS;
        let max = topic_keys::MAX_COMPACTION_LAG_MS;
        let lags =
            (resolver.with_own(own(min.name()), min), resolver.with_own(own(max.name()), max));
        if lags.0 > lags.1 {
            return Err(invalid_config(format!(
                "conflict topic config setting min.compaction.lag.ms ({}) > max.compaction.lag.ms \
                 ({})",
                lags.0, lags.1
            )));
        }
        self.check_own_keys(overrides)?;
        configs::check_undo_keys(&resolver, before, overrides).map_err(invalid_config)?;
        internal_topics::check_settings(topic, before, overrides)?;
        // A conflict with a default from a node's file must not prevent unrelated changes.
        let conflict = |overrides| queues::conflict(&resolver, topic, overrides);
        if let Some(why) = conflict(overrides).filter(|why| conflict(before).as_ref() != Some(why))
        {
            return Err(invalid_config(why));
        }
        // A mirror follows its source, and may not have seen the 0 there.
        let mirrored = self.image.topic(topic).and_then(|it| ledger::topic(&self.image, it.id()));
        if !mirrored.is_some_and(|it| it.is_mirror()) {
            queues::check_schedule_removal(before, overrides).map_err(invalid_config)?;
        }
        self.check_schema_validation(topic, before, overrides)?;
        TopicTiering::check(&resolver, before, overrides).map_err(invalid_config)
    }

    /// Rejects the keys of a topic or a group that a node of Apache Kafka would ignore.
    fn check_own_keys(&self, overrides: &ConfigOverrides) -> Result<(), ControllerError> {
        let keys = [
            topic_keys::MILENA_CONDITIONAL_APPEND.name(),
            topic_keys::MILENA_DELETION_PROTECTION.name(),
            group_keys::MILENA_DEADLETTERQUEUE_COPY_HEADERS_ENABLE.name(),
        ];
        // Kafka protects no topic, so it does what `false` says.
        let is_set = |key: &&str| {
            let is_protection = *key == topic_keys::MILENA_DELETION_PROTECTION.name();
            overrides.get(*key).is_some_and(|value| !is_protection || value != "false")
        };
        let own = keys.into_iter().chain(queues::SETTINGS).find(is_set);
        own.filter(|_| self.image.admits_kafka())
            .map_or(Ok(()), |key| Err(invalid_config(needs_own_formats(key))))
    }

    /// Checks that a change breaks none of the rules that involve several keys of a broker, or keys
    /// of a group and the limits that the brokers set for groups.
    fn check_rules(
        &self,
        resource: &ConfigResource,
        before: &ConfigOverrides,
        after: &ConfigOverrides,
    ) -> Result<(), ControllerError> {
        let broken = match resource.kind {
            ConfigResource::BROKER => {
                self.check_cordon_level(before, after)?;
                let node = resource.name.parse().map_or(NodeId::NONE, NodeId);
                let image = self.image.with_config(resource, after.clone());
                let current = ConfigResolver { node, ..self.resolver() };
                let changed = ConfigResolver { image: &image, ..current };
                if let Some(why) = queues::inherited_conflict(&current, &changed) {
                    let message = format!("{why}. Set the value on such topics first.");
                    return Err(invalid(resource, message));
                }
                broken_rules(&changed)
            }
            ConfigResource::GROUP => {
                self.check_own_keys(after)?;
                let resolver = self.resolver();
                let mut broken = broken_group_rules(&resolver, |declaration| {
                    let own = after.get(declaration.name).map(|value| value.to_string());
                    let value = own.or_else(|| Some(resolver.inherited(declaration)?.into_owned()));
                    Some((declaration.name, value?.parse().ok()?))
                });
                broken.extend(queues::broken_lock_rule(&resolver, after));
                broken
            }
            _ => Vec::new(),
        };
        let is_changed = |name: &&str| before.get(*name) != after.get(*name);
        let mut by_this = broken.into_iter().filter(|rule| rule.keys.iter().any(is_changed));
        match by_this.next() {
            Some(BrokenRule { why, .. }) => Err(invalid(resource, why)),
            None => Ok(()),
        }
    }

    /// Rejects a new cordon that the broker's registration could not record.
    fn check_cordon_level(
        &self,
        before: &ConfigOverrides,
        after: &ConfigOverrides,
    ) -> Result<(), ControllerError> {
        let key = configs::broker_keys::CORDONED_LOG_DIRS.name();
        let is_new = after.contains_key(key) && after.get(key) != before.get(key);
        if is_new && self.image.metadata_version() < CORDONED {
            return Err(invalid_config(format!(
                "{key} needs a higher feature level; run `milena cluster features upgrade \
                 metadata.version={CORDONED}`"
            )));
        }
        Ok(())
    }

    fn alter(
        &self,
        alteration: &ConfigAlteration,
        targets: &mut ScheduleTargets,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let resource = &alteration.resource;
        self.check_resource(resource)?;
        let current = self.image.config(resource).map(|entries| (**entries).clone());
        let current = current.unwrap_or_default();
        let mut after = current.clone();
        let mut names = BTreeSet::new();
        for (name, operation, value) in &alteration.changes {
            if !names.insert(name.as_str()) {
                let message = format!("Error due to duplicate config keys: {name}");
                return Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
            }
            let Some(operation) = operation else {
                let message = format!(
                    "Unknown operations type for {name}. Use SET, DELETE, APPEND or SUBTRACT."
                );
                return Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
            };
            match self.next_value(resource, name, *operation, value.as_ref())? {
                Some(next) => after.insert(name.detach(), next.detach()),
                None => after.remove(name),
            };
        }
        if resource.kind == ConfigResource::TOPIC {
            self.check_setting_rules(&resource.name, &current, &after)?;
            self.check_topic(&resource.name, &current, &after)?;
            targets.admit(&self.image, &resource.name, &after).map_err(invalid_config)?;
        }
        if resource.kind == ConfigResource::CLIENT_METRICS {
            let clients = after.get(client_metrics_keys::MATCH.name()).map_or("", Text::as_str);
            ClientPatterns::read(clients).map_err(invalid_config)?;
        }
        self.check_rules(resource, &current, &after)?;
        let mut records = self.records_between(resource, &current, &after)?;
        records.extend(self.note_tier_settings(resource, &current, &after)?);
        Ok(records)
    }

    fn records_between(
        &self,
        resource: &ConfigResource,
        before: &ConfigOverrides,
        after: &ConfigOverrides,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let names: BTreeSet<&Text> = before.keys().chain(after.keys()).collect();
        let changed: Vec<&Text> =
            names.into_iter().filter(|name| before.get(*name) != after.get(*name)).collect();
        let mut records: Vec<MetadataRecord> = changed
            .iter()
            .map(|name| {
                MetadataRecord::Config(ConfigRecord {
                    resource_type: resource.kind,
                    resource_name: resource.name.detach(),
                    name: (*name).clone(),
                    value: after.get(*name).cloned(),
                })
            })
            .collect();
        let min_changed = changed.iter().any(|name| **name == MIN_INSYNC_REPLICAS);
        if min_changed && self.image.feature(ELIGIBLE_LEADERS) > 0 {
            self.check_min_insync_replicas(resource, after)?;
            // The replicas became eligible under the previous minimum.
            let topic_name = match resource.kind {
                ConfigResource::TOPIC => resource.name.detach(),
                _ => Text::default(),
            };
            records.push(ClearElrRecord { topic_name }.into());
            records.extend(self.renew_partitions(resource));
        }
        Ok(records)
    }

    /// Bumps the partition epoch of every partition whose `min.insync.replicas` changes. Until the
    /// leader sees the new value, it may shrink the ISR based on the old one, and the removed
    /// replicas must not become eligible under the new one. The new epoch ensures that its
    /// proposals are rejected until it has read the change.
    pub(super) fn renew_partitions(&self, resource: &ConfigResource) -> Vec<MetadataRecord> {
        let has_own = |topic: &TopicImage| {
            let min =
                self.image.config_entry(ConfigResource::TOPIC, topic.name(), MIN_INSYNC_REPLICAS);
            min.is_some()
        };
        let of_topic = |topic: &TopicImage| -> Vec<MetadataRecord> {
            let shared = topic.partitions().filter(|(_, partition)| partition.replicas.len() > 1);
            shared.map(|(index, partition)| renewed(topic, index, partition)).collect()
        };
        if resource.kind == ConfigResource::TOPIC {
            return self.image.topic(&resource.name).map(|it| of_topic(it)).unwrap_or_default();
        }
        let topics = self.image.topics().map(|topic| &**topic);
        topics.filter(|topic| !has_own(topic)).flat_map(of_topic).collect()
    }

    /// With eligible leader replicas `min.insync.replicas` cannot differ between brokers, and
    /// nodes of other releases need a cluster-wide value.
    fn check_min_insync_replicas(
        &self,
        resource: &ConfigResource,
        after: &ConfigOverrides,
    ) -> Result<(), ControllerError> {
        if resource.kind != ConfigResource::BROKER {
            return Ok(());
        }
        if !resource.name.is_empty() {
            let message = format!(
                "Broker-level {MIN_INSYNC_REPLICAS} cannot be altered while ELR is enabled. Set it \
                 for all brokers, or for a topic."
            );
            return Err(invalid_config(message));
        }
        if !after.contains_key(MIN_INSYNC_REPLICAS) && !self.image.is_upgrade_finished() {
            let message = format!(
                "Cluster-level {MIN_INSYNC_REPLICAS} cannot be removed while ELR is enabled. Set \
                 it to another value instead."
            );
            return Err(invalid_config(message));
        }
        Ok(())
    }

    fn check_resource(&self, resource: &ConfigResource) -> Result<(), ControllerError> {
        let reject = |code, message: String| Err(ControllerError::new(code, message));
        let invalid = |message: String| reject(ErrorCode::INVALID_REQUEST, message);
        let name = &resource.name;
        match resource.kind {
            ConfigResource::TOPIC if name.is_empty() => {
                invalid("Default topic resources are not allowed. Specify a topic.".to_owned())
            }
            ConfigResource::TOPIC => {
                check_name(name).or_else(|why| reject(ErrorCode::INVALID_TOPIC_EXCEPTION, why))?;
                if self.image.topic(name).is_some() {
                    return Ok(());
                }
                let message = format!("The topic '{name}' does not exist.");
                reject(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
            }
            ConfigResource::BROKER if name.is_empty() => Ok(()),
            ConfigResource::BROKER => match name.parse().map(NodeId) {
                // A sole controller does not register.
                Ok(id) if id == self.node || self.image.broker(id).is_some() => Ok(()),
                Ok(id) if self.image.controllers().any(|it| it.controller_id == id) => Ok(()),
                Ok(id) => invalid(format!(
                    "Unexpected broker id: no broker with the id {id} is registered"
                )),
                Err(_) => invalid(format!("Node id must be an integer, but it is: {name}")),
            },
            ConfigResource::GROUP if name.is_empty() => {
                invalid("Default group resources are not allowed. Specify a group.".to_owned())
            }
            ConfigResource::GROUP if *name == SCHEDULE_GROUP => {
                invalid(format!("The settings of group {SCHEDULE_GROUP} are fixed."))
            }
            ConfigResource::CLIENT_METRICS if name.is_empty() => {
                invalid("Subscription name can't be empty".to_owned())
            }
            ConfigResource::GROUP | ConfigResource::CLIENT_METRICS => Ok(()),
            kind => invalid(format!("Unknown resource type {kind}")),
        }
    }

    /// The override after an operation; checks the value alone.
    fn next_value(
        &self,
        resource: &ConfigResource,
        name: &Text,
        operation: ConfigOperation,
        value: Option<&Text>,
    ) -> Result<Option<Text>, ControllerError> {
        if operation == ConfigOperation::Delete {
            // Also deletes unknown and read-only keys, which another controller may have accepted.
            return Ok(None);
        }
        let declaration = declared(resource.kind, name)?;
        if resource.kind == ConfigResource::BROKER {
            check_dynamic(declaration, name, resource)?;
            self.check_listener_setting(name, operation)?;
        }
        let Some(value) = value else {
            let message = format!("Null value not supported for : {name}");
            return Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
        };
        let is_added = operation != ConfigOperation::Subtract;
        if resource.kind == ConfigResource::BROKER && is_added && names_provider(value) {
            return Err(invalid(resource, format!("{name} must be {EXPECTED_INSTEAD}.")));
        }
        let verb = match operation {
            ConfigOperation::Append => Some("APPEND"),
            ConfigOperation::Subtract => Some("SUBTRACT"),
            ConfigOperation::Set | ConfigOperation::Delete => None,
        };
        if let Some(verb) = verb.filter(|_| declaration.kind != ConfigType::List) {
            let message = format!("Can't {verb} to key {name} because its type is not LIST.");
            return Err(invalid_config(message));
        }
        let next = match operation {
            ConfigOperation::Append => {
                let mut list = self.list_in_force(resource, name, declaration);
                list.extend(elements(value).map(str::to_owned));
                list.join(",").into()
            }
            ConfigOperation::Subtract => {
                let mut list = self.list_in_force(resource, name, declaration);
                let gone: BTreeSet<&str> = elements(value).collect();
                list.retain(|word| !gone.contains(word.as_str()));
                list.join(",").into()
            }
            ConfigOperation::Set | ConfigOperation::Delete => value.clone(),
        };
        let canonical = declaration.check_value(&next);
        let canonical = canonical.map_err(|message| match resource.kind {
            // Kafka checks the type of these values first and returns a different code for a type
            // error.
            ConfigResource::CLIENT_METRICS if declaration.normalised(&next).is_none() => {
                invalid_config(message)
            }
            _ => invalid(resource, message),
        })?;
        Ok(Some(Text::from(&*canonical)))
    }

    /// The node checks the value of a listener setting, so the request must have all of it.
    fn check_listener_setting(
        &self,
        name: &str,
        operation: ConfigOperation,
    ) -> Result<(), ControllerError> {
        let message = if !is_listener_setting(name) {
            return Ok(());
        } else if !self.image.is_upgrade_finished() {
            format!(
                "{name} needs a higher feature level to change at runtime; upgrade all nodes, then \
                 run `milena cluster features upgrade {MILENA_VERSION}={NEWEST_LEVEL}`"
            )
        } else if operation != ConfigOperation::Set {
            format!("Can't APPEND to or SUBTRACT from {name}. SET the whole list.")
        } else {
            return Ok(());
        };
        Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message))
    }

    /// The list that an operation changes: the override, else the effective value without it.
    fn list_in_force(
        &self,
        resource: &ConfigResource,
        name: &str,
        declaration: &'static ConfigDeclaration,
    ) -> Vec<String> {
        let own = self.image.config_entry(resource.kind, &resource.name, name);
        let own = own.and_then(|value| declaration.normalised(value));
        let inherited = || match resource.kind {
            ConfigResource::BROKER => {
                let set = self.resolver().broker_override(declaration);
                set.or_else(|| declaration.default_value())
            }
            _ => self.resolver().inherited(declaration),
        };
        let list = own.or_else(inherited).unwrap_or_default();
        elements(&list).map(str::to_owned).collect()
    }
}

/// An error with the code that Kafka uses for this type of resource.
fn invalid(resource: &ConfigResource, message: String) -> ControllerError {
    match resource.kind {
        ConfigResource::BROKER | ConfigResource::CLIENT_METRICS => {
            ControllerError::new(ErrorCode::INVALID_REQUEST, message)
        }
        _ => invalid_config(message),
    }
}

fn check_count<'a>(
    resources: impl ExactSizeIterator<Item = &'a ConfigResource> + Clone,
) -> Result<(), ControllerError> {
    let count = |kind: i8| resources.clone().filter(|resource| resource.kind == kind).count();
    let limits = [
        (resources.len(), MAX_CHANGES, "resources"),
        (count(ConfigResource::BROKER), MAX_BROKER_RESOURCES, "brokers"),
        (
            count(ConfigResource::CLIENT_METRICS),
            MAX_METRICS_RESOURCES,
            "client metrics subscriptions",
        ),
    ];
    match limits.into_iter().find(|(count, limit, _)| count > limit) {
        None => Ok(()),
        Some((_, limit, what)) => {
            let message =
                format!("A request may change at most {limit} {what}. Use several requests.");
            Err(ControllerError::new(ErrorCode::POLICY_VIOLATION, message))
        }
    }
}

fn invalid_config(message: String) -> ControllerError {
    ControllerError::new(ErrorCode::INVALID_CONFIG, message)
}

fn declared(kind: i8, name: &str) -> Result<&'static ConfigDeclaration, ControllerError> {
    let near = |known: &[&ConfigDeclaration]| configs::key_hint(name, known);
    let (what, found, known) = match kind {
        ConfigResource::CLIENT_METRICS => {
            let message = || {
                let suggestion = near(configs::of_client_metrics());
                format!("Unknown client metrics configuration: {name}{suggestion}")
            };
            return configs::client_metrics(name)
                .ok_or_else(|| ControllerError::new(ErrorCode::INVALID_REQUEST, message()));
        }
        ConfigResource::TOPIC => ("topic", configs::topic(name), configs::of_topics()),
        ConfigResource::GROUP => ("group", configs::group(name), configs::of_groups()),
        _ => ("broker", configs::broker(name), configs::of_brokers()),
    };
    found
        .ok_or_else(|| invalid_config(format!("Unknown {what} config name: {name}{}", near(known))))
}

/// Checks that a broker key can change at runtime, for all brokers or only for one.
fn check_dynamic(
    declaration: &ConfigDeclaration,
    name: &str,
    resource: &ConfigResource,
) -> Result<(), ControllerError> {
    let rejected = |why: &str| {
        let message = format!("Cannot update these configs dynamically: [{name}]. It {why}.");
        Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message))
    };
    let part = listener_settings::part_of(name);
    match part.map_or(declaration.scope, |_| ConfigUpdateMode::PerBroker) {
        ConfigUpdateMode::ReadOnly | ConfigUpdateMode::Internal => {
            rejected("is only read at startup")
        }
        ConfigUpdateMode::PerBroker if resource.name.is_empty() => {
            rejected("can only be set per broker")
        }
        _ if ["ssl.key.", "ssl.keystore.", "ssl.truststore."]
            .iter()
            .any(|it| name.starts_with(it)) =>
        {
            rejected(&format!("needs the prefix of a listener: listener.name.NAME.{name}"))
        }
        // Two spellings of a listener's name would be two keys for one setting.
        _ if part.is_some() && name != name.to_lowercase() => rejected("must be in lower case"),
        ConfigUpdateMode::PerBroker | ConfigUpdateMode::Cluster => Ok(()),
    }
}

/// All resources of a type that have overrides, for ListConfigResources.
pub fn resources_of_kind(
    image: &crate::metadata::image::MetadataImage,
    kind: i8,
) -> BTreeMap<Text, i8> {
    image
        .config_resources()
        .filter(|resource| resource.kind == kind)
        .map(|resource| (resource.name.clone(), resource.kind))
        .collect()
}

#[cfg(test)]
mod tests {
    use milena_protocol::metadata_record::RegisterControllerRecord;

    use super::*;
    use crate::controller::fixture::broker_record;

    fn set_on_node_7(controller: &Controller, key: &str, value: &str) -> Result<(), ErrorCode> {
        let resource = ConfigResource { kind: ConfigResource::BROKER, name: "7".into() };
        let values = vec![(Text::from(key), Some(Text::from(value)))];
        let mut decided = controller.replace_configs(&[(resource, values)], false);
        decided.response.remove(0).map_err(|error| error.code)
    }

    #[test]
    fn a_dedicated_controller_can_have_its_own_settings() {
        let mut controller = Controller::bootstrapped();
        let record = RegisterControllerRecord { controller_id: NodeId(7), ..Default::default() };
        controller.replay_next(&[record.into()]);
        assert_eq!(set_on_node_7(&controller, "max.connections", "100"), Ok(()));
    }

    #[test]
    fn a_sole_controller_can_have_its_own_settings() {
        let resource = ConfigResource::broker(Text::from("1"));
        assert_eq!(Controller::empty().check_resource(&resource), Ok(()));
    }

    #[test]
    fn a_reference_to_a_config_provider_does_not_become_a_password() {
        let mut controller = Controller::bootstrapped();
        controller.replay_next(&[broker_record(7, 0, true)]);
        let set = |value| set_on_node_7(&controller, "milena.tier.secret.access.key", value);
        assert_eq!(set("a${b}${file:/secrets:key}"), Err(ErrorCode::INVALID_REQUEST));
        assert_eq!(set("a${b}:c"), Ok(()));
    }

    #[test]
    fn a_cordon_needs_its_metadata_version() {
        let mut controller = Controller::empty();
        controller.replay_next(&[broker_record(7, 0, true)]);
        let result = set_on_node_7(&controller, "cordoned.log.dirs", "*");
        assert_eq!(result, Err(ErrorCode::INVALID_CONFIG));
    }

    /// A TLS setting stored by an earlier version must be deletable, or it would forever appear to
    /// be in effect.
    #[test]
    fn what_is_read_at_start_can_still_be_deleted() {
        let resource = ConfigResource { kind: ConfigResource::BROKER, name: Text::default() };
        let name = Text::from("ssl.principal.mapping.rules");
        let stored = resource.record(name.clone(), Some("required".into()));
        let mut controller = Controller::empty();
        controller.replay_next(&[stored]);
        let alter = |operation, value: Option<&str>| {
            let changes = vec![(name.clone(), Some(operation), value.map(Text::from))];
            let alteration = ConfigAlteration { resource: resource.clone(), changes };
            let mut decided = controller.incremental_alter_configs(&[alteration], false);
            (decided.response.remove(0), decided.records.len())
        };
        let (rejected, _) = alter(ConfigOperation::Set, Some("none"));
        assert!(rejected.unwrap_err().message.contains("only read at startup"));
        assert_eq!(alter(ConfigOperation::Delete, None), (Ok(()), 1));
    }
}
