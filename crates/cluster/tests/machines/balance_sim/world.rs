//! A cluster in virtual time: a real controller and balancer, with simulated brokers that copy
//! replicas, and the rules that every step must obey.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_cluster::balance::{
    BalanceInput, BalanceMove, BalanceRound, BalanceWatch, BrokerLoad, MoveReason, ReplicaLoad,
};
use milena_cluster::configs::{ConfigResolver, StaticValues};
use milena_cluster::controller::Controller;
use milena_cluster::controller::topics::NewTopic;
use milena_cluster::metadata::image::{
    MILENA_VERSION, MetadataImage, OWN_FORMATS_LEVEL, PartitionImage,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::{
    FeatureLevelRecord, MetadataRecord, PartitionChangeRecord, RegisterBrokerRecord,
};
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

pub const GIB: u64 = 1 << 30;
const DISK_LIMIT: f64 = 0.8;

/// A fault in the balancer's input, which has the effect of a missing rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    IgnoresRacks,
    IgnoresFreeSpace,
    HasNoHysteresis,
    ForgetsRestarts,
    RebuildsAtOnce,
    ForgetsPins,
}

impl PlantedBug {
    pub const ALL: [Self; 6] = [
        Self::IgnoresRacks,
        Self::IgnoresFreeSpace,
        Self::HasNoHysteresis,
        Self::ForgetsRestarts,
        Self::RebuildsAtOnce,
        Self::ForgetsPins,
    ];
}

type PartitionKey = (Uuid, PartitionIndex);

pub struct World {
    pub rng: Rng,
    pub bug: Option<PlantedBug>,
    pub report: Report,
    is_traced: bool,
    pub controller: Controller,
    settings: StaticValues,
    watch: BalanceWatch,
    pub has_racks: bool,
    /// The size of each broker's disk.
    disks: BTreeMap<NodeId, u64>,
    /// The mean size and write rate of each partition.
    partitions: BTreeMap<PartitionKey, (u64, u64)>,
    /// How far reported sizes and rates deviate from their means, in percent.
    pub noise: u64,
    /// A running broker whose load reports do not arrive.
    pub mute_broker: Option<NodeId>,
    /// The moves since the last call of `take_moves`.
    moves: Vec<BalanceMove>,
}

impl World {
    pub fn new(seed: u64, bug: Option<PlantedBug>, is_traced: bool) -> Self {
        let mut settings = StaticValues::new();
        settings.insert("milena.balance.mode".to_owned(), "on".to_owned());
        if bug == Some(PlantedBug::RebuildsAtOnce) {
            settings.insert("milena.balance.dead.broker.ms".to_owned(), "1000".to_owned());
        }
        if bug == Some(PlantedBug::ForgetsRestarts) {
            settings.insert("milena.balance.restart.wait.ms".to_owned(), "0".to_owned());
        }
        let mut world = Self {
            rng: Rng::new(seed),
            bug,
            report: Report::default(),
            is_traced,
            controller: Controller::new(NodeId(0), settings.clone(), MetadataImage::default()),
            settings,
            watch: BalanceWatch::default(),
            has_racks: seed % 2 == 1,
            disks: BTreeMap::new(),
            partitions: BTreeMap::new(),
            noise: 0,
            mute_broker: None,
            moves: Vec::new(),
        };
        let level =
            FeatureLevelRecord { name: MILENA_VERSION.into(), feature_level: OWN_FORMATS_LEVEL };
        world.commit(&[level.into()]);
        world
    }

    pub fn image(&self) -> &MetadataImage {
        self.controller.image()
    }

    fn now(&self) -> ClockReading {
        let millis = self.report.millis;
        ClockReading { instant: MonotonicTime(millis), wall: Timestamp(millis as i64) }
    }

    pub fn commit(&mut self, records: &[MetadataRecord]) {
        let offset = self.image().offset().plus(1);
        self.controller.replay(offset, LeaderEpoch(1), records).expect("the records fit");
        self.watch.observe(self.controller.image(), MonotonicTime(self.report.millis));
    }

    fn rack(&self, broker: NodeId) -> Option<String> {
        self.has_racks.then(|| format!("rack-{}", broker.0 % 3))
    }

    pub fn join(&mut self, disk_bytes: u64) -> NodeId {
        let id = NodeId(self.disks.len() as i32 + 1);
        self.disks.insert(id, disk_bytes);
        self.set_running(id, true);
        id
    }

    pub fn set_running(&mut self, id: NodeId, is_running: bool) {
        // The first three brokers keep their racks, so that the first placement is a good one.
        let hides_rack = self.bug == Some(PlantedBug::IgnoresRacks) && id.0 > 3;
        let registration = RegisterBrokerRecord {
            broker_id: id,
            broker_epoch: BrokerEpoch(self.image().offset().0 + 1),
            rack: self.rack(id).filter(|_| !hides_rack).map(Into::into),
            fenced: !is_running,
            ..Default::default()
        };
        self.commit(&[registration.into()]);
        self.replicate();
    }

    pub fn create_topic(&mut self, name: &str, partitions: i32, factor: i16) {
        let id = Uuid::from_u128(u128::from(self.rng.draw()) << 64 | u128::from(self.rng.draw()));
        let topic = NewTopic::new(name.into(), id, partitions, factor);
        let created = self.controller.create_topics(&[topic], false);
        assert!(created.response.iter().all(Result::is_ok), "{:?}", created.response);
        self.commit(&created.records);
        for index in (0..partitions).map(PartitionIndex) {
            let bytes = self.rng.within(1, 4) * self.rng.within(GIB, 10 * GIB);
            self.partitions.insert((id, index), (bytes, bytes / 20_000));
        }
    }

