//! The purposes of connections to other nodes.
//!
//! Responses arrive in request order, so requests that may wait at the other node have separate
//! connections.

use std::time::Duration;

use milena_client::connection::{ConnectionOptions, Transport};
use milena_cluster::configs::broker_keys;
use milena_protocol::ids::NodeId;
use milena_runtime::config::Config;

/// A quorum fetch returns a chunk of the log or of a snapshot, plus at most one batch.
const MAX_QUORUM_RESPONSE_BYTES: usize = 64 << 20;
/// The largest share state has five million finished batches of 20 bytes, and three million failed
/// ones of 30 bytes.
const MAX_SHARE_STATE_BYTES: usize = 256 << 20;

/// The purpose of a connection to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerPurpose {
    /// Votes, metadata and snapshots between the members of the metadata quorum.
    Quorum,
    /// Requests to the active controller.
    ActiveController,
    /// Probes of an active controller that has become silent.
    ControllerProbe,
    /// Requests for the problems of dedicated controllers.
    ControllerStatus,
    /// Probes of a broker that has become silent.
    BrokerProbe,
    /// Fetches of partitions that this broker follows.
    Replication,
    /// Queries of the log cleaner to the other replicas of a partition.
    LogCleaner,
    /// Fetches of damaged ranges from other replicas.
    Repair,
    /// Transaction markers for the leaders of partitions.
    TxnMarkers,
    /// Transaction partitions, for the transaction coordinators.
    TxnPartitions,
    /// States of share partitions, for their coordinators.
    ShareStates,
    /// Reads of coordinator partitions, to migrate groups and transactional ids.
    KeyMigration,
    /// Requests that came over HTTP, for coordinators of groups and leaders of partitions.
    HttpRequests,
    /// Reads of records over HTTP.
    HttpFetch,
    /// Records that were written over HTTP.
    HttpProduce,
    /// Requests for the HTTP workers of share groups.
    HttpQueues,
    /// Cluster changes that were requested over HTTP and take several requests.
    HttpAdministration,
    /// Events for the audit topic.
    Audit,
    /// Dead letters of share groups.
    DeadLetters,
    /// Due records for the `milena.schedule.target` of their topic.
    ScheduleTargets,
    /// Metrics of clients for their topic.
    Metrics,
    /// The requests of ZooKeeper clients, for the leader of that service.
    ZooKeeperRelay,
    /// Reads and changes of the schema registry, for the leader of its topic.
    SchemaRegistry,
    /// The requests of a link's coordinator to its own cluster.
    Mirror,
    /// The check that a new voter serves Vote requests at its advertised address.
    VoterCheck,
    /// The search for voters that have moved.
    VoterSearch,
    /// The check that another broker can be reached at its advertised address.
    Reachability,
    /// Requests of a node that is joining a cluster.
    Join,
    /// Requests between nodes that may all be new.
    Formation,
}

impl PeerPurpose {
    const QUORUM_CLIENT_ID: &str = "milena-quorum";

    /// The client id that new nodes use with each other; they respond to no other client.
    pub const FORMATION_CLIENT_ID: &str = "milena-new-node";

    /// The client id of nodes that check or search for voters.
    pub const VOTERS_CLIENT_ID: &str = "milena-voters";

    /// The client id with which a broker shows another one that it can be reached.
    pub const REACHABILITY_CLIENT_ID: &str = "milena-reachability";

    /// The client id of a node's own requests to the active controller.
    pub fn controller_client_id(node: NodeId) -> String {
        format!("milena-broker-{node}")
    }

    /// Whether a client id is one with which a broker connects to another one.
    pub fn is_broker_client_id(client_id: &str) -> bool {
        let node = client_id.strip_prefix("broker-").and_then(|rest| rest.split_once('-'));
        node.is_some_and(|(node, _)| node.parse::<i32>().is_ok())
            || client_id == Self::REACHABILITY_CLIENT_ID
    }

    /// Whether a client id is that of a broker that writes its own records, and not those of a
    /// caller over HTTP.
    pub fn is_own_writer(client_id: &str) -> bool {
        Self::is_broker_client_id(client_id) && !client_id.ends_with("-producer")
    }

    /// Whether a client id is that of a broker that writes dead letters or due records.
    pub fn is_job_writer(client_id: &str) -> bool {
        Self::is_broker_client_id(client_id)
            && (client_id.ends_with("-dead-letters") || client_id.ends_with("-schedule"))
    }

    /// Whether a client id is that of a follower's fetcher.
    pub fn is_fetcher_client_id(client_id: &str) -> bool {
        client_id.starts_with("broker-") && client_id.ends_with("-fetcher")
    }

    /// Whether a client id is that of a broker or of a member of the quorum.
    pub fn is_node_client_id(client_id: &str) -> bool {
        Self::is_broker_client_id(client_id)
            || client_id.starts_with("milena-broker-")
            || [Self::QUORUM_CLIENT_ID, Self::VOTERS_CLIENT_ID].contains(&client_id)
    }

