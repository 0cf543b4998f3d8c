//! Carries out the balancer's steps while this node is the active controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::balance::ledger::BalanceOrders;
use milena_cluster::balance::{BalanceHold, BalanceStep, BalanceWatch, MoveReason};
use milena_cluster::configs::BalanceMode;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId};
use milena_runtime::config::Config;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::named_task::TaskBoard;
use tokio::time::{Instant, sleep};

use super::observer::{broker_states, spawn_advisor, watch_brokers};
use super::removal;
use super::report::plan_round;
use super::state::Balancer;

/// The pause after a round that changed something, one that waits for moves or brokers, and one
/// that found nothing to do.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
const WAITING_PAUSE: Duration = Duration::from_secs(1);
const IDLE_PAUSE: Duration = Duration::from_secs(30);
const PRUNE_INTERVAL: Duration = Duration::from_secs(600);
/// Each round is followed by a pause of at least this many times its duration.
const REST_FACTOR: u32 = 3;

impl Balancer {
    /// Starts the tasks of this node's roles. `is_new` says that the node has never run before.
    pub fn spawn_tasks(
        self: &Arc<Self>,
        tasks: &TaskBoard,
        jobs: &JobBoard,
        config: &Config,
        is_new: bool,
    ) {
        tasks.spawn("broker watch", watch_brokers(self.clone(), is_new));
        if config.process_roles.broker {
            spawn_advisor(self.clone(), jobs);
        }
        if config.process_roles.controller {
            let job = BalanceDriver {
                balancer: self.clone(),
                watch: BalanceWatch::default(),
                seen: None,
                pause: PRUNE_INTERVAL,
                pruned_at: Instant::now(),
            };
            jobs.spawn(JobSpec::auxiliary("balancer").without_retries(), Box::new(job));
        }
    }
}

/// The parts of the metadata whose change starts a round.
type Triggers = (BalanceOrders, BalanceMode, Vec<(NodeId, BrokerEpoch, bool)>);

fn triggers(balancer: &Balancer, image: &MetadataImage) -> Triggers {
    (BalanceOrders::of(image), balancer.mode(image), broker_states(image))
}

struct BalanceDriver {
    balancer: Arc<Balancer>,
    watch: BalanceWatch,
    /// What the last step has seen; `None` if this node could not balance.
    seen: Option<Triggers>,
    pause: Duration,
    pruned_at: Instant,
}

impl Job for BalanceDriver {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.drive())
    }

    fn pause(&self) -> Option<Duration> {
        self.seen.is_some().then_some(self.pause)
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            let balancer = &*self.balancer;
            if let Some(seen) = &self.seen {
                return balancer.metadata.until(|image| triggers(balancer, image) != *seen).await;
            }
            balancer.metadata.until(|image| !image.admits_kafka()).await;
            let mut quorum = balancer.controller.watch();
            if quorum.wait_for(|view| view.is_leading).await.is_err() {
                // The controller has stopped.
                std::future::pending::<()>().await;
            }
        })
    }
}

impl BalanceDriver {
    async fn drive(&mut self) -> Result<(), JobError> {
        let balancer = Arc::clone(&self.balancer);
        let controller = &balancer.controller;
        if !controller.is_active() || balancer.metadata.image().admits_kafka() {
            (self.watch, self.seen) = (BalanceWatch::default(), None);
            return Ok(());
        }
        let (orders, mode, brokers) =
            self.seen.insert(triggers(&balancer, &balancer.metadata.image()));
        let mut result = Ok(());
        self.pause = PRUNE_INTERVAL;
        if orders.has_work() || (*mode == BalanceMode::On && brokers.len() > 1) {
            let began_at = Instant::now();
            result = self.run_round().await;
            sleep((began_at.elapsed() * REST_FACTOR).min(IDLE_PAUSE)).await;
        }
        if self.pruned_at.elapsed() >= PRUNE_INTERVAL {
            self.pruned_at = Instant::now();
            // If this fails, the next active controller prunes.
            let _ = controller.call(|controller, now| controller.prune_balance_ledger(now)).await;
        }
        result
    }

    /// Plans and applies one step, and sets the pause before the next.
    async fn run_round(&mut self) -> Result<(), JobError> {
        self.pause = IDLE_PAUSE;
        let planned = plan_round(&self.balancer, std::mem::take(&mut self.watch), false).await;
        let planned = planned.ok_or_else(|| Failure::new(&"planning was aborted"))?;
        self.watch = planned.watch;
        let (hold, step) = (planned.round.hold, planned.round.step);
        if step.is_empty() {
            self.pause = match hold {
                _ if step.orders.has_work() => WAITING_PAUSE,
                Some(BalanceHold::Settling(wait)) => wait.min(IDLE_PAUSE),
                Some(
                    BalanceHold::BrokersAway(_)
                    | BalanceHold::Unmeasured(_)
                    | BalanceHold::OtherReassignments(_),
                ) => 2 * WAITING_PAUSE,
                _ => IDLE_PAUSE,
            };
        } else {
            let started = apply(&self.balancer, step).await;
            self.pause = if started == Ok(true) { SHORT_PAUSE } else { WAITING_PAUSE };
            started.map_err(|code| Failure::new(&format!("cannot apply a step: {code}")))?;
        }
        // Brokers plan for the reports that users see, and may reach what this node cannot.
        let Some(BalanceHold::Unmeasured(brokers)) = hold else { return Ok(()) };
        let brokers: Vec<i32> = brokers.iter().map(|id| id.0).collect();
        let cause = format!(
            "brokers {brokers:?} do not report their disk usage; a dedicated controller needs \
             their inter.broker.listener.name and its security settings to request it"
        );
        Err(Failure::new(&cause).into())
    }
}

/// Returns whether any move has started.
async fn apply(balancer: &Balancer, step: BalanceStep) -> Result<bool, ErrorCode> {
    let controller = &balancer.controller;
    let is_removed = |id: &_| step.orders.drains.get(id).is_some_and(|drain| drain.removes);
    let removed: Vec<_> = step.drained.iter().copied().filter(is_removed).collect();
    let (cancel, has_ended) =
        (step.cancel.clone(), step.orders.run.is_some() && step.run.is_none());
    let started =
        controller.call(|controller, now| controller.apply_balance_step(step, now)).await?;
    for partition in cancel {
        let image = balancer.metadata.image();
        let now = image.topic(&partition.topic).and_then(|it| it.partition(partition.partition));
        if now.is_some_and(|it| !it.is_reassigning()) {
            warn!(%partition, "cancelled a move that made no progress");
        }
    }
    let mut by_reason: BTreeMap<MoveReason, (usize, u64)> = BTreeMap::new();
    for step in &started {
        let (partition, reason) = (&step.id, step.reason.name());
        debug!(%partition, from = ?step.before, to = ?step.after, reason, "moving");
        let (partitions, bytes) = by_reason.entry(step.reason).or_default();
        (*partitions, *bytes) = (*partitions + 1, *bytes + step.copied_bytes());
    }
    for (reason, (partitions, bytes)) in &by_reason {
        info!(partitions, bytes, reason = reason.name(), "the balancer starts moves");
    }
    if has_ended || by_reason.contains_key(&MoveReason::Leaders) {
        // Elects the new preferred leaders now, rather than at the next check.
        controller.call(|controller, _| controller.run_maintenance()).await?;
    }
    for node in removed {
        removal::remove(balancer, node).await?;
    }
    Ok(!started.is_empty())
}
