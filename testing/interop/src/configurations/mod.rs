//! Suite `configurations`: Milena starts with existing configurations for Apache Kafka.
//!
//! They are Kafka's own files, the environments of its images, and those that Strimzi generates.
//! Only ports, paths and host names differ. With each of them Milena must start, use the settings,
//! and accept a record. Configurations whose keystores or users are missing here must be rejected,
//! and must work once their listeners are plaintext.

mod files;
mod images;
mod node;
mod strimzi;
mod suite;

pub use suite::run;

/// Keys or variables with their values. `{data}` is the node's directory, `{9092}` the port that
/// replaces 9092 on this node, and `{2:9092}` the one on the second node.
type SettingsTemplate = &'static [(&'static str, &'static str)];

/// A configuration. Its settings come in parts, since several nodes or configurations share most of
/// them.
#[derive(Clone, Copy)]
struct KafkaConfiguration {
    /// The source of the configuration.
    name: &'static str,
    /// The settings file of every node; if it is empty, there is none.
    file: &'static [SettingsTemplate],
    /// The environment of every node.
    environment: &'static [SettingsTemplate],
    /// Additional settings of each node, in its file if there is one, or else in its environment.
    nodes: &'static [&'static [SettingsTemplate]],
    /// The key that the startup error names, if the configuration needs keystores or users.
    refusal: Option<&'static str>,
}

/// One node without settings.
const NONE: KafkaConfiguration =
    KafkaConfiguration { name: "", file: &[], environment: &[], nodes: &[&[]], refusal: None };
