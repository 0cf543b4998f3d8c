//! One round of the balancer: the plan, whether it may be carried out, and its next moves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;

use super::ledger::{BalanceOrders, BalanceRun};
use super::model::{BalanceMove, BalancePlan, BrokerRole, BrokerTotals, ClusterModel, MoveReason};
use super::planner::{PlanScope, plan};
use super::survey::{BalanceInput, Survey};
use super::watch::BalanceWatch;
use crate::configs::{BalanceMode, broker_keys};

/// Brokers that join within this time of each other are filled by one plan.
const JOIN_DELAY: Duration = Duration::from_secs(3);
/// A move that copies nothing for this long is cancelled.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// A broker takes part in 4 large moves at a time, or in 48 small ones.
const SLOTS_PER_BROKER: usize = 48;
const SLOTS_PER_LARGE_MOVE: usize = 12;
const LARGE_BYTES: u64 = 16 << 20;
/// The most moves in one step, which bounds its batch of records.
const MAX_STARTS: usize = 500;

/// Why the balancer starts no moves except those of drains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalanceHold {
    /// `milena.version` is too low.
    FeatureLevel,
    /// A third of the brokers or more are absent or dead.
    ManyBrokersAway(Vec<NodeId>),
    /// All brokers of a rack are absent or dead.
    RackAway(Text),
    /// These brokers are absent, but not dead yet.
    BrokersAway(Vec<NodeId>),
    /// A broker has restarted or joined, and another may follow within this time.
    Settling(Duration),
    /// These running brokers have not reported their disks and replicas.
    Unmeasured(Vec<NodeId>),
    /// This many reassignments of an operator or another tool are in progress.
    OtherReassignments(usize),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceStep {
    /// What the round was based on. If an operator has changed that since, the step is dropped.
    pub orders: BalanceOrders,
    pub run: Option<BalanceRun>,
    pub start: Vec<BalanceMove>,
    /// Moves that have stalled, or wait for a broker that does not return.
    pub cancel: Vec<TopicPartition>,
    /// Draining brokers that have no replica left.
    pub drained: Vec<NodeId>,
}

impl BalanceStep {
    pub fn is_empty(&self) -> bool {
        self.run == self.orders.run
            && self.start.is_empty()
            && self.cancel.is_empty()
            && self.drained.is_empty()
    }
}

/// The balancer's view of a cluster at one time.
#[derive(Debug)]
pub struct BalanceRound {
    pub mode: BalanceMode,
    pub model: ClusterModel,
    /// What each broker of the model holds now.
    pub before: Vec<BrokerTotals>,
    pub plan: BalancePlan,
    pub hold: Option<BalanceHold>,
    pub step: BalanceStep,
    /// The number of reassignments in progress.
    pub moving: usize,
    /// The bytes that each broker has to copy, for the plan and the reassignments in progress.
    pub incoming_bytes: BTreeMap<NodeId, u64>,
    pub pinned_topics: Vec<String>,
}

impl BalanceRound {
    /// Plans and decides. With `is_thorough`, the plan is that of a requested run in any case.
    pub fn new(input: &BalanceInput<'_>, watch: &mut BalanceWatch, is_thorough: bool) -> Self {
        let (image, now) = (input.resolver.image, input.now.instant);
        let orders = BalanceOrders::of(image);
        let mut survey = Survey::new(input);
        watch.observe_progress(survey.moving.iter().map(|it| (it.key, it.copied)), now);
        let model = survey.take_model(input, &orders, watch);
        let is_thorough = is_thorough || orders.run.is_some();
        let plan =
            plan(&model, if is_thorough { PlanScope::Thorough } else { PlanScope::IfUneven });
        let mut incoming_bytes = survey.arriving.clone();
        for step in &plan.moves {
            step.added().for_each(|id| *incoming_bytes.entry(id).or_default() += step.bytes);
        }
        let mut round = Self {
            mode: input.resolver.broker(broker_keys::MILENA_BALANCE_MODE),
            before: survey.totals.values().copied().collect(),
            hold: hold(input, &model, &survey, watch, orders.run),
            model,
            plan,
            step: BalanceStep { run: orders.run, orders, ..BalanceStep::default() },
            moving: survey.moving.len(),
            incoming_bytes,
            pinned_topics: std::mem::take(&mut survey.pinned_topics),
        };
        if !image.admits_kafka() {
            round.start_moves(&survey);
            round.step.cancel = hopeless_moves(input, &survey, watch);
            let drains = round.step.orders.drains.iter().filter(|(_, it)| !it.is_complete);
            round.step.drained = drains.map(|it| *it.0).filter(|id| !survey.is_used(*id)).collect();
        }
        round
    }

    /// Whether the balancer carries out the plan, rather than only advising it.
    pub fn is_enabled(&self) -> bool {
        self.mode == BalanceMode::On || self.step.orders.run == Some(BalanceRun::Requested)
    }

