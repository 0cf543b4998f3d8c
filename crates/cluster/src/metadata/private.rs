//! Metadata that only Milena has.
//!
//! It is stored as config records of resources that no API can read or change. Apache Kafka
//! keeps such records without reading them. Kafka's resource types are powers of two.
//!
//! A value that cannot be read is damaged, or of a later release. Its reader substitutes the value
//! that permits the least, and `crate::unreadable` lists it for the health check.

use std::sync::Arc;

use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;
use milena_protocol::metadata_record::{ConfigRecord, MetadataRecord};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::image::{ConfigOverrides, ConfigResource, MetadataImage};

/// The balancer's orders; see `balance::ledger`. Each topic has another resource of this type.
pub const BALANCER: PrivateResource<'_> = PrivateResource { kind: 101, name: "cluster" };
/// The state of mirroring; see `mirror::ledger`, which has further resources of this type.
pub const MIRROR: PrivateResource<'_> = PrivateResource { kind: 102, name: "cluster" };
/// Each topic that grows with the cluster has a resource of this type; see `metadata::growth`.
pub const GROWTH: PrivateResource<'_> = PrivateResource { kind: 103, name: "" };
/// Settings from the brokers' files; see `configs::shared_settings`. With this type, a change
/// reconfigures all topics.
pub const SHARED_SETTINGS: PrivateResource<'_> =
    PrivateResource { kind: ConfigResource::BROKER, name: "-2" };
/// Who has set each schedule target; see `copy_grants`, which has another resource of this type.
pub const COPY_GRANTS: PrivateResource<'_> = PrivateResource { kind: 113, name: "topics" };
/// The namespaces; see `team_records`, which has further resources of this type.
pub const NAMESPACES: PrivateResource<'_> = PrivateResource { kind: 114, name: "namespaces" };
/// Each group of users has a resource of this type; see `team_records`.
pub const USER_GROUPS: PrivateResource<'_> = PrivateResource { kind: 115, name: "" };
/// The cluster's bucket; see `tier::registry`.
pub const BUCKET: PrivateResource<'_> = PrivateResource { kind: 120, name: "" };
/// Each topic name with a pending purge has a resource of this type; see `purge`.
pub const PURGES: PrivateResource<'_> = PrivateResource { kind: 121, name: "" };
/// The CA, the nodes' keys and the join tokens; see `trust::registry`.
pub const TRUST: PrivateResource<'_> = PrivateResource { kind: 127, name: "" };
/// The SCRAM decoy secret, previous passwords and sign-outs. Its broker cannot exist, and Apache
/// Kafka accepts the type.
pub const SCRAM: PrivateResource<'_> = PrivateResource { kind: ConfigResource::BROKER, name: "-1" };

/// Whether a purge of this name is not done, also if its entry is unreadable.
pub fn has_pending_purge(image: &MetadataImage, topic: &str) -> bool {
    PURGES.sibling(topic).entries(image).next().is_some()
}

/// A map of private keys and values in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrivateResource<'a> {
    kind: i8,
    name: &'a str,
}

impl PrivateResource<'_> {
    /// Another resource of the same type.
    pub const fn sibling(self, name: &str) -> PrivateResource<'_> {
        PrivateResource { kind: self.kind, name }
    }

    /// The other resources of the same type, by name.
    pub fn siblings(self, image: &MetadataImage) -> impl Iterator<Item = (&str, &ConfigOverrides)> {
        let all =
            image.configs().filter(move |(it, _)| it.kind == self.kind && it.name != self.name);
        all.map(|(resource, entries)| (resource.name.as_str(), entries))
    }

    pub fn owns(self, record: &ConfigRecord) -> bool {
        record.resource_type == self.kind && record.resource_name == self.name
    }

    /// The whole map. Images share it for as long as it is unchanged.
    pub fn stored(self, image: &MetadataImage) -> Option<&Arc<ConfigOverrides>> {
        image.config(&ConfigResource { kind: self.kind, name: self.name.into() })
    }

    /// All keys with their values, in order.
    pub fn entries(self, image: &MetadataImage) -> impl Iterator<Item = (&str, &str)> {
        let entries = self.stored(image).into_iter().flat_map(|entries| entries.iter());
        entries.map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub fn text<'i>(self, image: &'i MetadataImage, key: &str) -> Option<&'i str> {
        image.config_entry(self.kind, self.name, key)
    }

    /// The record that sets a key, or removes it.
    pub fn text_record(self, key: &str, value: Option<&str>) -> MetadataRecord {
        MetadataRecord::Config(ConfigRecord {
            resource_type: self.kind,
            resource_name: self.name.into(),
            name: key.into(),
            value: value.map(Text::from),
        })
    }

    /// The record that sets a key to a value in JSON, or removes it.
    pub fn json_record(self, key: &str, value: Option<impl Serialize>) -> MetadataRecord {
        self.text_record(key, value.as_ref().map(to_json).as_deref())
    }
}

/// An entry whose value this release cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableEntry {
    /// What it is, such as `the read-only fence`. It has no value, secret or topic name.
    pub description: String,
    /// The topic that it is about, which may be deleted.
    pub topic_id: Option<Uuid>,
}

impl UnreadableEntry {
    pub(crate) fn new(description: &str) -> Self {
        Self { description: description.to_owned(), topic_id: None }
    }

    pub(crate) fn of_topic(description: &str, topic_id: &str) -> Self {
        Self { topic_id: Uuid::parse(topic_id), ..Self::new(description) }
    }
}

/// Returns `None` if the value is unreadable, which the caller must not take for absent.
pub(crate) fn from_json<T: DeserializeOwned>(json: &str) -> Option<T> {
    serde_json::from_str(json).ok()
}

pub(crate) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("stored values have only strings and integers as map keys")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_name_the_released_resources() {
        let all = [
            (BALANCER, 101, "cluster"),
            (MIRROR, 102, "cluster"),
            (BUCKET, 120, ""),
            (TRUST, 127, ""),
            (SCRAM, 4, "-1"),
        ];
        for (resource, resource_type, name) in all {
            let (resource_name, value) = (name.into(), Some("true".into()));
            let expected = ConfigRecord { resource_type, resource_name, name: "k".into(), value };
            assert_eq!(all.iter().filter(|it| it.0.owns(&expected)).count(), 1);
            assert_eq!(resource.json_record("k", Some(true)), MetadataRecord::Config(expected));
        }
    }
}
