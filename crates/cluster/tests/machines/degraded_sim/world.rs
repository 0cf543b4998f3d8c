//! Brokers with one disk and one monitor each, and the real controller behind their heartbeats.

use std::time::Duration;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::heartbeats::BrokerHeartbeat;
use milena_cluster::controller::isr::IsrChange;
use milena_cluster::controller::{BrokerSessions, Controller};
use milena_cluster::eligibility::BrokerReport;
use milena_cluster::liveness::{
    DegradedDirectory, DirectorySample, DiskCondition, DiskMonitor, DiskOutput, DiskSample,
};
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_cluster::wire::ControllerApi;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

const TOPIC: Uuid = Uuid::from_u128(4711);
const EPOCH: BrokerEpoch = BrokerEpoch(0);
pub const HUNG: u64 = u64::MAX;
pub const FAST: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    None,
    /// A held broker that is out of sync gets its leadership back.
    PreferredLeaderReturns,
    FencesInsteadOfDemoting,
    HoldIsNeverLifted,
    PeersAreAssumedFast,
    /// The controller accepts ISR changes without looking at the hold.
    HoldIsIgnored,
    RecoveryEndsTheHold,
}

#[derive(Default)]
pub struct Node {
    pub sync_ms: u64,
    /// How long writes take at least, for reasons other than the disk.
    pub write_ms: u64,
    pub monitor: DiskMonitor,
    is_down: bool,
    write_began_at: u64,
    check_began_at: Option<u64>,
    /// The result of the peers' checks, and when it arrives.
    peers: Option<(u64, Vec<(NodeId, Duration)>)>,
    reported: Option<DiskCondition>,
}

/// Partition `n` has the replicas 0 to `n`, for `n` up to 2. Broker 0 is the preferred leader.
pub struct World {
    pub now: u64,
    pub nodes: Vec<Node>,
    pub controller: Controller,
    /// How often a heartbeat has shrunk the ISR of partition 2.
    pub demotions: usize,
    pub bug: Bug,
    sessions: BrokerSessions,
    min_in_sync: usize,
}

fn directory(id: NodeId) -> Uuid {
    Uuid::from_u128(1000 + id.0 as u128)
}

impl World {
    pub fn new(brokers: i32, min_in_sync: usize, setting: Option<(&str, &str)>) -> Self {
        let mut values =
            StaticValues::from_iter(setting.map(|it| (it.0.to_owned(), it.1.to_owned())));
        values.insert("min.insync.replicas".to_owned(), min_in_sync.to_string());
        let controller = Controller::new(NodeId(9), values, MetadataImage::default());
        let sessions = BrokerSessions::begin(
            MonotonicTime(0),
            controller.session_timeout(),
            controller.image(),
        );
        let mut records = vec![TopicRecord { name: "t".into(), topic_id: TOPIC }.into()];
        for broker_id in (0..brokers).map(NodeId) {
            let broker = RegisterBrokerRecord {
                broker_id,
                broker_epoch: EPOCH,
                log_dirs: vec![directory(broker_id)],
                fenced: false,
                ..Default::default()
            };
            records.push(broker.into());
        }
        for index in 0..3 {
            let replicas: Vec<_> = (0..=index).map(NodeId).collect();
            let partition = PartitionRecord {
                topic_id: TOPIC,
                partition_id: PartitionIndex(index),
                directories: replicas.iter().copied().map(directory).collect(),
                isr: replicas.clone(),
                replicas,
                leader: NodeId(0),
                ..Default::default()
            };
            records.push(partition.into());
        }
        let nodes = (0..brokers).map(|_| Node { sync_ms: FAST, ..Node::default() }).collect();
        let mut world =
            Self { now: 0, nodes, controller, demotions: 0, bug: Bug::None, sessions, min_in_sync };
        world.apply(&records);
        world.run(1000);
        world
    }

    pub fn partition(&self, index: i32) -> PartitionImage {
        self.controller.image().partition(TOPIC, PartitionIndex(index)).unwrap().clone()
    }

    pub fn isr(&self, index: i32) -> Vec<i32> {
        self.partition(index).isr.iter().map(|id| id.0).collect()
    }

    pub fn kill(&mut self, id: usize) {
        self.nodes[id].is_down = true;
        self.apply(&self.controller.fence_broker(NodeId(id as i32)).records);
    }

    pub fn replace_controller(&mut self) {
        let (now, timeout) = (MonotonicTime(self.now), self.controller.session_timeout());
        self.sessions = BrokerSessions::begin(now, timeout, self.controller.image());
    }

    pub fn run(&mut self, millis: u64) {
        for _ in 0..millis / 50 {
            self.now += 50;
            for id in 0..self.nodes.len() {
                if !self.nodes[id].is_down {
                    self.sample(id);
                    self.heartbeat(id);
                }
            }
            if self.now.is_multiple_of(1000) {
                self.rejoin();
            }
        }
    }

