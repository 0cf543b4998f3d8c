//! The topics and clients of every run.

/// The topic that writers produce to.
pub const TOPIC: &str = "orders";

/// The topic that copiers produce to.
pub const COPIES: &str = "copies";

/// The topics that clients produce to. By the end of a run, every broker has a replica of each.
pub(crate) const CLIENT_TOPICS: [&str; 2] = [TOPIC, COPIES];

/// The coordinators' internal topics.
pub(crate) const COORDINATOR_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

pub(crate) const TOPIC_COUNT: usize = CLIENT_TOPICS.len() + COORDINATOR_TOPICS.len();

/// The log of the ZooKeeper service, in the runs that have it. It has one partition.
pub(crate) const ZOOKEEPER_TOPIC: &str = "__milena_zookeeper";

/// The number of partitions per topic.
pub const PARTITIONS: i32 = 2;

/// The number of writers.
pub const WRITERS: usize = 2;

/// The number of readers, which consume throughout the run.
pub const READERS: usize = 2;
/// The number of copiers.
pub const COPIERS: usize = 2;
/// The number of auditors.
pub const AUDITORS: usize = 2;
/// The number of ZooKeeper clients, in the runs that have the service.
pub const ZNODE_WRITERS: usize = 2;
