//! The sources of configuration values, with their numbers in DescribeConfigs.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigValueSource {
    Topic = 1,
    /// The override of one broker.
    DynamicBroker = 2,
    /// The override of all brokers.
    DynamicDefaultBroker = 3,
    /// The broker's file, environment or command line.
    StaticBroker = 4,
    Default = 5,
    /// The subscription's own setting.
    ClientMetrics = 7,
    Group = 8,
}
