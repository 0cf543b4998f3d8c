//! The controller, the brokers' machines, and the messages in flight between them.

mod brokers;
mod calm;
mod controller;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::brokers::UncheckedRegistration;
use milena_cluster::controller::directories::DirectoryAssignment;
use milena_cluster::controller::heartbeats::BrokerHeartbeat;
use milena_cluster::controller::isr::IsrChange;
use milena_cluster::controller::{BrokerSessions, Controller};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Timestamp};
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use crate::controller_sim::bugs::{ControllerBugs, DecisionKind};
use crate::controller_sim::checks::{CheckResult, ControllerInvariants};
use crate::controller_sim::host::{BrokerHost, PartitionKey};
use crate::controller_sim::plan::ControllerFaultPlan;

/// The maximum extra delay of a duplicate message, in steps.
const LATE: u64 = 100;

const BEGIN: MonotonicTime = MonotonicTime(10_000);

type SimulationAction<B> = fn(&mut ControllerSimulation<B>) -> CheckResult;

#[derive(Clone, Debug)]
pub enum ControllerMessage {
    Register { start: u64, application: UncheckedRegistration },
    Beat { start: u64, beat: BrokerHeartbeat },
    Propose { epoch: BrokerEpoch, change: IsrChange },
    Place { epoch: BrokerEpoch, placed: Vec<DirectoryAssignment> },
    ProducerIds { epoch: BrokerEpoch },
}

pub struct ControllerSimulation<B> {
    rng: Rng,
    plan: ControllerFaultPlan,
    step: u64,
    now: MonotonicTime,
    controller: Controller,
    controller_epoch: LeaderEpoch,
    sessions: BrokerSessions,
    hosts: BTreeMap<NodeId, BrokerHost>,
    mail: Vec<(u64, NodeId, ControllerMessage)>,
    checks: ControllerInvariants,
    /// For each registered broker, the last time that there was no reason to fence it.
    received: BTreeMap<NodeId, (BrokerEpoch, MonotonicTime)>,
    /// Brokers whose processes were reported as gone.
    gone: BTreeSet<NodeId>,
    topics: u64,
    records: u64,
    report: Report,
    is_traced: bool,
    bugs: PhantomData<B>,
}

impl<B: ControllerBugs> ControllerSimulation<B> {
    pub fn new(seed: u64, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let plan = ControllerFaultPlan::draw(&mut rng);
        let values = StaticValues::from([
            ("min.insync.replicas".to_owned(), plan.min_in_sync.to_string()),
            ("unclean.leader.election.enable".to_owned(), plan.is_unclean.to_string()),
        ]);
        let controller = Controller::new(NodeId(0), values, MetadataImage::default());
        let now = BEGIN;
        let sessions = BrokerSessions::begin(now, controller.session_timeout(), controller.image());
        let hosts = (1..=plan.brokers).map(|id| (NodeId(id), BrokerHost::new(id))).collect();
        Self {
            rng,
            plan,
            step: 0,
            now,
            controller,
            controller_epoch: LeaderEpoch(1),
            sessions,
            hosts,
            mail: Vec::new(),
            checks: ControllerInvariants::default(),
            received: BTreeMap::new(),
            gone: BTreeSet::new(),
            topics: 0,
            records: 0,
            report: Report::default(),
            is_traced,
            bugs: PhantomData,
        }
    }

    /// Runs with faults, then without, and checks that the cluster recovers.
    pub fn run(&mut self) -> CheckResult {
        self.begin()?;
        for _ in 0..self.plan.steps {
            self.step += 1;
            self.now = MonotonicTime(self.now.0 + self.rng.below(600));
            self.check_sessions()?;
            self.deliver()?;
            self.happen()?;
        }
        self.heal()
    }

    pub fn report(self) -> Report {
        let millis = self.now.since(BEGIN).as_millis() as u64;
        Report { steps: self.step, millis, ..self.report }
    }

    fn begin(&mut self) -> CheckResult {
        let records = if self.plan.has_eligible {
            self.controller.bootstrap()
        } else {
            crate::beginning::without_eligible()
        };
        self.replay(DecisionKind::Other, records, &[], false)?;
        let ids: Vec<NodeId> = self.hosts.keys().copied().collect();
        for id in &ids {
            self.arrive(*id)?;
        }
        for _ in 0..self.plan.topics {
            self.create_topic()?;
        }
        ids.into_iter().for_each(|id| self.read_at(id));
        Ok(())
    }

    fn happen(&mut self) -> CheckResult {
        let plan = &self.plan;
        let weights: [(u64, SimulationAction<B>); 19] = [
            (35, Self::beat_or_register),
            (25, Self::read),
            (25, Self::write),
            (30, Self::propose),
            (15, Self::follow),
            (4, Self::place),
            (2, Self::request_producer_ids),
            (20, Self::start),
            (4, Self::create_topic),
            (1, Self::delete_topic),
            (2, Self::elect),
            (1, Self::unregister),
            (plan.kills, Self::kill),
            (plan.power_cuts, Self::cut_power),
            (plan.stops, Self::stop),
            (plan.failovers, Self::fail_over),
            (plan.moves, Self::reassign),
            (plan.disks, Self::lose_disk),
            (plan.twins, Self::apply_twice),
        ];
        let mut at = self.rng.below(weights.iter().map(|(weight, _)| weight).sum());
        for (weight, act) in weights {
            if at < weight {
                return act(self);
            }
            at -= weight;
        }
        Ok(())
    }

    fn now(&self) -> ClockReading {
        ClockReading { instant: self.now, wall: Timestamp(self.now.0 as i64) }
    }

    fn image(&self) -> &MetadataImage {
        self.controller.image()
    }

    fn met(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
    }

    fn trace(&mut self, line: impl FnOnce() -> String) {
        if self.is_traced {
            let line = line();
            self.report.transcript.push(format!("{} {:>7} {line}", self.step, self.now.0));
        }
    }

    fn any_host(&mut self) -> NodeId {
        NodeId(1 + self.rng.below(self.plan.brokers as u64) as i32)
    }

    fn any_partition(&mut self) -> Option<(Text, PartitionKey)> {
        let topics = self.image().topics();
        let each = topics.flat_map(|topic| {
            let indexes = topic.partitions().map(|(index, _)| index);
            indexes.map(|index: PartitionIndex| (topic.name().clone(), (topic.id(), index)))
        });
        let all: Vec<(Text, PartitionKey)> = each.collect();
        self.rng.pick(&all).cloned()
    }

    /// Sends a message, which may be lost, duplicated or delayed.
    fn send(&mut self, from: NodeId, message: ControllerMessage) {
        let copies = match self.rng.below(1000) {
            chance if chance < self.plan.loss => 0,
            chance if chance < self.plan.loss + self.plan.doubled => 2,
            _ => 1,
        };
        for copy in 0..copies {
            // A duplicate may arrive long after the original.
            let longest = self.plan.delay + copy * LATE;
            let due = self.step + self.rng.below(longest + 1);
            self.mail.push((due, from, message.clone()));
        }
    }
}

impl<B> fmt::Debug for ControllerSimulation<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("plan", &self.plan).finish_non_exhaustive()
    }
}
