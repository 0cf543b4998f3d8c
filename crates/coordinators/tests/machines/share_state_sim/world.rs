//! A share coordinator with its log in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::{
    CoordinatorMachine, CoordinatorOutput, CoordinatorRecord, RequestTicket,
};
use milena_cluster::metadata::image::{ConfigResource, MILENA_VERSION, MetadataImage};
use milena_cluster::metadata::private::BUCKET;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::share::coordinator::{
    ShareCoordinator, ShareCoordinatorEffect, ShareCoordinatorSettings, ShareStateOperation,
    ShareStateRequest, ShareStateStart, TOPIC,
};
use milena_coordinators::share::state::{
    DeliveryState, SharePartitionKey, ShareState, ShareStateChange, StateBatch,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::{
    ConfigRecord, FeatureLevelRecord, MetadataRecord, PartitionRecord, RemoveTopicRecord,
    TopicRecord,
};
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use crate::replay::record_at;
use crate::share_state_sim::model::{Model, random_batches};

const STEPS: usize = 400;
const PARTITIONS: u64 = 4;
const UPKEEP_INTERVAL: Duration = Duration::from_secs(300);
const STATES_TOPIC: Uuid = Uuid::from_u128(1 << 64);
/// The partition of the state topic that the coordinator leads.
const OWN: PartitionIndex = PartitionIndex(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverBug {
    None,
    /// One record too many is deleted.
    DeletesTooMuch,
    /// The last record is not read again after a restart.
    ForgetsTheLastRecord,
}

#[derive(Clone, Debug)]
struct Expected {
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    start: Option<Offset>,
    is_start_reached: bool,
    offsets: Model,
}

pub struct ShareStateSimulation {
    rng: Rng,
    is_traced: bool,
    pub report: Report,
    machine: ShareCoordinator,
    log: VecDeque<(CoordinatorRecord, Timestamp)>,
    log_start: Offset,
    is_read_only: bool,
    pub now: ClockReading,
    image: Arc<MetadataImage>,
    expected: BTreeMap<SharePartitionKey, Expected>,
    pub bug: DriverBug,
}

/// Returns the key of a share partition. Each has its own topic.
pub fn key(index: u64) -> SharePartitionKey {
    let group = if index.is_multiple_of(2) { "even" } else { "odd" }.into();
    let topic_id = Uuid::from_u128((100 + u128::from(index)) << 64);
    SharePartitionKey { group, topic_id, partition: PartitionIndex(0) }
}

/// Builds a change that accepts one record.
pub fn change(state_epoch: i32, leader_epoch: i32) -> ShareStateChange {
    let (first, last) = (Offset(3), Offset(3));
    let batch = StateBatch {
        first,
        last,
        state: DeliveryState::Acknowledged,
        delivery_count: 1,
        failed_at: None,
    };
    ShareStateChange {
        state_epoch,
        leader_epoch: LeaderEpoch(leader_epoch),
        start: None,
        delivery_complete_count: Some(1),
        batches: vec![batch],
        losses: Vec::new(),
        removals: None,
    }
}

fn machine(rng: &mut Rng) -> ShareCoordinator {
    let updates_per_snapshot = rng.pick(&[0, 3, 500]).copied().unwrap_or(500);
    let settings =
        ShareCoordinatorSettings { updates_per_snapshot, upkeep_interval: UPKEEP_INTERVAL };
    ShareCoordinator::new(settings, OWN, LeaderEpoch(0))
}

impl ShareStateSimulation {
    pub fn new(seed: u64, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let mut world = Self {
            machine: machine(&mut rng),
            rng,
            is_traced,
            report: Report::default(),
            log: VecDeque::new(),
            log_start: Offset(0),
            is_read_only: false,
            now: ClockReading { instant: MonotonicTime(0), wall: Timestamp(1_000) },
            image: Arc::default(),
            expected: BTreeMap::new(),
            bug: DriverBug::None,
        };
        let topics = (0..PARTITIONS).map(|index| (format!("t{index}"), key(index).topic_id));
        for (name, topic_id) in topics.chain([(TOPIC.to_owned(), STATES_TOPIC)]) {
            let partition = PartitionRecord {
                partition_id: OWN,
                topic_id,
                leader_epoch: LeaderEpoch(0),
                replicas: vec![NodeId(1)],
                isr: vec![NodeId(1)],
                leader: NodeId(1),
                ..Default::default()
            };
            world.change_metadata(TopicRecord { name: name.as_str().into(), topic_id }.into());
            world.change_metadata(partition.into());
        }
        world.load();
        world
    }

    pub fn run(&mut self) -> Result<(), String> {
        for _ in 0..STEPS {
            self.step();
            self.report.steps += 1;
            self.check()?;
        }
        self.load();
        self.check()
    }

    fn step(&mut self) {
        let at = self.rng.below(PARTITIONS);
        match self.rng.below(100) {
            0..=4 => self.load(),
            5..=9 => _ = self.upkeep(),
            10 => self.delete_topic(at),
            _ => {
                self.is_read_only = self.rng.chance(50);
                self.ask_something(&key(at));
                self.is_read_only = false;
            }
        }
    }

    fn meet(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
        if self.is_traced {
            self.report.transcript.push(format!("{} {what}", self.log_start.0));
        }
    }

    fn ask_something(&mut self, key: &SharePartitionKey) {
        let known = self.expected.get(key).cloned();
        let near = |rng: &mut Rng, epoch: i32| (epoch + rng.below(3) as i32 - 1).max(0);
        let state_epoch = near(&mut self.rng, known.as_ref().map_or(0, |known| known.state_epoch));
        let leader = known.as_ref().map_or(0, |known| known.leader_epoch.0);
        let leader_epoch = LeaderEpoch(near(&mut self.rng, leader));
        let start = self.rng.chance(300).then(|| Offset(self.rng.below(40) as i64));
        let ask = match self.rng.below(20) {
            0..=1 => ShareStateOperation::Initialize(ShareStateStart { state_epoch, start }),
            2 => ShareStateOperation::Delete,
            3..=5 => ShareStateOperation::Read(leader_epoch),
            _ => ShareStateOperation::Write(ShareStateChange {
                state_epoch,
                leader_epoch,
                start,
                delivery_complete_count: None,
                batches: random_batches(&mut self.rng),
                losses: Vec::new(),
                removals: None,
            }),
        };
        match self.ask(key, ask.clone()) {
            Ok(_) => self.expect(key, ask),
            Err(ErrorCode::NOT_ENOUGH_REPLICAS) => self.meet("not written"),
            Err(_) => self.meet("fenced"),
        }
    }

    /// Applies to the model what the coordinator has accepted.
    fn expect(&mut self, key: &SharePartitionKey, ask: ShareStateOperation) {
        match ask {
            ShareStateOperation::Initialize(ShareStateStart { state_epoch, start }) => {
                self.meet("initialized");
                let before = self.expected.get(key);
                if start.is_none() && before.is_some_and(|it| it.state_epoch == state_epoch) {
                    return;
                }
                let leader_epoch = before.map_or(LeaderEpoch(0), |before| before.leader_epoch);
                let offsets = Model::default();
                let expected =
                    Expected { state_epoch, leader_epoch, start, is_start_reached: false, offsets };
                self.expected.insert(key.clone(), expected);
            }
            ShareStateOperation::Delete => {
                self.meet("deleted");
                self.expected.remove(key);
            }
            ShareStateOperation::Read(leader_epoch) => {
                self.meet("read");
                self.expected.get_mut(key).unwrap().leader_epoch = leader_epoch;
            }
            ShareStateOperation::Write(change) => {
                self.meet("written");
                let expected = self.expected.get_mut(key).unwrap();
                expected.state_epoch = change.state_epoch;
                expected.leader_epoch = change.leader_epoch;
                expected.start = change.start.or(expected.start);
                expected.is_start_reached |= change.start.is_some();
                expected.offsets.merge(&change.batches);
                expected.offsets.start_at(expected.start);
            }
            ShareStateOperation::Summary | ShareStateOperation::Finished(_) => {}
        }
    }

    fn check(&self) -> Result<(), String> {
        self.machine.check_invariants();
        let states: BTreeMap<_, _> = self.machine.states().collect();
        if !states.keys().copied().eq(self.expected.keys()) {
            return Err(format!("{:?} instead of {:?}", states.keys(), self.expected.keys()));
        }
        for (key, expected) in &self.expected {
            let state = &states[key];
            let head = (state.state_epoch, state.leader_epoch, state.start);
            let offsets = Model::of(&state.batches);
            let is_same = head == (expected.state_epoch, expected.leader_epoch, expected.start)
                && (expected.is_start_reached || !state.is_start_reached)
                && offsets == expected.offsets;
            if !is_same {
                return Err(format!("{key}: {state:?} instead of {expected:?}"));
            }
        }
        Ok(())
    }

    pub fn ask(
        &mut self,
        key: &SharePartitionKey,
        ask: ShareStateOperation,
    ) -> Result<ShareState, ErrorCode> {
        let mut outputs = Vec::new();
        self.machine.on_metadata_update(&self.image);
        let request = ShareStateRequest { key: key.clone(), ask };
        self.machine.handle(self.now, RequestTicket(0), request, &mut outputs);
        self.execute(outputs).expect("every request is answered at once")
    }

    /// Advances the clock to the next periodic maintenance, and returns by how much.
    pub fn upkeep(&mut self) -> Duration {
        let before = self.now.instant;
        self.now.instant = self.machine.deadline().expect("there is always a next upkeep");
        let mut outputs = Vec::new();
        self.machine.on_metadata_update(&self.image);
        self.machine.tick(self.now, &mut outputs);
        assert_eq!(self.execute(outputs), None);
        let image = Arc::clone(&self.image);
        self.expected.retain(|key, _| image.topic_by_id(key.topic_id).is_some());
        self.now.instant.since(before)
    }

    fn execute(
        &mut self,
        outputs: Vec<CoordinatorOutput<Result<ShareState, ErrorCode>, ShareCoordinatorEffect>>,
    ) -> Option<Result<ShareState, ErrorCode>> {
        let (mut responded, mut rejected) = (None, None);
        for output in outputs {
            match output {
                CoordinatorOutput::Append(_) if self.is_read_only => {
                    rejected = Some(Err(ErrorCode::NOT_ENOUGH_REPLICAS));
                }
                CoordinatorOutput::Append(append) => {
                    for record in append.records {
                        let offset = self.log_end();
                        let record = (record, self.now.wall);
                        replay(&mut self.machine, offset, &record);
                        self.log.push_back(record);
                    }
                }
                CoordinatorOutput::Reply(_, response) => {
                    responded = Some(rejected.clone().unwrap_or(response))
                }
                CoordinatorOutput::Effect(ShareCoordinatorEffect::DeleteRecordsBefore(offset)) => {
                    assert!(offset <= self.log_end());
                    let excess = i64::from(self.bug == DriverBug::DeletesTooMuch);
                    while self.log_start < offset.plus(excess).min(self.log_end()) {
                        self.log.pop_front();
                        self.log_start = self.log_start.plus(1);
                        self.meet("pruned");
                    }
                }
            }
        }
        responded
    }

    pub fn log_end(&self) -> Offset {
        self.log_start.plus(self.log.len() as i64)
    }

    pub fn log_len(&self) -> usize {
        self.log.len()
    }

    pub fn records(&self) -> impl Iterator<Item = &CoordinatorRecord> {
        self.log.iter().map(|(record, _)| record)
    }

    /// Fails over to a replica that lacks the last record.
    pub fn lose_last_record(&mut self) {
        self.log.pop_back();
        self.load();
    }

    pub fn configure(&mut self, group: &str, name: &str, value: &str) {
        let (resource_name, name, value) = (group.into(), name.into(), Some(value.into()));
        let resource_type = ConfigResource::GROUP;
        self.change_metadata(ConfigRecord { resource_type, resource_name, name, value }.into());
    }

    /// Sets `milena.version`, which is 0 at first.
    pub fn raise_level(&mut self, feature_level: i16) {
        let name = MILENA_VERSION.into();
        self.change_metadata(FeatureLevelRecord { name, feature_level }.into());
    }

    /// Makes it a cluster in which removals can be undone, from the newest level on.
    pub fn use_bucket(&mut self, level: i16) {
        self.raise_level(level);
        let owner = format!("0:{STATES_TOPIC}");
        self.change_metadata(BUCKET.text_record("owner", Some(&owner)));
    }

    /// Replaces the coordinator with a new one that loads the log.
    pub fn load(&mut self) {
        self.machine = machine(&mut self.rng);
        let unread = usize::from(self.bug == DriverBug::ForgetsTheLastRecord);
        let read = self.log.len().saturating_sub(unread);
        for (index, record) in (0..).zip(self.log.iter().take(read)) {
            replay(&mut self.machine, self.log_start.plus(index), record);
        }
        self.machine.on_metadata_update(&self.image);
        let mut outputs = Vec::new();
        self.machine.on_loaded(self.now, &mut outputs);
        assert_eq!(self.execute(outputs), None);
        self.meet("loaded");
    }

    /// Deletes a topic, unless few are left. The next upkeep removes its states.
    fn delete_topic(&mut self, index: u64) {
        let topic_id = key(index).topic_id;
        if self.image.topic_by_id(topic_id).is_some() && self.image.topic_count() > 3 {
            self.change_metadata(RemoveTopicRecord { topic_id }.into());
            self.upkeep();
            self.meet("topic deleted");
        }
    }

    fn change_metadata(&mut self, record: MetadataRecord) {
        let offset = self.image.offset().plus(1);
        let image = Arc::make_mut(&mut self.image);
        image.replay(offset, LeaderEpoch(1), &record).unwrap();
    }
}

fn replay(
    machine: &mut ShareCoordinator,
    offset: Offset,
    (record, timestamp): &(CoordinatorRecord, Timestamp),
) {
    let record = record_at(offset, record);
    machine.replay_with_timestamp(record, *timestamp);
}