    fn start_moves(&mut self, survey: &Survey<'_>) {
        let may_balance = self.is_enabled() && self.hold.is_none();
        // Redundancy does not wait for other reassignments.
        let may_rebuild = may_balance
            || self.is_enabled() && matches!(self.hold, Some(BalanceHold::OtherReassignments(_)));
        let is_allowed = |step: &BalanceMove| match step.reason {
            MoveReason::Drain => true,
            MoveReason::DeadBroker => may_rebuild,
            _ => may_balance,
        };
        let evacuation;
        let moves: &[BalanceMove] = if may_balance {
            &self.plan.moves
        } else if self.model.brokers.iter().any(|broker| broker.role.is_leaving()) {
            evacuation = plan(&self.model, PlanScope::Evacuate);
            &evacuation.moves
        } else {
            &[]
        };
        let is_copying = survey.moving.iter().any(|it| it.is_own);
        let moves: Vec<&BalanceMove> = moves.iter().filter(|step| is_allowed(step)).collect();
        // Leaders come last, or they would change again with each new replica.
        let has_copies = is_copying || moves.iter().any(|it| it.added().next().is_some());
        let due = moves.into_iter().filter(|it| !has_copies || it.reason != MoveReason::Leaders);
        self.step.start = within_slots(due, survey);
        let is_finished = may_balance && self.plan.moves.is_empty() && !is_copying;
        self.step.run = match self.step.run {
            _ if is_finished || !self.is_enabled() => None,
            None if may_balance && !self.step.start.is_empty() => Some(BalanceRun::Automatic),
            run => run,
        };
    }
}

fn hold(
    input: &BalanceInput<'_>,
    model: &ClusterModel,
    survey: &Survey<'_>,
    watch: &BalanceWatch,
    run: Option<BalanceRun>,
) -> Option<BalanceHold> {
    if input.resolver.image.admits_kafka() {
        return Some(BalanceHold::FeatureLevel);
    }
    let is_away = |role| matches!(role, BrokerRole::Absent | BrokerRole::Dead);
    // A broker that is away and has no replicas has not joined yet, or has been replaced.
    let members = || model.brokers.iter().filter(|it| !is_away(it.role) || survey.is_used(it.id));
    let away = || members().filter(|broker| is_away(broker.role));
    let absent: Vec<NodeId> =
        away().filter(|it| it.role == BrokerRole::Absent).map(|it| it.id).collect();
    if !absent.is_empty() {
        return Some(BalanceHold::BrokersAway(absent));
    }
    if away().count() * 3 >= members().count().max(1) {
        return Some(BalanceHold::ManyBrokersAway(away().map(|broker| broker.id).collect()));
    }
    let present = members().filter(|broker| !is_away(broker.role));
    let racks: BTreeSet<&Text> = present.filter_map(|broker| broker.rack.as_ref()).collect();
    if let Some(rack) = away().filter_map(|it| it.rack.as_ref()).find(|it| !racks.contains(it)) {
        return Some(BalanceHold::RackAway(rack.clone()));
    }
    let (now, settle) = (input.now.instant, broker_keys::MILENA_BALANCE_RESTART_WAIT_MS);
    let after_restart = input.resolver.broker(settle).saturating_sub(watch.since_restart(now));
    let wait = after_restart.max(JOIN_DELAY.saturating_sub(watch.since_join(now)));
    if !wait.is_zero() && run != Some(BalanceRun::Requested) {
        return Some(BalanceHold::Settling(wait));
    }
    // Without its report, a broker's disk would count as unlimited, and all disks as equal.
    let open = model.brokers.iter().filter(|it| it.role == BrokerRole::Open).map(|it| it.id);
    let unmeasured: Vec<NodeId> = open.filter(|id| !input.loads.contains_key(id)).collect();
    if !unmeasured.is_empty() {
        return Some(BalanceHold::Unmeasured(unmeasured));
    }
    let others = survey.moving.iter().filter(|it| !it.is_own).count();
    (others > 0).then_some(BalanceHold::OtherReassignments(others))
}

/// Selects the first moves for which the sending and the receiving brokers have free slots.
fn within_slots<'a>(
    moves: impl Iterator<Item = &'a BalanceMove>,
    survey: &Survey<'_>,
) -> Vec<BalanceMove> {
    let slots = |bytes: u64| if bytes >= LARGE_BYTES { SLOTS_PER_LARGE_MOVE } else { 1 };
    let mut used: BTreeMap<NodeId, usize> = BTreeMap::new();
    for moving in survey.moving.iter().filter(|it| it.is_own) {
        for broker in moving.partition.adding_replicas.iter().chain([&moving.partition.leader]) {
            *used.entry(*broker).or_default() += slots(moving.bytes);
        }
    }
    let fitting = moves.filter(|step| {
        let needed = if step.added().next().is_some() { slots(step.bytes) } else { 0 };
        let brokers = || step.added().chain(step.before.first().copied());
        let fits = brokers().all(|id| used.get(&id).unwrap_or(&0) + needed <= SLOTS_PER_BROKER);
        if fits {
            brokers().for_each(|id| *used.entry(id).or_default() += needed);
        }
        fits
    });
    fitting.take(MAX_STARTS).cloned().collect()
}

/// The balancer's moves that have stalled, or that wait for a broker for longer than a restart.
fn hopeless_moves(
    input: &BalanceInput<'_>,
    survey: &Survey<'_>,
    watch: &BalanceWatch,
) -> Vec<TopicPartition> {
    let (image, now) = (input.resolver.image, input.now.instant);
    let restart = input.resolver.broker(broker_keys::MILENA_BALANCE_RESTART_WAIT_MS);
    let is_gone = |id: NodeId| image.broker(id).is_none() || watch.absent_for(id, now) > restart;
    let hopeless = survey.moving.iter().filter(|moving| {
        let is_measured =
            moving.partition.adding_replicas.iter().all(|it| input.loads.contains_key(it));
        let has_stalled = is_measured && watch.stalled_for(moving.key, now) >= STALL_TIMEOUT;
        moving.is_own && (has_stalled || moving.partition.target_replicas().any(is_gone))
    });
    hopeless.take(MAX_STARTS).map(|moving| moving.id.clone()).collect()
}
