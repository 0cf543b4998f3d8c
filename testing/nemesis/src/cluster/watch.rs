//! Polls each broker for its view of the cluster several times a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_client::ClientError;
use milena_client::connection::{Connection, ConnectionOptions};
use milena_protocol::api::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumRequest, DescribeQuorumTopic,
};
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::access::ClusterAccess;
use super::plan::{ClusterNode, NodeId};

const PERIOD: Duration = Duration::from_millis(50);
/// How long to wait for a response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A partition as a node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    pub index: i32,
    pub leader: Option<NodeId>,
    /// The nodes that have a replica.
    pub replicas: Vec<NodeId>,
    /// The nodes whose replica is in sync.
    pub isr: Vec<NodeId>,
}

/// The cluster as a node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// The leader of the metadata quorum.
    pub controller: Option<NodeId>,
    pub partitions: Vec<PartitionView>,
}

/// The latest view from each node. An unresponsive node has none.
#[derive(Clone, Debug, Default)]
pub struct ClusterWatcher {
    views: Arc<Mutex<BTreeMap<NodeId, ClusterView>>>,
    /// When a fault last hit each node. Responses to earlier requests are ignored.
    forgotten_at: Arc<Mutex<BTreeMap<NodeId, Instant>>>,
    addresses: Arc<Mutex<BTreeMap<NodeId, String>>>,
}

impl ClusterWatcher {
    /// Starts polling each broker about a topic, for as long as the runtime lives.
    pub fn begin(
        runtime: &Handle,
        access: &ClusterAccess,
        nodes: &[ClusterNode],
        topic: &str,
        slowdown: u32,
    ) -> Self {
        let watch = Self::default();
        watch.update_addresses(nodes);
        let period = PERIOD * slowdown;
        for node in nodes.iter().filter(|node| node.is_broker) {
            runtime.spawn(follow(watch.clone(), access.clone(), node.id, topic.into(), period));
        }
        watch
    }

    /// Sets the addresses for new connections to the nodes.
    pub fn update_addresses(&self, nodes: &[ClusterNode]) {
        let brokers = nodes.iter().filter(|node| node.is_broker);
        let addresses = brokers.map(|node| (node.id, node.client_address().to_string()));
        *self.addresses.lock() = addresses.collect();
    }

    /// Discards a node's view because a fault has hit the node.
    pub fn forget(&self, id: NodeId) {
        let mut views = self.views.lock();
        self.forgotten_at.lock().insert(id, Instant::now());
        views.remove(&id);
    }

    fn learn(&self, id: NodeId, requested_at: Instant, view: ClusterView) {
        let mut views = self.views.lock();
        if self.forgotten_at.lock().get(&id).is_none_or(|forgotten_at| requested_at > *forgotten_at)
        {
            views.insert(id, view);
        }
    }

    pub fn views(&self) -> BTreeMap<NodeId, ClusterView> {
        self.views.lock().clone()
    }

    /// Returns the quorum leader that most nodes report, ignoring the view of `except`.
    pub fn controller(&self, except: Option<NodeId>) -> Option<NodeId> {
        let mut named: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (id, view) in &*self.views.lock() {
            if Some(*id) != except
                && let Some(controller) = view.controller
            {
                *named.entry(controller).or_default() += 1;
            }
        }
        named.into_iter().max_by_key(|(_, count)| *count).map(|(id, _)| id)
    }

    /// Returns the partitions that a node leads, according to its own view or else another node's.
    pub fn led_by(&self, id: NodeId) -> Vec<i32> {
        let views = self.views.lock();
        let Some(view) = views.get(&id).or_else(|| views.values().next()) else {
            return Vec::new();
        };
        let led = view.partitions.iter().filter(|partition| partition.leader == Some(id));
        led.map(|partition| partition.index).collect()
    }

