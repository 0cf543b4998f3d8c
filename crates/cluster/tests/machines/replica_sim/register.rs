//! The controller as a single register that commits each decision at once. The quorum that
//! replicates its log has its own simulation.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::brokers::{BrokerRegistration, UncheckedRegistration};
use milena_cluster::controller::features::{SUPPORTED, bootstrap};
use milena_cluster::controller::heartbeats::{BrokerHeartbeat, HeartbeatAnswer};
use milena_cluster::controller::topics::NewTopic;
use milena_cluster::controller::{BrokerSessions, Controller, ControllerDecision, ControllerError};
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, PartitionChangeRecord};

use crate::replica_sim::broker::incarnation;
use crate::replica_sim::bugs::Bug;
use crate::replica_sim::plan::ReplicaFaultPlan;

/// The topic, which has one partition.
pub const TOPIC: Uuid = Uuid::from_u128(4711 << 64);
pub const INDEX: PartitionIndex = PartitionIndex(0);
/// The controller's clock never advances, so no session times out on its own.
const NOW: MonotonicTime = MonotonicTime(0);
const CONTROLLER_EPOCH: LeaderEpoch = LeaderEpoch(1);
/// The leader value in a partition change that keeps the current leader.
const UNCHANGED: NodeId = NodeId(-2);

pub struct SimulatedController {
    machine: Controller,
    bug: Bug,
    /// Used for controlled shutdowns. The simulation itself decides which brokers are silent.
    sessions: BrokerSessions,
    /// The last heartbeat of each broker.
    pub last_contact_at: BTreeMap<NodeId, u64>,
    /// The previous leader, for the bug that reuses its epoch.
    last_leader: NodeId,
}

impl SimulatedController {
    pub fn new(plan: &ReplicaFaultPlan, bug: Bug) -> Self {
        let machine = Controller::new(NodeId(100), StaticValues::new(), MetadataImage::default());
        let sessions = BrokerSessions::begin(NOW, machine.session_timeout(), machine.image());
        let (last_contact_at, last_leader) = (BTreeMap::new(), NodeId::NONE);
        let mut register = Self { machine, bug, sessions, last_contact_at, last_leader };
        let records = if plan.has_eligible {
            bootstrap(&StaticValues::new())
        } else {
            crate::beginning::without_eligible()
        };
        register.decide(|_| ControllerDecision { records, response: () });
        for id in 1..=plan.brokers {
            let first = incarnation(NodeId(id), 1);
            register.register(NodeId(id), first, None).expect("the first registration is accepted");
            register.decide(|machine| machine.unfence_broker(NodeId(id)));
        }
        register.decide(|machine| machine.create_topics(&[topic(plan)], false));
        register.last_leader = register.partition().leader;
        register
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        Arc::new(self.machine.image().clone())
    }

    pub fn partition(&self) -> &PartitionImage {
        self.machine.image().partition(TOPIC, INDEX).expect("the partition is there")
    }

    pub fn is_live(&self, id: NodeId) -> bool {
        self.machine.image().is_live(id)
    }

    pub fn epoch_of(&self, id: NodeId) -> Option<BrokerEpoch> {
        self.machine.image().broker(id).map(|broker| broker.epoch)
    }

    /// Makes a decision, and returns the response and whether anything changed.
    pub fn decide<A>(
        &mut self,
        decide: impl FnOnce(&Controller) -> ControllerDecision<A>,
    ) -> (A, bool) {
        let ControllerDecision { records, response } = decide(&self.machine);
        for record in &records {
            self.replay(record);
        }
        if self.bug == Bug::ElectedOutsideIsr && !records.is_empty() {
            self.elect_any_replica();
        }
        self.sessions.update_from_image(NOW, self.machine.image());
        (response, !records.is_empty())
    }

    /// Handles a heartbeat; returns the same as [`SimulatedController::decide`].
    pub fn receive(
        &mut self,
        beat: &BrokerHeartbeat,
    ) -> (Result<HeartbeatAnswer, ControllerError>, bool) {
        self.sessions.record_heartbeat(NOW, beat.id, beat.epoch, beat.metadata_offset);
        let sessions = self.sessions.clone();
        self.decide(|machine| machine.heartbeat(beat, &sessions))
    }

