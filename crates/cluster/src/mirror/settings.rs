//! What an operator chooses for a link.

use serde::{Deserialize, Serialize};

use super::name_selector::NameSelector;
use crate::configs;
use crate::metadata::topic_names::is_valid_name;

/// The most connections from one broker to one broker of the source.
pub const MAX_CONNECTIONS: u16 = 64;
const MAX_NAME_BYTES: usize = 64;
const MAX_BOOTSTRAP_BYTES: usize = 4096;
const MIN_BYTES_PER_SECOND: u64 = 1024;

/// The settings of a link. They contain no credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkSettings {
    /// The source's bootstrap brokers, as `HOST:PORT[,HOST:PORT]…`.
    pub bootstrap: String,
    /// A file of client properties in `milena.mirror.config.dir` of every broker.
    pub config_file: Option<String>,
    /// Regular expressions for whole topic names at the source.
    pub topics: Vec<String>,
    pub excluded_topics: Vec<String>,
    /// Regular expressions for whole group ids.
    pub groups: Vec<String>,
    pub excluded_groups: Vec<String>,
    /// Precedes the source's name in the name of each new mirror.
    pub prefix: String,
    pub copies_acls: bool,
    pub copies_quotas: bool,
    /// Whether mirrors keep what the source has deleted. Neither its log start offsets nor its
    /// retention settings are followed then, and new mirrors have unlimited retention.
    pub keeps_history: bool,
    /// Topic settings that are not copied.
    pub local_settings: Vec<String>,
    /// The replication factor of new mirrors; `None` for this cluster's default.
    pub replication_factor: Option<i16>,
    /// The most that all brokers together fetch, in bytes per second.
    pub bytes_per_second: Option<u64>,
    /// The most connections from one broker to one broker of the source.
    pub connections: u16,
}

impl Default for LinkSettings {
    fn default() -> Self {
        Self {
            bootstrap: String::new(),
            config_file: None,
            topics: vec![".*".to_owned()],
            excluded_topics: Vec::new(),
            groups: vec![".*".to_owned()],
            excluded_groups: Vec::new(),
            prefix: String::new(),
            copies_acls: false,
            copies_quotas: false,
            keeps_history: false,
            local_settings: Vec::new(),
            replication_factor: None,
            bytes_per_second: None,
            connections: 4,
        }
    }
}

impl LinkSettings {
    /// Whether they copy ACLs or quotas.
    pub fn copies_access(&self) -> bool {
        self.copies_acls || self.copies_quotas
    }

    /// Whether they copy ACLs or quotas that the `old` ones did not.
    pub fn gains_access(&self, old: &Self) -> bool {
        (self.copies_acls && !old.copies_acls) || (self.copies_quotas && !old.copies_quotas)
    }

    /// Checks the values.
    ///
    /// # Errors
    /// A sentence about the first invalid one. It repeats neither the address nor the file name,
    /// in which a credential may have been pasted.
    pub fn validate(&self) -> Result<(), String> {
        if self.bootstrap.len() > MAX_BOOTSTRAP_BYTES || !self.bootstrap.split(',').all(is_address)
        {
            return Err("The source must be HOST:PORT, or several of those with commas.".into());
        }
        let is_path_character = |it: char| it.is_ascii_alphanumeric() || "._-/".contains(it);
        let is_path = |file: &str| {
            (1..=255).contains(&file.len())
                && file.chars().all(is_path_character)
                && file.split('/').all(|part| part != "..")
        };
        if !self.config_file.as_deref().is_none_or(is_path) {
            return Err("The client properties must be named as a file in \
                        milena.mirror.config.dir, with letters, digits, '.', '_' and '-'."
                .into());
        }
        self.topic_selector()?;
        self.group_selector()?;
        if !self.prefix.is_empty() && !is_valid_name(&format!("{}x", self.prefix)) {
            return Err("The prefix may contain only letters, digits, '.', '_' and '-'.".into());
        }
        let is_unknown = |key: &&String| configs::topic(key).or(configs::group(key)).is_none();
        if let Some(key) = self.local_settings.iter().find(is_unknown) {
            return Err(format!("{key:?} is not a topic setting or a group setting."));
        }
        if self.replication_factor.is_some_and(|factor| factor < 1) {
            return Err("The replication factor must be at least 1.".into());
        }
        if self.bytes_per_second.is_some_and(|rate| rate < MIN_BYTES_PER_SECOND) {
            return Err(format!("The rate must be at least {MIN_BYTES_PER_SECOND} bytes/s."));
        }
        if !(1..=MAX_CONNECTIONS).contains(&self.connections) {
            return Err(format!("The number of connections must be 1 to {MAX_CONNECTIONS}."));
        }
        Ok(())
    }

    /// Compiles the topic patterns. The error names an invalid one.
    pub fn topic_selector(&self) -> Result<NameSelector, String> {
        NameSelector::new(&self.topics, &self.excluded_topics)
    }

    /// Compiles the group patterns. The error names an invalid one.
    pub fn group_selector(&self) -> Result<NameSelector, String> {
        NameSelector::new(&self.groups, &self.excluded_groups)
    }
}

fn is_address(address: &str) -> bool {
    let is_host_character = |it: char| it.is_ascii_alphanumeric() || "._-:[]%".contains(it);
    address.trim().rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && host.chars().all(is_host_character) && port.parse::<u16>().is_ok()
    })
}

/// Explains why a source that reports this cluster's id cannot be linked. It may be another
/// cluster: copied settings give two clusters the same ids and even the same advertised addresses.
pub fn describe_same_cluster_id(cluster_id: &str) -> String {
    format!(
        "both ends of the link have the cluster id {cluster_id}, and a link needs two different \
         ids. If the source's address leads to this cluster itself, run the command against the \
         destination, and give the other cluster as the source. If these are two clusters, they \
         were created with the same cluster.id (CLUSTER_ID) or controller.quorum.voters, or from \
         copied disks: create the destination again, on empty data directories and with a \
         cluster.id of its own"
    )
}

/// Checks the name of a link, which appears in metric labels, URLs and commands.
///
/// # Errors
/// A sentence that says what is allowed.
pub fn validate_link_name(name: &str) -> Result<(), String> {
    let starts_well = name.starts_with(|it: char| it.is_ascii_alphanumeric());
    if starts_well && name.len() <= MAX_NAME_BYTES && is_valid_name(name) {
        return Ok(());
    }
    Err(format!(
        "A link's name has at most {MAX_NAME_BYTES} letters, digits, '.', '_' and '-', and starts \
         with a letter or a digit."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(bootstrap: &str, file: Option<&str>) -> LinkSettings {
        let (bootstrap, config_file) = (bootstrap.to_owned(), file.map(str::to_owned));
        LinkSettings { bootstrap, config_file, ..LinkSettings::default() }
    }

    #[test]
    fn usual_addresses_and_files_are_accepted() {
        for bootstrap in ["kafka:9092", "a:1, b.example:2", "[::1]:9092"] {
            assert_eq!(settings(bootstrap, Some("old.properties")).validate(), Ok(()));
        }
    }

    #[test]
    fn a_pasted_credential_is_rejected_and_not_repeated() {
        for invalid in [
            settings("user:hunter2@kafka:9092", None),
            settings("kafka:9092", Some("sasl.password=hunter2")),
            settings("kafka:9092", Some("../hunter2")),
        ] {
            assert!(!invalid.validate().unwrap_err().contains("hunter2"));
        }
    }
}
