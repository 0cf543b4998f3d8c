//! How a fault is declared, injected and healed.

use std::fmt;

use milena_seeds::Rng;

use crate::cluster::needs::ClusterNeeds;
use crate::cluster::plan::NodeId;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::spec::Spec;

pub type Inject = fn(&mut Deployment, &mut Hit) -> RunResult<ActiveFault>;
type Heal = Box<dyn FnOnce(&mut Deployment) -> RunResult<String>>;
type Recover = Box<dyn FnMut(&mut Deployment) -> RunResult>;

/// A kind of fault.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub name: &'static str,
    pub about: &'static str,
    pub victims: Victims,
    pub effects: &'static [Effect],
    pub declare: fn(&mut ClusterNeeds),
    pub inject: Inject,
}

/// What a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victims {
    AnyNode,
    Brokers,
    Controllers,
    /// Several nodes or all, at once or in turn. [`Hit::victim`] is a broker.
    SeveralNodes,
    Store,
    /// The second cluster.
    Mirror,
}

/// A property of a fault that decides what it may overlap with, and what is expected of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It ends its victim's process.
    Restarts,
    /// A replica may lose acknowledged data.
    DestroysData,
    /// A node may exit to restore a segment from its journal.
    DamagesFiles,
    /// The cluster has no replica to spare meanwhile, or cannot repair one.
    Weakens,
    /// Its victim may exit on its own.
    MayEndNodes,
    /// No partition needs to be available while it lasts.
    StopsService,
    /// The victim's files cannot be changed, and its process may be unable to exit.
    BlocksDisk,
    /// The victim may stay out of the ISRs for up to 16 minutes.
    DegradesDisk,
    /// No replica may leave its ISR. Such a fault must be exclusive.
    DemotesNone,
    /// It sends requests that need a healthy cluster, so it is only the first of two faults.
    NeedsHealthyCluster,
    /// It may overlap with itself on another node.
    Repeatable,
    /// It overlaps with no other fault.
    Exclusive,
    /// Records survive it only with `--durable`.
    NeedsDurableTopics,
}

/// One occurrence of a fault.
pub struct Hit<'a> {
    pub victim: NodeId,
    /// The leader of the metadata quorum.
    pub controller: Option<NodeId>,
    /// Whether the other end of a link must not be that leader.
    pub spares_controller: bool,
    pub random: Rng,
    /// The fault must take all options that it has.
    pub options: Spec,
    /// What exactly was done, for the log of the run.
    pub detail: String,
    /// What the faults of this round have hit, such as logs, so that the second can spare it.
    pub claimed: &'a mut Vec<String>,
}

/// What is left to do about an injected fault. It is dropped before the nodes are.
#[derive(Default)]
pub struct ActiveFault {
    heal: Option<Heal>,
    recover: Option<Recover>,
}

/// The error of healing a fault that has changed nothing. The fault is healed nevertheless.
#[derive(Debug)]
pub struct NoEffect(String);

impl fmt::Display for NoEffect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no effect: {}", self.0)
    }
}

impl std::error::Error for NoEffect {}

/// Returns what was measured of a fault, or else [`NoEffect`].
pub fn require_effect(has_effect: bool, measurement: String) -> RunResult<String> {
    if has_effect { Ok(measurement) } else { Err(NoEffect(measurement).into()) }
}

impl Fault {
    pub const fn new(name: &'static str, about: &'static str, inject: Inject) -> Self {
        Self { name, about, victims: Victims::AnyNode, effects: &[], declare: |_| {}, inject }
    }

    pub const fn on(self, victims: Victims) -> Self {
        Self { victims, ..self }
    }

    pub const fn with(self, effects: &'static [Effect]) -> Self {
        Self { effects, ..self }
    }

    pub const fn needing(self, declare: fn(&mut ClusterNeeds)) -> Self {
        Self { declare, ..self }
    }

    pub fn has(&self, effect: Effect) -> bool {
        self.effects.contains(&effect)
    }

    /// Returns whether it hits nodes of the first cluster.
    pub fn hits_nodes(&self) -> bool {
        !matches!(self.victims, Victims::Store | Victims::Mirror)
    }

    /// Returns whether three replicas must survive `second` while this fault is active elsewhere.
    pub fn can_overlap(&self, second: &Self) -> bool {
        if self.name == second.name {
            return self.has(Effect::Repeatable);
        }
        !second.has(Effect::NeedsHealthyCluster) && !self.excludes(second) && !second.excludes(self)
    }

    fn excludes(&self, other: &Self) -> bool {
        let is_risky = other.has(Effect::DestroysData) || other.has(Effect::Weakens);
        self.has(Effect::Exclusive)
            || (self.has(Effect::DestroysData) && is_risky)
            || (self.has(Effect::BlocksDisk) && other.victims == Victims::SeveralNodes)
            || (!self.hits_nodes() && self.victims == other.victims)
    }
}

impl ActiveFault {
    /// Sets what ends the fault. Afterwards, the runner starts the nodes that are down.
    pub fn on_heal(self, heal: impl FnOnce(&mut Deployment) -> RunResult + 'static) -> Self {
        self.on_heal_with_detail(|deployment| heal(deployment).map(|()| String::new()))
    }

    /// Like [`Self::on_heal`], and adds what `heal` returns to the log of the run.
    pub fn on_heal_with_detail(
        self,
        heal: impl FnOnce(&mut Deployment) -> RunResult<String> + 'static,
    ) -> Self {
        Self { heal: Some(Box::new(heal)), ..self }
    }

    /// Sets a step that needs all replicas in sync. It is retried until it succeeds.
    pub fn on_recovery(self, step: impl FnMut(&mut Deployment) -> RunResult + 'static) -> Self {
        Self { recover: Some(Box::new(step)), ..self }
    }

    pub fn heal(&mut self, deployment: &mut Deployment) -> RunResult<String> {
        self.heal.take().map_or(Ok(String::new()), |heal| heal(deployment))
    }

    pub fn recover(&mut self, deployment: &mut Deployment) -> RunResult {
        self.recover.as_mut().map_or(Ok(()), |step| step(deployment))?;
        self.recover = None;
        Ok(())
    }
}