    pub fn each_partition(&self) -> impl Iterator<Item = (PartitionKey, &PartitionImage)> {
        let topics = self.image().topics();
        topics.flat_map(|it| it.partitions().map(move |(index, state)| ((it.id(), index), state)))
    }

    /// The mean size of a broker's replicas, including those that it is getting.
    pub fn bytes_on(&self, broker: NodeId) -> u64 {
        let hosted = self.each_partition().filter(|(_, it)| it.replicas.contains(&broker));
        hosted.map(|(key, _)| self.partitions[&key].0).sum()
    }

    /// Lets replicas on running brokers catch up, new ones only by chance, and drops the others
    /// from the ISR.
    fn replicate(&mut self) {
        let (mut rng, mut records) = (self.rng.fork(), Vec::new());
        for ((topic_id, partition_id), partition) in self.each_partition() {
            let mut isr = partition.replicas.clone();
            isr.retain(|id| {
                let is_new = partition.adding_replicas.contains(id) && !partition.isr.contains(id);
                self.image().is_live(*id) && !(is_new && rng.one_in(2))
            });
            let mut change = PartitionChangeRecord { topic_id, partition_id, ..Default::default() };
            if partition.is_reassigning() && partition.target_replicas().all(|id| isr.contains(&id))
            {
                isr = partition.target_replicas().collect();
                change.replicas = Some(isr.clone());
                (change.adding_replicas, change.removing_replicas) = (Some(vec![]), Some(vec![]));
            } else if isr == partition.isr {
                continue;
            }
            change.leader = isr[0];
            records.push(PartitionChangeRecord { isr: Some(isr), ..change }.into());
        }
        self.commit(&records);
    }

    fn loads(&mut self) -> BTreeMap<NodeId, BrokerLoad> {
        let (mut rng, mut loads) = (self.rng.fork(), BTreeMap::new());
        for (id, disk) in self.disks.iter().filter(|(id, _)| self.image().is_live(**id)) {
            let load = BrokerLoad { total_bytes: *disk, free_bytes: *disk, ..Default::default() };
            loads.insert(*id, load);
        }
        for topic in self.image().topics() {
            for (index, partition) in topic.partitions() {
                let mut vary =
                    |mean: u64| mean * rng.within(100 - self.noise, 100 + self.noise) / 100;
                let (bytes, rate) = self.partitions[&(topic.id(), index)];
                let replica = ReplicaLoad(vary(bytes), Some(vary(rate)));
                for id in &partition.isr {
                    let load = loads.get_mut(id).expect("an in-sync replica is running");
                    load.free_bytes = load.free_bytes.saturating_sub(replica.0);
                    let of_topic = load.replicas.entry(topic.name().to_string()).or_default();
                    of_topic.insert(index.0, replica);
                }
            }
        }
        if self.bug == Some(PlantedBug::IgnoresFreeSpace) {
            loads.values_mut().for_each(|load| load.total_bytes = 0);
        }
        loads.retain(|id, _| Some(*id) != self.mute_broker);
        loads
    }

    /// Lets time pass and runs a round of the balancer. Returns whether it has nothing to do.
    pub fn tick(&mut self, span: Duration) -> bool {
        self.report.millis += span.as_millis() as u64;
        self.report.steps += 1;
        if self.rng.one_in(10) {
            self.controller =
                Controller::new(NodeId(0), self.settings.clone(), self.image().clone());
            self.watch = self.watch.clone().with_progress_of(BalanceWatch::default());
            *self.report.met.entry("controller replaced").or_default() += 1;
        }
        self.replicate();
        let (loads, now) = (self.loads(), self.now());
        let (static_values, image) = (&self.settings, self.controller.image());
        let resolver = ConfigResolver { node: NodeId(0), static_values, image };
        let is_thorough = self.bug == Some(PlantedBug::HasNoHysteresis);
        let input = BalanceInput { resolver, loads: &loads, now };
        let round = BalanceRound::new(&input, &mut self.watch, is_thorough);
        let is_idle = round.plan.moves.is_empty()
            && round.moving == 0
            && round.step.is_empty()
            && !round.step.orders.has_work();
        let decision = self.controller.apply_balance_step(round.step, now.wall);
        self.commit(&decision.records);
        for step in decision.response {
            self.check(&step);
            *self.report.met.entry("move").or_default() += 1;
            if self.is_traced {
                self.report.transcript.push(format!("{} s: {step:?}", self.report.millis / 1000));
            }
            self.moves.push(step);
        }
        let pruned = self.controller.prune_balance_ledger(now.wall).records;
        self.commit(&pruned);
        is_idle
    }

    fn check(&self, step: &BalanceMove) {
        let distinct: BTreeSet<_> = step.after.iter().collect();
        assert_eq!(distinct.len(), step.before.len(), "the replication factor changes: {step:?}");
        let racks =
            |ids: &[NodeId]| ids.iter().map(|id| self.rack(*id)).collect::<BTreeSet<_>>().len();
        assert!(
            step.reason <= MoveReason::DeadBroker || racks(&step.after) >= racks(&step.before),
            "the partition is in fewer racks: {step:?}"
        );
        for id in step.added().filter(|_| step.reason != MoveReason::Drain) {
            let usage = self.bytes_on(id) as f64 / self.disks[&id] as f64;
            assert!(usage <= DISK_LIMIT, "broker {id} is filled to {usage:.2}: {step:?}");
        }
    }

    pub fn take_moves(&mut self) -> Vec<BalanceMove> {
        std::mem::take(&mut self.moves)
    }
}
