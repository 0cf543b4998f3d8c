//! A link's settings as commands and the REST API take and show them.

use milena_cluster::mirror::name_selector::split_patterns;
use milena_cluster::mirror::settings::LinkSettings;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The settings of a link. One that is absent keeps its value, or the default in a new link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LinkOptions {
    /// The source's bootstrap brokers, as `HOST:PORT[,HOST:PORT]…`.
    pub bootstrap: Option<String>,
    /// A file of client properties in `milena.mirror.config.dir` of every broker; empty for none.
    pub config_file: Option<String>,
    /// Regular expressions for whole topic names at the source.
    pub topics: Option<Vec<String>>,
    pub excluded_topics: Option<Vec<String>>,
    /// Regular expressions for whole group ids.
    pub groups: Option<Vec<String>>,
    pub excluded_groups: Option<Vec<String>>,
    /// Precedes the source's name in the name of each new mirror.
    pub prefix: Option<String>,
    pub copies_acls: Option<bool>,
    pub copies_quotas: Option<bool>,
    /// Whether mirrors keep what the source has deleted.
    pub keeps_history: Option<bool>,
    /// Topic settings that are not copied.
    pub local_settings: Option<Vec<String>>,
    /// The replication factor of new mirrors; -1 for this cluster's default.
    pub replication_factor: Option<i16>,
    /// The most that all brokers together fetch; 0 for no limit.
    pub bytes_per_second: Option<u64>,
    /// The most connections from one broker to one broker of the source.
    pub connections: Option<u16>,
}

impl LinkOptions {
    /// Returns `base` with these options. An empty text in a list is dropped, which clears a list.
    pub fn applied_to(&self, base: LinkSettings) -> LinkSettings {
        let list = |given: Option<Vec<String>>, known| given.map_or(known, |it| split(&it, false));
        let ids = |given: Option<Vec<String>>, known| given.map_or(known, |it| split(&it, true));
        let given = self.clone();
        LinkSettings {
            bootstrap: given.bootstrap.unwrap_or(base.bootstrap),
            config_file: given.config_file.or(base.config_file).filter(|it| !it.is_empty()),
            topics: list(given.topics, base.topics),
            excluded_topics: list(given.excluded_topics, base.excluded_topics),
            groups: ids(given.groups, base.groups),
            excluded_groups: ids(given.excluded_groups, base.excluded_groups),
            prefix: given.prefix.unwrap_or(base.prefix),
            copies_acls: given.copies_acls.unwrap_or(base.copies_acls),
            copies_quotas: given.copies_quotas.unwrap_or(base.copies_quotas),
            keeps_history: given.keeps_history.unwrap_or(base.keeps_history),
            local_settings: list(given.local_settings, base.local_settings),
            replication_factor: (given.replication_factor.or(base.replication_factor))
                .filter(|factor| *factor != -1),
            bytes_per_second: (given.bytes_per_second.or(base.bytes_per_second))
                .filter(|rate| *rate != 0),
            connections: given.connections.unwrap_or(base.connections),
        }
    }
}

/// Splits lists with commas. A group id can contain commas, so such a list also stands for itself.
fn split(lists: &[String], is_for_groups: bool) -> Vec<String> {
    let mut patterns = Vec::new();
    for parts in lists.iter().map(|list| split_patterns(list)) {
        if parts.len() > 1 {
            patterns.extend(parts.iter().map(|part| part.trim().to_owned()));
        }
        patterns.extend((parts.len() == 1 || is_for_groups).then(|| parts.join("[,]")));
    }
    patterns.retain(|pattern| !pattern.is_empty());
    patterns
}

impl From<LinkSettings> for LinkOptions {
    fn from(settings: LinkSettings) -> Self {
        Self {
            bootstrap: Some(settings.bootstrap),
            config_file: settings.config_file,
            topics: Some(settings.topics),
            excluded_topics: Some(settings.excluded_topics),
            groups: Some(settings.groups),
            excluded_groups: Some(settings.excluded_groups),
            prefix: Some(settings.prefix),
            copies_acls: Some(settings.copies_acls),
            copies_quotas: Some(settings.copies_quotas),
            keeps_history: Some(settings.keeps_history),
            local_settings: Some(settings.local_settings),
            replication_factor: settings.replication_factor,
            bytes_per_second: settings.bytes_per_second,
            connections: Some(settings.connections),
        }
    }
}
