//! The arguments that several mirror commands share.

use clap::Args;
use milena_admin::mirror::options::LinkOptions;
use milena_cluster::mirror::settings::validate_link_name;
use milena_reports::format::setting::parse_size;

use crate::connect::Connect;

/// A link, and the cluster that has it.
#[derive(Args, Clone, Debug)]
pub struct LinkTarget {
    /// The name of the link.
    #[arg(value_parser = link_name)]
    pub name: String,
    /// Prints JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub connect: Connect,
}

/// Some topics of a link, or all.
#[derive(Args, Clone, Debug)]
pub struct TopicSelection {
    /// Only this topic, by its name in this cluster. Can be repeated.
    #[arg(long = "topic", value_name = "TOPIC")]
    pub topics: Vec<String>,
}

impl TopicSelection {
    /// Names the selection in a sentence.
    pub fn describe(&self, link: &str) -> String {
        match self.topics.is_empty() {
            true => format!("all topics of link {link}"),
            false => format!("{} of link {link}", self.topics.join(", ")),
        }
    }

    /// The arguments that select the same topics in another command.
    pub fn arguments(&self) -> String {
        self.topics.iter().flat_map(|topic| [" --topic ", topic]).collect()
    }
}

/// The settings of a link, apart from the source's address.
#[derive(Args, Clone, Debug)]
pub struct LinkArguments {
    /// The client properties (security.protocol, ssl.*, sasl.*) for the source: the name of a file
    /// in milena.mirror.config.dir on every broker.
    #[arg(long, value_name = "FILE")]
    source_config: Option<String>,
    /// Copies the topics whose whole name matches. Repeat it, or use commas. By default all.
    #[arg(long, value_name = "REGEX")]
    topics: Option<Vec<String>>,
    /// Leaves out the topics whose whole name matches. Repeat it, or use commas.
    #[arg(long, value_name = "REGEX")]
    exclude_topics: Option<Vec<String>>,
    /// Copies the offsets of the groups whose whole id matches. Repeat it, or use commas. By
    /// default all.
    #[arg(long, value_name = "REGEX")]
    groups: Option<Vec<String>>,
    /// Leaves out the groups whose whole id matches. Repeat it, or use commas.
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Option<Vec<String>>,
    /// Precedes the source's name in the name of each new mirror.
    #[arg(long)]
    prefix: Option<String>,
    /// Copies ACLs.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true")]
    acls: Option<bool>,
    /// Copies quotas.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true")]
    quotas: Option<bool>,
    /// Keeps records that the source has deleted. New mirrors get unlimited retention.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true")]
    keep_history: Option<bool>,
    /// A topic or group setting that is not copied. Can be repeated.
    #[arg(long, value_name = "KEY")]
    local_setting: Option<Vec<String>>,
    /// The replication factor of new mirrors. By default, or with -1, this cluster's default.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    replication_factor: Option<i16>,
    /// The most that all brokers together fetch per second, such as 50MB. 0 removes the limit.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    rate: Option<u64>,
    /// The most connections from one broker to one broker of the source. By default 4.
    #[arg(long, value_name = "N")]
    connections: Option<u16>,
    /// Checks the source and shows what would be copied, but changes nothing.
    #[arg(long)]
    pub dry_run: bool,
}

impl LinkArguments {
    pub fn options(&self, from: Option<&str>) -> LinkOptions {
        let given = self.clone();
        LinkOptions {
            bootstrap: from.map(str::to_owned),
            config_file: given.source_config,
            topics: given.topics,
            excluded_topics: given.exclude_topics,
            groups: given.groups,
            excluded_groups: given.exclude_groups,
            prefix: given.prefix,
            copies_acls: given.acls,
            copies_quotas: given.quotas,
            keeps_history: given.keep_history,
            local_settings: given.local_setting,
            replication_factor: given.replication_factor,
            bytes_per_second: given.rate,
            connections: given.connections,
        }
    }
}

/// Parses the addresses of a source.
pub fn source_address(text: &str) -> Result<String, String> {
    let parsed = crate::address::bootstrap(text);
    parsed.map_err(|error| error.replace("--command-config", "a file of client properties"))
}

fn link_name(text: &str) -> Result<String, String> {
    validate_link_name(text).map(|()| text.to_owned())
}

fn rate(text: &str) -> Result<u64, String> {
    let bytes = parse_size(text.trim_end_matches("/s")).and_then(|it| u64::try_from(it).ok());
    bytes.ok_or_else(|| "use a size per second, such as 50MB or 1GiB".to_owned())
}