    fn sample(&mut self, id: usize) {
        let (now, node) = (self.now, &mut self.nodes[id]);
        if now - node.write_began_at >= node.sync_ms.max(node.write_ms) {
            node.write_began_at = now;
        }
        node.check_began_at.take_if(|at| now - *at >= node.sync_ms);
        // With the exact period of a sync, every sample could fall on the start of a write.
        if node.monitor.deadline().is_none() && !now.is_multiple_of(650) {
            return;
        }
        let write_wait = Duration::from_millis(now - node.write_began_at);
        let is_checking = node.check_began_at.is_some();
        let sample = DiskSample {
            directories: vec![DirectorySample { write_wait, is_checking }],
            metadata_wait: write_wait,
            has_stall: false,
            peers: node.peers.take_if(|(at, _)| *at <= now).map(|(_, peers)| peers),
        };
        let mut outputs = Vec::new();
        node.monitor.step(MonotonicTime(now), sample, &mut outputs);
        for output in outputs {
            match output {
                DiskOutput::Check(_) => self.nodes[id].check_began_at = Some(now),
                DiskOutput::CheckPeers => self.check_peers(id),
            }
        }
    }

    fn check_peers(&mut self, id: usize) {
        let limit = if self.bug == Bug::PeersAreAssumedFast { FAST } else { 1000 };
        let (mut peers, mut longest) = (Vec::new(), 0);
        for (peer, node) in self.nodes.iter().enumerate() {
            if peer != id && !node.is_down {
                peers.push((NodeId(peer as i32), Duration::from_millis(node.sync_ms.min(limit))));
                longest = longest.max(node.sync_ms.min(limit));
            }
        }
        self.nodes[id].peers = Some((self.now + longest, peers));
    }

    fn heartbeat(&mut self, index: usize) {
        let (id, node) = (NodeId(index as i32), &mut self.nodes[index]);
        let mut state = node.monitor.condition(0);
        state.take_if(|it| {
            self.bug == Bug::RecoveryEndsTheHold && it.0 == DiskCondition::Recovering
        });
        let before = std::mem::replace(&mut node.reported, state.map(|it| it.0));
        if before == node.reported && !self.now.is_multiple_of(2000) {
            return;
        }
        let report = |(condition, latency)| DegradedDirectory {
            id: directory(id),
            path: "/data".into(),
            condition,
            latency,
        };
        let beat = BrokerHeartbeat {
            metadata_offset: self.controller.image().offset(),
            wants_fence: self.bug == Bug::FencesInsteadOfDemoting && state.is_some(),
            report: BrokerReport {
                degraded: state.map(report).into_iter().collect(),
                ..BrokerReport::default()
            },
            ..BrokerHeartbeat::of(id, EPOCH)
        };
        let now = ClockReading { instant: MonotonicTime(self.now), ..ClockReading::default() };
        let decision = beat.to_request().decide(now, &self.controller, &mut self.sessions);
        let (writable, in_sync) = (self.writable(), self.isr(2).len());
        self.apply(&decision.records);
        assert!(self.writable() >= writable, "unwritable after a verdict");
        self.demotions += usize::from(self.isr(2).len() < in_sync);
    }

    /// Every follower catches up at once and is proposed, unless its leader hangs. Then preferred
    /// leaders are elected.
    fn rejoin(&mut self) {
        for (index, id) in [(1, 0), (1, 1), (2, 0), (2, 1), (2, 2)] {
            let (partition, id) = (self.partition(index), NodeId(id));
            let is_held = self.sessions.hold().is_some_and(|hold| hold.broker == id);
            if partition.isr.contains(&id) || is_held && self.bug == Bug::HoldIsNeverLifted {
                continue;
            }
            let leader = self.nodes.get(partition.leader.0 as usize);
            if leader.is_some_and(|it| it.sync_ms != HUNG) {
                self.propose(index, &[partition.isr, vec![id]].concat());
            }
        }
        let mut records = self.controller.with_reports(&self.sessions).run_maintenance().records;
        if self.bug == Bug::PreferredLeaderReturns && !self.isr(2).contains(&0) {
            let record = self.partition(2).to_record(TOPIC, PartitionIndex(2));
            let isr = record.replicas.clone();
            records.push(PartitionRecord { leader: NodeId(0), isr, ..record }.into());
        }
        self.apply(&records);
    }

    pub fn propose(&mut self, index: i32, isr: &[NodeId]) {
        let partition = self.partition(index);
        let change = IsrChange {
            topic_id: TOPIC,
            partition: PartitionIndex(index),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: isr.iter().map(|id| (*id, Some(EPOCH))).collect(),
            is_recovering: false,
            min_leader_epoch: LeaderEpoch::NONE,
        };
        let view = self.controller.with_reports(&self.sessions).into_owned();
        let view = if self.bug == Bug::HoldIsIgnored { &self.controller } else { &view };
        self.apply(&view.alter_partitions(partition.leader, EPOCH, &[change]).records);
    }

    pub fn is_writable(&self, index: i32) -> bool {
        let PartitionImage { leader, isr, replicas, .. } = self.partition(index);
        leader != NodeId::NONE && isr.len() >= self.min_in_sync.min(replicas.len())
    }

    fn writable(&self) -> usize {
        (0..3).filter(|index| self.is_writable(*index)).count()
    }

    fn apply(&mut self, records: &[MetadataRecord]) {
        if records.is_empty() {
            return;
        }
        let before = self.controller.image().clone();
        self.controller.replay(before.offset().plus(1), LeaderEpoch(1), records).unwrap();
        self.sessions.update_from_image(MonotonicTime(self.now), self.controller.image());
        for (index, old) in before.topics().flat_map(|topic| topic.partitions()) {
            let leader = self.partition(index.0).leader;
            assert!(leader == NodeId::NONE || old.isr.contains(&leader), "a leader lacks records");
        }
    }
}
