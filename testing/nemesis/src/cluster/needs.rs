//! What the workloads and faults of a run require of its cluster, whatever the topology.

#[derive(Clone, Debug, Default)]
pub struct ClusterNeeds {
    /// Settings of every node, as `KEY=VALUE`. The last one of a key applies.
    pub settings: Vec<String>,
    /// An object store with a bucket for the first cluster.
    pub store: bool,
    /// A schema registry listener on each broker.
    pub registry: bool,
    /// A ZooKeeper listener on each broker.
    pub zookeeper: bool,
    /// The size of a second cluster, with the same network and kind of security.
    pub mirror_nodes: usize,
    /// Voters and their addresses can change.
    pub dynamic_quorum: bool,
    /// An unused address for each role.
    pub spare_address: bool,
    /// A wall clock for each node.
    pub own_clocks: bool,
    /// A file system for each data directory.
    pub volumes: bool,
    /// A network namespace for each node.
    pub faulty_network: bool,
    /// The nodes run with `--secure`.
    pub built_in_ca: bool,
}
