//! What is true in the simulated cluster: its topics, their logs, and the offsets of its groups.

use std::sync::Arc;

use milena_cluster::backup::MetadataSave;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::tier::{SavedMetadata, SavedOffset, SavedTopic, TierPartition};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use milena_seeds::Rng;

use super::PlantedBug;
use super::nodes::NodeState;
use crate::store::MemoryStore;

pub(super) const BROKERS: usize = 3;
pub(super) const COORDINATORS: usize = 2;
/// The topic that all applications read. It is never deleted.
pub(super) const INPUT: usize = 0;
pub(super) const GRACE_MS: i64 = 120_000;
const MAX_TOPICS: usize = 5;
const MAX_APPLICATIONS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) node: usize,
    pub(super) epoch: LeaderEpoch,
}

/// It has one partition.
pub(super) struct Topic {
    pub(super) leader: Role,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) deleted_at: Option<i64>,
    pub(super) is_purging: bool,
    pub(super) is_forgotten: bool,
}

/// One record. That of an application is the output for one offset of the input.
pub(super) struct Write {
    pub(super) topic: usize,
    pub(super) offset: i64,
    pub(super) acknowledged_at: Option<i64>,
    /// The offset that a restore must have to return it: its marker's, or its own.
    pub(super) decided_by: Option<i64>,
}

pub(super) struct Application {
    output: usize,
    /// Where the input started when it began.
    pub(super) first: i64,
    /// The indexes of its writes, by their offset in the input from `first` on.
    pub(super) writes: Vec<usize>,
    pub(super) committed: i64,
}

pub(super) struct World {
    pub(super) store: Arc<MemoryStore>,
    pub(super) bug: Option<PlantedBug>,
    pub(super) now: i64,
    /// How far each node's clock is ahead.
    pub(super) skews: [i64; BROKERS],
    pub(super) nodes: [NodeState; BROKERS],
    pub(super) coordinators: [Role; COORDINATORS],
    pub(super) topics: Vec<Topic>,
    pub(super) metadata_offset: i64,
    pub(super) writes: Vec<Write>,
    pub(super) applications: Vec<Application>,
}

pub(super) fn partition(topic: usize) -> TierPartition {
    TierPartition { topic_id: Uuid::from_u128(1000 + topic as u128), index: PartitionIndex(0) }
}

impl World {
    pub(super) fn new(store: Arc<MemoryStore>, bug: Option<PlantedBug>, rng: &mut Rng) -> Self {
        let most = if rng.one_in(2) { 1 } else { 29_000 };
        let mut world = Self {
            store,
            bug,
            now: 1_000_000,
            skews: [(); BROKERS].map(|()| rng.below(most) as i64),
            nodes: [NodeState::Up; BROKERS],
            coordinators: [0, 1].map(|node| Role { node, epoch: LeaderEpoch(0) }),
            topics: Vec::new(),
            metadata_offset: 0,
            writes: Vec::new(),
            applications: Vec::new(),
        };
        world.create_topic(rng);
        world.create_topic(rng);
        world
    }

    pub(super) fn has(&self, bug: PlantedBug) -> bool {
        self.bug == Some(bug)
    }

    pub(super) fn clock(&self, node: usize) -> Timestamp {
        Timestamp(self.now + self.skews[node])
    }

    pub(super) fn up_nodes(&self) -> Vec<usize> {
        (0..BROKERS).filter(|node| self.nodes[*node] == NodeState::Up).collect()
    }

    pub(super) fn live_topics(&self) -> Vec<usize> {
        (0..self.topics.len()).filter(|topic| self.topics[*topic].deleted_at.is_none()).collect()
    }

    pub(super) fn create_topic(&mut self, rng: &mut Rng) {
        if self.topics.len() < MAX_TOPICS {
            let leader = Role { node: *rng.pick(&self.up_nodes()).unwrap(), epoch: LeaderEpoch(0) };
            let (deleted_at, is_purging, is_forgotten) = Default::default();
            self.topics.push(Topic {
                leader,
                start: 0,
                end: 0,
                deleted_at,
                is_purging,
                is_forgotten,
            });
            self.metadata_offset += 1;
        }
    }

    pub(super) fn delete_topic(&mut self, rng: &mut Rng) {
        if let Some(&topic) = rng.pick(&self.live_topics()[1..]) {
            self.topics[topic].deleted_at = Some(self.now);
            self.metadata_offset += 1;
        }
    }

