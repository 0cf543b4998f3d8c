//! Which topics and topic settings can be copied.

use milena_base::collections::OrdMap;

use super::settings::LinkSettings;
use crate::configs;

/// The settings that decide which records a topic keeps and accepts. They are copied even where
/// the source inherits them, because the defaults here may differ.
const ALWAYS_COPIED: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
/// The starts of the settings that depend on a cluster's brokers, disks and bucket.
const NEVER_COPIED: [&str; 7] = [
    "follower.replication.",
    "internal.",
    "leader.replication.",
    "local.retention.",
    "min.insync.replicas",
    "remote.",
    "unclean.leader.election.enable",
];
/// The settings that a link with [`LinkSettings::keeps_history`] leaves to the operator.
pub const RETENTION_SETTINGS: [&str; 2] = ["retention.bytes", "retention.ms"];

/// Whether a topic holds a cluster's own state, which means nothing in another cluster.
pub fn is_internal_topic(name: &str) -> bool {
    name.starts_with("__")
}

/// One setting of a topic at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSetting {
    pub key: String,
    pub value: String,
    /// Whether the topic overrides its broker's default.
    pub is_override: bool,
}

/// The settings of a mirror that follow from its source's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopiedSettings {
    /// The overrides, in canonical form.
    pub overrides: OrdMap<String, String>,
    /// The source's overrides that are unknown or invalid here, as `key=value`.
    pub unsupported: Vec<String>,
}

impl CopiedSettings {
    pub fn of(link: &LinkSettings, source: &[SourceSetting]) -> Self {
        let mut copied = Self::default();
        for SourceSetting { key, value, is_override } in source {
            if !is_copied(link, key) || !(*is_override || ALWAYS_COPIED.contains(&key.as_str())) {
                continue;
            }
            match configs::topic(key).and_then(|it| it.check_value(value).ok()) {
                Some(value) => drop(copied.overrides.insert(key.clone(), value.into_owned())),
                None => copied.unsupported.push(format!("{key}={value}")),
            }
        }
        copied
    }
}

/// Whether a link keeps a setting of its mirrors equal to the source's.
pub fn is_copied(link: &LinkSettings, key: &str) -> bool {
    let is_local = NEVER_COPIED.iter().any(|start| key.starts_with(start))
        || link.local_settings.iter().any(|local| local == key)
        || (link.keeps_history && RETENTION_SETTINGS.contains(&key));
    !is_local
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(link: &LinkSettings, source: &[(&str, &str, bool)]) -> CopiedSettings {
        let setting = |(key, value, is_override): &(&str, &str, bool)| SourceSetting {
            key: (*key).to_owned(),
            value: (*value).to_owned(),
            is_override: *is_override,
        };
        CopiedSettings::of(link, &source.iter().map(setting).collect::<Vec<_>>())
    }

    /// A shorter default here would delete records that the source keeps.
    #[test]
    fn an_inherited_retention_is_copied_unless_the_link_keeps_history() {
        let source = [("retention.ms", "-1", false), ("segment.ms", "5", false)];
        let copied = copy(&LinkSettings::default(), &source);
        assert_eq!(copied.overrides.keys().collect::<Vec<_>>(), ["retention.ms"]);
        let archive = LinkSettings { keeps_history: true, ..LinkSettings::default() };
        assert_eq!(copy(&archive, &source), CopiedSettings::default());
    }

    #[test]
    fn an_unknown_override_is_reported_and_a_local_one_is_ignored() {
        let source = [("vendor.key", "1", true), ("min.insync.replicas", "3", true)];
        let copied = copy(&LinkSettings::default(), &source);
        assert_eq!((copied.overrides.len(), copied.unsupported), (0, vec!["vendor.key=1".into()]));
    }
}
