//! The resources that have configurations, with their paths and names.

use milena_broker::access::AclResource;
use milena_client::admin::{ConfigResource, Resource};
use milena_protocol::ids::NodeId;

use crate::context::resource::encode_path_segment;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigTarget {
    Topic(String),
    Broker(i32),
    /// The cluster-wide defaults of all brokers.
    AllBrokers,
    /// A group of any kind, which need not exist.
    Group(String),
}

impl ConfigTarget {
    pub fn resource(&self) -> ConfigResource {
        match self {
            Self::Topic(name) => (&Resource::Topic(name.clone())).into(),
            Self::Broker(id) => (&Resource::Broker(NodeId(*id))).into(),
            Self::AllBrokers => (&Resource::AllBrokers).into(),
            Self::Group(id) => ConfigResource::group(id),
        }
    }

    pub fn acl_resource(&self) -> AclResource<'_> {
        match self {
            Self::Topic(name) => AclResource::Topic(name),
            Self::Broker(_) | Self::AllBrokers => AclResource::Cluster,
            Self::Group(id) => AclResource::Group(id),
        }
    }

    /// Returns the path relative to the cluster.
    pub fn path(&self) -> String {
        match self {
            Self::Topic(name) => format!("/topics/{name}/configs"),
            Self::Broker(id) => format!("/brokers/{id}/configs"),
            Self::AllBrokers => "/broker-configs".to_owned(),
            Self::Group(id) => format!("/groups/{}/configs", encode_path_segment(id)),
        }
    }

    /// Returns Confluent's resource name for one configuration, relative to the cluster.
    pub fn config_name(&self, config: &str) -> String {
        match self {
            Self::Topic(name) => format!("/topic={name}/config={config}"),
            Self::Broker(id) => format!("/broker={id}/config={config}"),
            Self::AllBrokers => format!("/broker-config={config}"),
            Self::Group(id) => format!("/group={}/config={config}", encode_path_segment(id)),
        }
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Self::Topic(_) => "KafkaTopicConfig",
            Self::Broker(_) => "KafkaBrokerConfig",
            Self::AllBrokers => "KafkaClusterConfig",
            Self::Group(_) => "KafkaGroupConfig",
        }
    }

    pub fn list_kind(&self) -> &'static str {
        match self {
            Self::Topic(_) => "KafkaTopicConfigList",
            Self::Broker(_) => "KafkaBrokerConfigList",
            Self::AllBrokers => "KafkaClusterConfigList",
            Self::Group(_) => "KafkaGroupConfigList",
        }
    }
}