    fn replay(&mut self, record: &MetadataRecord) {
        let at = self.machine.image().offset().plus(1);
        let records = [self.spoiled(record).unwrap_or_else(|| record.clone())];
        self.machine.replay(at, CONTROLLER_EPOCH, &records).expect("it was just decided");
        self.machine.check_invariants();
    }

    /// Implements a bug: the previous leader returns in its old leader epoch.
    fn spoiled(&mut self, record: &MetadataRecord) -> Option<MetadataRecord> {
        let MetadataRecord::PartitionChange(change) = record else { return None };
        if change.leader == UNCHANGED {
            return None;
        }
        let is_same = change.leader == NodeId::NONE || change.leader == self.last_leader;
        if change.leader != NodeId::NONE {
            self.last_leader = change.leader;
        }
        if self.bug != Bug::RestartKeepsEpoch || !is_same {
            return None;
        }
        let epoch = self.partition().leader_epoch;
        let mut after = self.machine.image().clone();
        after.replay(after.offset().plus(1), CONTROLLER_EPOCH, record).expect("just decided");
        let changed = after.partition(TOPIC, INDEX).expect("the partition is there");
        let kept = PartitionImage { leader_epoch: epoch, ..changed.clone() };
        Some(MetadataRecord::Partition(kept.to_record(TOPIC, INDEX)))
    }

    /// Implements a bug: any active replica leads, as if it had all records.
    fn elect_any_replica(&mut self) {
        let Some(partition) = self.machine.image().partition(TOPIC, INDEX) else { return };
        let active = |id: &&NodeId| self.machine.image().is_live(**id);
        let active = partition.replicas.iter().find(active).copied();
        if let (NodeId::NONE, Some(leader)) = (partition.leader, active) {
            self.replay(&MetadataRecord::PartitionChange(PartitionChangeRecord {
                partition_id: INDEX,
                topic_id: TOPIC,
                isr: Some(vec![leader]),
                leader,
                eligible_leader_replicas: Some(Vec::new()),
                last_known_elr: Some(Vec::new()),
                ..Default::default()
            }));
        }
    }

    pub fn register(
        &mut self,
        id: NodeId,
        incarnation_id: Uuid,
        previous_epoch: Option<BrokerEpoch>,
    ) -> Result<BrokerEpoch, ControllerError> {
        let registration = BrokerRegistration {
            id,
            incarnation_id,
            previous_epoch,
            endpoints: Vec::new(),
            rack: None,
            log_dirs: vec![directory_of(id)],
        };
        let features = SUPPORTED.iter().map(|it| (it.name.into(), it.min_level, it.max_level));
        let application = UncheckedRegistration {
            registration,
            features: features.collect(),
            is_migrating: false,
        };
        // The connection of the previous process is closed, so its session has ended.
        self.sessions.expire(id);
        let sessions = self.sessions.clone();
        let keeps_place = self.bug == Bug::LossyRestartKept;
        let (response, _) = self.decide(|machine| {
            let mut decision = machine.admit_broker(NOW, &application, &sessions);
            if keeps_place {
                decision.records.truncate(1);
            }
            decision
        });
        response
    }
}

pub fn directory_of(id: NodeId) -> Uuid {
    Uuid::from_u128(1000 + id.0 as u128)
}

fn topic(plan: &ReplicaFaultPlan) -> NewTopic {
    let config = |name: &str, value: String| (name.into(), Some(value.as_str().into()));
    let mut configs = vec![
        config("min.insync.replicas", plan.min_insync.to_string()),
        config("unclean.leader.election.enable", plan.is_unclean.to_string()),
    ];
    if plan.is_durable {
        configs.push(config("flush.messages", "1".to_owned()));
    }
    NewTopic {
        name: "t".into(),
        id: TOPIC,
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(INDEX, (1..=plan.brokers).map(NodeId).collect())],
        configs,
    }
}