    pub fn followed_by(&self, id: NodeId) -> Vec<i32> {
        let views = self.views.lock();
        let partitions = views.values().next().map(|view| view.partitions.as_slice());
        let is_copy = |it: &&PartitionView| it.leader != Some(id) && it.replicas.contains(&id);
        let copies = partitions.unwrap_or_default().iter().filter(is_copy);
        copies.map(|partition| partition.index).collect()
    }

    pub fn leader(&self, index: i32) -> Option<NodeId> {
        let views = self.views.lock();
        let partitions = views.values().flat_map(|view| &view.partitions);
        partitions.filter(|partition| partition.index == index).find_map(|it| it.leader)
    }

    /// Returns whether a node responds, and all other responding nodes report its replicas in sync.
    /// A dedicated controller has no replicas, and counts once the quorum has a leader.
    pub fn is_in_sync(&self, id: NodeId) -> bool {
        if !self.addresses.lock().contains_key(&id) {
            return self.controller(None).is_some();
        }
        let views = self.views.lock();
        let mut others = views.iter().filter(|(other, _)| views.len() == 1 || **other != id);
        let is_in_sync = |view: &ClusterView| {
            let mut copies = view.partitions.iter().filter(|it| it.replicas.contains(&id));
            copies.all(|partition| partition.isr.contains(&id))
        };
        views.contains_key(&id) && others.all(|(_, view)| is_in_sync(view))
    }

    /// Returns whether all brokers respond, agree on all leaders, and report every replica in
    /// sync.
    pub fn is_fully_replicated(&self) -> bool {
        let views = self.views.lock();
        let is_whole = |view: &ClusterView| {
            let is_led = |partition: &PartitionView| {
                partition.leader.is_some() && partition.isr.len() == partition.replicas.len()
            };
            !view.partitions.is_empty()
                && view.controller.is_some()
                && view.partitions.iter().all(is_led)
        };
        let leaders = |view: &ClusterView| -> Vec<Option<NodeId>> {
            view.partitions.iter().map(|partition| partition.leader).collect()
        };
        let mut agreed = views.values().map(|view| (view.controller, leaders(view)));
        let first = agreed.next();
        views.len() == self.addresses.lock().len()
            && views.values().all(is_whole)
            && agreed.all(|other| Some(other) == first)
    }
}

async fn follow(
    watch: ClusterWatcher,
    access: ClusterAccess,
    id: NodeId,
    topic: String,
    period: Duration,
) {
    let options = ConnectionOptions {
        connect_timeout: TIMEOUT,
        request_timeout: TIMEOUT,
        ..access.connection_options()
    };
    let transport = access.transport();
    loop {
        let address = watch.addresses.lock().get(&id).cloned().unwrap_or_default();
        if let Ok(connection) = Connection::open_over(&address, options.clone(), &transport).await {
            loop {
                let requested_at = Instant::now();
                let Ok(view) = ask(&connection, &topic).await else { break };
                watch.learn(id, requested_at, view);
                tokio::time::sleep(period).await;
            }
        }
        watch.views.lock().remove(&id);
        tokio::time::sleep(period).await;
    }
}

async fn ask(connection: &Connection, topic: &str) -> Result<ClusterView, ClientError> {
    let (controller, partitions) =
        tokio::join!(controller(connection), partitions(connection, topic));
    Ok(ClusterView { controller: controller?, partitions: partitions? })
}

async fn controller(connection: &Connection) -> Result<Option<NodeId>, ClientError> {
    let response = connection.ask(&quorum_request()).await?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let led = partition.filter(|partition| partition.error_code == ErrorCode::NONE);
    Ok(led.and_then(|partition| known(partition.leader_id.0)))
}

async fn partitions(
    connection: &Connection,
    topic: &str,
) -> Result<Vec<PartitionView>, ClientError> {
    let response = connection.ask(&metadata_request(topic)).await?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut partitions: Vec<PartitionView> = partitions
        .map(|partition| PartitionView {
            index: partition.partition_index.0,
            leader: known(partition.leader_id.0),
            replicas: partition.replica_nodes.iter().map(|id| NodeId(id.0)).collect(),
            isr: partition.isr_nodes.iter().map(|id| NodeId(id.0)).collect(),
        })
        .collect();
    partitions.sort_by_key(|partition| partition.index);
    Ok(partitions)
}

