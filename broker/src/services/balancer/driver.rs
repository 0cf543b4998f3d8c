//! Carries out the balancer's steps while this node is the active controller.

use std::sync::Arc;
use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_cluster::balance::ledger::{self, BalanceOrders};
use milena_cluster::balance::{BalanceHold, BalanceStep, BalanceWatch, MoveReason};
use milena_cluster::configs::BalanceMode;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::config::Config;
use milena_runtime::system::log_suppressor::LogSuppressor;
use milena_runtime::system::named_task::TaskBoard;
use tokio::time::{Instant, sleep, timeout};

use super::observer::{broker_states, measure_and_advise, watch_brokers};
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
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &TaskBoard, config: &Config, is_new: bool) {
        tasks.spawn("broker watch", watch_brokers(self.clone(), is_new));
        if config.process_roles.broker {
            tasks.spawn("balancer advice", measure_and_advise(self.clone()));
        }
        if config.process_roles.controller {
            tasks.spawn("balancer", drive(self.clone()));
        }
    }
}

/// Runs until the controller stops.
async fn drive(balancer: Arc<Balancer>) {
    let controller = &balancer.controller;
    let triggers = |image: &MetadataImage| {
        (BalanceOrders::of(image), balancer.mode(image), broker_states(image))
    };
    let (mut quorum, mut watch) = (controller.watch(), BalanceWatch::default());
    let (mut pruned_at, mut missing_reports) = (Instant::now(), LogSuppressor::default());
    balancer.metadata.until(ledger::is_available).await;
    loop {
        if !controller.is_active() {
            watch = BalanceWatch::default();
        }
        if quorum.wait_for(|view| view.is_leading).await.is_err() {
            return;
        }
        let seen = triggers(&balancer.metadata.image());
        let (orders, mode, brokers) = &seen;
        let mut pause = PRUNE_INTERVAL;
        if orders.has_work() || (*mode == BalanceMode::On && brokers.len() > 1) {
            let began_at = Instant::now();
            pause = run_round(&balancer, &mut watch, &mut missing_reports).await;
            sleep((began_at.elapsed() * REST_FACTOR).min(IDLE_PAUSE)).await;
        }
        if pruned_at.elapsed() >= PRUNE_INTERVAL {
            pruned_at = Instant::now();
            // If this fails, the next active controller prunes.
            let _ = controller.call(|controller, now| controller.prune_balance_ledger(now)).await;
        }
        let _ = timeout(pause, balancer.metadata.until(|image| triggers(image) != seen)).await;
    }
}

/// Plans and applies one step, and returns the pause before the next.
async fn run_round(
    balancer: &Balancer,
    watch: &mut BalanceWatch,
    missing_reports: &mut LogSuppressor,
) -> Duration {
    let Some(planned) = plan_round(balancer, std::mem::take(watch), false).await else {
        return IDLE_PAUSE;
    };
    *watch = planned.watch;
    let (hold, step) = (planned.round.hold, planned.round.step);
    // Brokers plan for the reports that users see, and may reach what this node cannot.
    if let Some(BalanceHold::Unmeasured(brokers)) = &hold
        && missing_reports.is_news()
    {
        warn!(
            ?brokers,
            "the balancer waits for brokers to report their disk usage; a dedicated controller \
             needs their inter.broker.listener.name and its security settings to request it"
        );
    }
    if step.is_empty() {
        return match hold {
            _ if step.orders.has_work() => WAITING_PAUSE,
            Some(BalanceHold::Settling(wait)) => wait.min(IDLE_PAUSE),
            Some(
                BalanceHold::BrokersAway(_)
                | BalanceHold::Unmeasured(_)
                | BalanceHold::OtherReassignments(_),
            ) => 2 * WAITING_PAUSE,
            _ => IDLE_PAUSE,
        };
    }
    match apply(balancer, step).await {
        Ok(true) => SHORT_PAUSE,
        Ok(false) => WAITING_PAUSE,
        Err(error) => {
            debug!(%error, "a step of the balancer failed; it plans again");
            WAITING_PAUSE
        }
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
    let mut by_reason: OrdMap<MoveReason, (usize, u64)> = OrdMap::new();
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