    pub(super) fn connection_options(self, config: &Config) -> ConnectionOptions {
        let timeout = self.response_timeout(config);
        let mut options = ConnectionOptions {
            client_id: self.client_id(config.node_id.unwrap_or(NodeId::NONE)),
            connect_timeout: timeout,
            request_timeout: timeout,
            ..ConnectionOptions::default()
        };
        match self {
            Self::Quorum => options.max_answer_bytes = MAX_QUORUM_RESPONSE_BYTES,
            Self::ShareStates => options.max_answer_bytes = MAX_SHARE_STATE_BYTES,
            // The first batch of a response can be as large as the request that has written it.
            Self::Replication | Self::Repair | Self::HttpFetch | Self::HttpQueues => {
                options.max_answer_bytes += config.get(broker_keys::SOCKET_REQUEST_MAX_BYTES);
            }
            _ => {}
        }
        options
    }

    pub(super) fn transport(self, config: &Config) -> Transport {
        let key = broker_keys::REPLICA_SOCKET_RECEIVE_BUFFER_BYTES;
        let is_replication = self == Self::Replication;
        let security = match self {
            Self::Quorum
            | Self::ActiveController
            | Self::VoterCheck
            | Self::VoterSearch
            | Self::Formation => &config.peer_security.controllers,
            Self::ControllerProbe | Self::ControllerStatus => &config.peer_security.controllers,
            // Without `--join` the servers are the controllers that the configuration names.
            Self::Join if config.join.is_none() => &config.peer_security.controllers,
            _ => &config.peer_security.brokers,
        };
        Transport {
            receive_buffer_bytes: is_replication.then(|| config.socket_buffer_bytes(key)).flatten(),
            security: security.clone(),
        }
    }

    /// The client id under which the other node logs and counts this one.
    pub fn client_id(self, node: NodeId) -> String {
        match self {
            Self::Quorum => Self::QUORUM_CLIENT_ID.to_owned(),
            Self::ActiveController => Self::controller_client_id(node),
            Self::ControllerProbe | Self::BrokerProbe => format!("broker-{node}-probe"),
            Self::ControllerStatus => format!("broker-{node}-status"),
            Self::Replication => format!("broker-{node}-fetcher"),
            Self::LogCleaner => format!("broker-{node}-log-cleaner"),
            Self::Repair => format!("broker-{node}-repair"),
            Self::TxnMarkers => format!("broker-{node}-markers"),
            Self::TxnPartitions => format!("broker-{node}-additions"),
            Self::ShareStates => format!("broker-{node}-share-states"),
            Self::KeyMigration => format!("broker-{node}-key-migration"),
            Self::HttpRequests => format!("broker-{node}-questions"),
            Self::HttpFetch => format!("broker-{node}-records"),
            Self::HttpProduce => format!("broker-{node}-producer"),
            Self::HttpAdministration => format!("broker-{node}-administration"),
            Self::HttpQueues => format!("broker-{node}-http-workers"),
            Self::Audit => format!("broker-{node}-audit"),
            Self::DeadLetters => format!("broker-{node}-dead-letters"),
            Self::ScheduleTargets => format!("broker-{node}-schedule"),
            Self::Metrics => format!("broker-{node}-client-metrics"),
            Self::ZooKeeperRelay => format!("broker-{node}-zookeeper"),
            Self::SchemaRegistry => format!("broker-{node}-schema-registry"),
            Self::Mirror => format!("broker-{node}-mirror"),
            Self::VoterCheck | Self::VoterSearch => Self::VOTERS_CLIENT_ID.to_owned(),
            Self::Reachability => Self::REACHABILITY_CLIENT_ID.to_owned(),
            Self::Join => "milena-join".to_owned(),
            Self::Formation => Self::FORMATION_CLIENT_ID.to_owned(),
        }
    }

    fn response_timeout(self, config: &Config) -> Duration {
        match self {
            Self::Quorum => config.get(broker_keys::CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS),
            Self::ActiveController => config.get(broker_keys::REQUEST_TIMEOUT_MS),
            Self::Replication => config.get(broker_keys::REPLICA_SOCKET_TIMEOUT_MS),
            Self::LogCleaner | Self::KeyMigration | Self::ControllerStatus => {
                Duration::from_secs(5)
            }
            // A leader waits 10 s itself until markers are replicated.
            Self::TxnMarkers => Duration::from_secs(15),
            Self::TxnPartitions | Self::HttpRequests | Self::Join | Self::Reachability => {
                Duration::from_secs(5)
            }
            Self::ControllerProbe | Self::BrokerProbe => Duration::from_secs(5),
            // A coordinator waits 5 s itself until a state is replicated.
            Self::ShareStates => Duration::from_secs(10),
            // The leader delays a poll for at most 1.5 s.
            Self::ZooKeeperRelay => Duration::from_secs(3),
            // The leader delays a fetch or a change for at most 10 s.
            Self::SchemaRegistry => Duration::from_secs(15),
            // The controller may have to be elected first.
            Self::HttpAdministration => Duration::from_secs(30),
            // The leader may have to read from its disk.
            Self::HttpFetch
            | Self::HttpProduce
            | Self::HttpQueues
            | Self::Repair
            | Self::Audit
            | Self::DeadLetters
            | Self::ScheduleTargets
            | Self::Mirror
            | Self::Metrics => Duration::from_secs(15),
            Self::VoterCheck | Self::VoterSearch | Self::Formation => Duration::from_secs(1),
        }
    }
}