    /// Removes the uploaded input that all running applications have processed.
    pub(super) fn trim_input(&mut self, uploaded_end: i64) {
        let is_running = |it: &&Application| self.topics[it.output].deleted_at.is_none();
        let offsets = self.applications.iter().filter(is_running).map(|it| it.committed);
        let start = offsets.fold(uploaded_end, i64::min);
        self.topics[INPUT].start = start.max(self.topics[INPUT].start);
    }

    pub(super) fn move_roles(&mut self, from: usize, rng: &mut Rng) {
        let (up, leaders) = (self.up_nodes(), self.topics.iter_mut().map(|it| &mut it.leader));
        for role in leaders.chain(&mut self.coordinators).filter(|role| role.node == from) {
            *role = Role { node: *rng.pick(&up).unwrap(), epoch: LeaderEpoch(role.epoch.0 + 1) };
        }
    }

    pub(super) fn last_stable_offset(&self, topic: usize) -> i64 {
        let mut open = self.writes.iter().filter(|it| it.topic == topic && it.decided_by.is_none());
        open.next().map_or(self.topics[topic].end, |write| write.offset)
    }

    fn append(&mut self, topic: usize) -> i64 {
        self.topics[topic].end += 1;
        self.topics[topic].end - 1
    }

    /// Starts an application, or takes the next step of one's transaction.
    pub(super) fn advance_application(&mut self, rng: &mut Rng) {
        let count = self.applications.len();
        if count == 0 || (count < MAX_APPLICATIONS && rng.one_in(15)) {
            let output = self.live_topics()[1..].last().copied();
            let first = self.topics[INPUT].start;
            let new = |output| Application { output, first, writes: Vec::new(), committed: first };
            return self.applications.extend(output.map(new));
        }
        let index = rng.index(count);
        if !self.advance_transaction(index) {
            self.begin_transaction(index);
        }
    }

    fn begin_transaction(&mut self, index: usize) {
        let Application { output: topic, committed, .. } = self.applications[index];
        if committed == self.topics[INPUT].end {
            let (offset, acknowledged_at) = (self.append(INPUT), Some(self.now));
            self.writes.push(Write {
                topic: INPUT,
                offset,
                acknowledged_at,
                decided_by: Some(offset),
            });
        }
        if self.topics[topic].deleted_at.is_none() {
            let offset = self.append(topic);
            self.applications[index].writes.push(self.writes.len());
            self.writes.push(Write { topic, offset, acknowledged_at: None, decided_by: None });
        }
    }

    /// The commit is acknowledged, and its offset visible, before the output has its marker.
    /// Returns false without a transaction.
    fn advance_transaction(&mut self, index: usize) -> bool {
        let Some(&last) = self.applications[index].writes.last() else { return false };
        match self.writes[last] {
            Write { acknowledged_at: None, .. } => {
                self.writes[last].acknowledged_at = Some(self.now);
                self.applications[index].committed += 1;
            }
            Write { decided_by: None, topic, .. } => {
                self.writes[last].decided_by = Some(self.append(topic));
            }
            _ => return false,
        }
        true
    }

    pub(super) fn finish_transactions(&mut self) {
        for index in 0..self.applications.len() {
            while self.advance_transaction(index) {}
        }
    }

    pub(super) fn offsets(&self, coordinator: usize) -> Vec<SavedOffset> {
        let own = self.applications.iter().enumerate().skip(coordinator).step_by(COORDINATORS);
        let saved = |(index, application): (usize, &Application)| SavedOffset {
            group: index.to_string().into(),
            topic_id: partition(INPUT).topic_id,
            partition: PartitionIndex(0),
            offset: Offset(application.committed),
            metadata: "".into(),
            finished: FinishedRanges::default(),
            dropped: FinishedRanges::default(),
        };
        own.filter(|(_, application)| application.committed > application.first)
            .map(saved)
            .collect()
    }

    /// What the active controller has to save.
    pub(super) fn image(&self) -> MetadataSave {
        let saved = |topic: usize| SavedTopic {
            id: partition(topic).topic_id,
            name: topic.to_string().into(),
            partition_count: 1,
            overrides: [("remote.storage.enable".into(), "true".into())].into(),
            ..SavedTopic::default()
        };
        let topics = self.live_topics().into_iter().map(saved).collect();
        let purging =
            self.topics.iter().enumerate().filter(|(_, it)| it.is_purging && !it.is_forgotten);
        MetadataSave {
            offset: Offset(self.metadata_offset),
            revision: Offset(self.metadata_offset),
            metadata: SavedMetadata { topics, ..SavedMetadata::default() },
            purging: purging.map(|(topic, _)| partition(topic).topic_id).collect(),
        }
    }
}