fn known(id: i32) -> Option<NodeId> {
    (id >= 0).then_some(NodeId(id))
}

pub fn quorum_request() -> DescribeQuorumRequest {
    let partitions = vec![DescribeQuorumPartition { partition_index: PartitionIndex(0) }];
    let topics = vec![DescribeQuorumTopic { topic_name: "__cluster_metadata".into(), partitions }];
    DescribeQuorumRequest { topics }
}

pub fn metadata_request(topic: &str) -> MetadataRequest {
    let topics = vec![MetadataRequestTopic { topic_id: Uuid::ZERO, name: Some(topic.into()) }];
    MetadataRequest { topics: Some(topics), allow_auto_topic_creation: false, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(leader: Option<i32>, isr: &[i32]) -> ClusterView {
        let partition = PartitionView {
            index: 0,
            leader: leader.map(NodeId),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: isr.iter().copied().map(NodeId).collect(),
        };
        ClusterView { controller: Some(NodeId(1)), partitions: vec![partition] }
    }

    fn watch(views: &[ClusterView]) -> ClusterWatcher {
        let watch = ClusterWatcher::default();
        *watch.addresses.lock() = [1, 2].map(|id| (NodeId(id), String::new())).into();
        *watch.views.lock() = (1..).map(NodeId).zip(views.iter().cloned()).collect();
        watch
    }

    /// A fault injected before the cluster has recovered could hit the only in-sync replica.
    #[test]
    fn a_cluster_has_recovered_once_all_agree_and_every_replica_is_in_sync() {
        let good = view(Some(1), &[1, 2]);
        assert!(watch(&[good.clone(), good.clone()]).is_fully_replicated());
        assert!(!watch(std::slice::from_ref(&good)).is_fully_replicated());
        for bad in [view(Some(1), &[1]), view(None, &[1, 2]), view(Some(2), &[1, 2])] {
            assert!(!watch(&[good.clone(), bad]).is_fully_replicated());
        }
        assert!(!watch(&[ClusterView::default(), ClusterView::default()]).is_fully_replicated());
    }

    /// A node that was just killed must not count as recovered before it has restarted.
    #[test]
    fn a_response_from_before_a_fault_does_not_count() {
        let good = view(Some(1), &[1, 2]);
        let watch = watch(&[good.clone(), good.clone()]);
        let requested_at = Instant::now();
        watch.forget(NodeId(2));
        watch.learn(NodeId(2), requested_at, good.clone());
        assert!(!watch.is_fully_replicated());
        watch.learn(NodeId(2), requested_at + Duration::from_secs(60), good);
        assert!(watch.is_fully_replicated());
    }

    /// A lagging replica must not count as recovered.
    #[test]
    fn a_node_is_in_sync_once_the_others_say_so() {
        let (with, without) = (view(Some(1), &[1, 2]), view(Some(1), &[1]));
        assert!(watch(&[with.clone(), without.clone()]).is_in_sync(NodeId(2)));
        assert!(!watch(&[without, with]).is_in_sync(NodeId(2)));
        assert!(!watch(&[view(Some(1), &[1, 2])]).is_in_sync(NodeId(2)));
    }

    /// Faults choose their target by these lookups.
    #[test]
    fn leaders_are_found() {
        let watch = watch(&[view(Some(2), &[1, 2]), view(Some(2), &[1, 2])]);
        assert_eq!((watch.led_by(NodeId(2)), watch.led_by(NodeId(1))), (vec![0], vec![]));
        assert_eq!((watch.followed_by(NodeId(1)), watch.followed_by(NodeId(2))), (vec![0], vec![]));
        assert_eq!((watch.leader(0), watch.leader(1)), (Some(NodeId(2)), None));
        assert_eq!(watch.controller(None), Some(NodeId(1)));
    }
}
