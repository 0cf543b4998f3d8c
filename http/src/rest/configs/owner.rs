//! The resources that have configurations, with their paths and names.

use milena_broker::security::AclResource;
use milena_cluster::metadata::image::ConfigResource;

/// The resource type of brokers in Kafka's protocol. An empty resource name means all brokers.
const BROKER: i8 = 4;

/// A resource that has configurations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigTarget {
    Topic(String),
    Broker(i32),
    /// The cluster-wide defaults of all brokers.
    AllBrokers,
}

impl ConfigTarget {
    /// Returns the resource type in the Kafka protocol.
    #[must_use]
    pub fn resource_type(&self) -> i8 {
        match self {
            Self::Topic(_) => ConfigResource::TOPIC,
            Self::Broker(_) | Self::AllBrokers => BROKER,
        }
    }

    /// Returns the resource name in the Kafka protocol.
    #[must_use]
    pub fn resource_name(&self) -> String {
        match self {
            Self::Topic(name) => name.clone(),
            Self::Broker(id) => id.to_string(),
            Self::AllBrokers => String::new(),
        }
    }

    /// Returns the ACL resource that controls access to these configurations.
    #[must_use]
    pub fn acl_resource(&self) -> AclResource<'_> {
        match self {
            Self::Topic(name) => AclResource::Topic(name),
            Self::Broker(_) | Self::AllBrokers => AclResource::Cluster,
        }
    }

    /// Returns the path relative to the cluster.
    #[must_use]
    pub fn path(&self) -> String {
        match self {
            Self::Topic(name) => format!("/topics/{name}/configs"),
            Self::Broker(id) => format!("/brokers/{id}/configs"),
            Self::AllBrokers => "/broker-configs".to_owned(),
        }
    }

    /// Returns Confluent's resource name for one configuration, relative to the cluster.
    #[must_use]
    pub fn config_name(&self, config: &str) -> String {
        match self {
            Self::Topic(name) => format!("/topic={name}/config={config}"),
            Self::Broker(id) => format!("/broker={id}/config={config}"),
            Self::AllBrokers => format!("/broker-config={config}"),
        }
    }

    /// The `kind` of one configuration.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Topic(_) => "KafkaTopicConfig",
            Self::Broker(_) => "KafkaBrokerConfig",
            Self::AllBrokers => "KafkaClusterConfig",
        }
    }

    /// The `kind` of a list of configurations.
    #[must_use]
    pub fn list_kind(&self) -> &'static str {
        match self {
            Self::Topic(_) => "KafkaTopicConfigList",
            Self::Broker(_) => "KafkaBrokerConfigList",
            Self::AllBrokers => "KafkaClusterConfigList",
        }
    }

    /// Describes the resource for use in a message.
    #[must_use]
    pub fn in_words(&self) -> String {
        match self {
            Self::Topic(name) => format!("topic {name}"),
            Self::Broker(id) => format!("broker {id}"),
            Self::AllBrokers => "all brokers".to_owned(),
        }
    }
}
