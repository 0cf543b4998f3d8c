//! The form in which the suite lists its configurations.

/// Keys or variables with their values. `{data}` is the node's directory, `{9092}` the port that
/// replaces 9092 on this node, and `{2:9092}` the one on the second node.
pub(super) type SettingsTemplate = &'static [(&'static str, &'static str)];

/// A configuration. Its settings come in parts, since several nodes or configurations share most of
/// them.
#[derive(Clone, Copy)]
pub(super) struct KafkaConfiguration {
    pub(super) name: &'static str,
    /// The settings file of every node; if it is empty, there is none.
    pub(super) file: &'static [SettingsTemplate],
    /// The environment of every node.
    pub(super) environment: &'static [SettingsTemplate],
    /// Additional settings of each node, in its file if there is one, or else in its environment.
    pub(super) nodes: &'static [&'static [SettingsTemplate]],
    /// The key that the startup error names, if the configuration needs keystores or users.
    pub(super) rejection: Option<&'static str>,
}

/// One node without settings.
pub(super) const NONE: KafkaConfiguration =
    KafkaConfiguration { name: "", file: &[], environment: &[], nodes: &[&[]], rejection: None };
