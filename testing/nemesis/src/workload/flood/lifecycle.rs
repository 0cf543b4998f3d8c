//! Runs a flood: the baseline, the flood itself, and then a new ordinary client.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_cluster::client_state::ClientState;
use parking_lot::Mutex;

use super::bystanders::{self, Bystanders};
use super::clients::{BYSTANDER, NEWCOMER, run_alone};
use super::jobs::{self, CopyCause};
use super::{growth, paused, state};
use crate::cluster::access::ClusterAccess;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::flood::FloodHistory;
use crate::report::verdict::Verdict;
use crate::spec::Spec;
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::threads::{ClientThreads, pause};
use crate::workload::topics;

/// The other clients of the run start in this time.
const WARM_UP: Duration = Duration::from_secs(3);
/// Together they are less than the time after which the run takes the flood for a stall.
const MAX_PLANNED: Duration = Duration::from_secs(120);
const MAX_OVERRUN: Duration = Duration::from_secs(120);

#[derive(Clone, Copy)]
enum FloodKind {
    State(ClientState),
    Jobs(CopyCause),
    PausedConsumers,
}

#[derive(Clone, Copy)]
struct FloodPlan {
    kind: FloodKind,
    baseline: Duration,
    duration: Duration,
}

struct Flood {
    plan: FloodPlan,
    /// The time between two ordinary records.
    period: Duration,
    margin: Duration,
    shared: Arc<SharedFlood>,
    threads: ClientThreads,
}

#[derive(Default)]
struct SharedFlood {
    bystanders: Bystanders,
    history: Mutex<FloodHistory>,
    has_ended: AtomicBool,
}

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let kind = match spec.take("of", String::new())?.as_str() {
        "rejected-jobs" => FloodKind::Jobs(CopyCause::Rejection),
        "scheduled-jobs" => FloodKind::Jobs(CopyCause::ScheduleTarget),
        "paused-consumers" => FloodKind::PausedConsumers,
        label => {
            let state = ClientState::ALL.into_iter().find(|it| it.row().label == label);
            FloodKind::State(state.ok_or_else(|| format!("there is no flood of `{label}`"))?)
        }
    };
    let plan = FloodPlan {
        kind,
        baseline: Duration::from_secs(spec.take("baseline-seconds", 15)?),
        duration: Duration::from_secs(spec.take("seconds", 25)?),
    };
    if plan.baseline + plan.duration > MAX_PLANNED {
        return Err(format!("a flood and its baseline may take at most {MAX_PLANNED:?}").into());
    }
    let period = Duration::from_secs(1) / spec.take("rate", 100_u32)?.max(1);
    let margin = Duration::from_millis(spec.take("margin-ms", 0)?);
    Ok(Box::new(Flood {
        plan,
        period,
        margin,
        shared: Arc::default(),
        threads: ClientThreads::default(),
    }))
}

impl Workload for Flood {
    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        if context.cluster.credentials().is_some() {
            return Err("the workload flood needs a topology with security=none".into());
        }
        for (name, partitions) in
            [(bystanders::TOPIC, bystanders::PARTITIONS), (growth::TOPIC, growth::PARTITIONS)]
        {
            topics::create(context, &topics::describe(context, name, partitions))?;
        }
        // This creates the internal topics, whose cost is not the flood's.
        run_alone(state::use_every_kind(&context.cluster, BYSTANDER))?;
        let batches = match self.plan.kind {
            FloodKind::State(_) => Vec::new(),
            FloodKind::Jobs(cause) => jobs::prepare(context, cause)?,
            FloodKind::PausedConsumers => paused::prepare(context).map(|()| Vec::new())?,
        };
        let (shared, cluster) = (Arc::clone(&self.shared), context.cluster.clone());
        let period = self.period;
        self.threads
            .spawn(move |is_over| run_alone(shared.bystanders.run(&cluster, period, is_over)));
        let (shared, cluster, plan) =
            (Arc::clone(&self.shared), context.cluster.clone(), self.plan);
        self.threads.spawn(move |is_over| {
            let mut history = FloodHistory::default();
            let outcome = match pause(WARM_UP + plan.baseline, is_over) {
                true => run_alone(plan.run(&cluster, &batches, &shared.bystanders, &mut history)),
                false => Ok(()),
            };
            *shared.history.lock() = history;
            shared.has_ended.store(true, Ordering::Relaxed);
            outcome
        });
        Ok(())
    }

    fn progress(&self) -> u64 {
        let has_ended = self.shared.has_ended.load(Ordering::Relaxed);
        if has_ended { self.shared.bystanders.arrived.value() } else { 0 }
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, context: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let history = mem::take(&mut *self.shared.history.lock());
        let (summary, mut violations) = history.check(self.margin);
        if let FloodKind::State(kind) = self.plan.kind {
            let checked = run_alone(state::check_excess(&context.cluster, kind));
            violations.extend(checked.err().map(|error| error.to_string()));
        }
        Ok(Verdict { summary, violations })
    }
}

impl FloodPlan {
    async fn run(
        self,
        cluster: &ClusterAccess,
        batches: &[Bytes],
        bystanders: &Bystanders,
        history: &mut FloodHistory,
    ) -> RunResult {
        let began_at = Instant::now();
        let baseline = began_at.checked_sub(self.baseline).unwrap_or(began_at)..began_at;
        let timing = (self.duration, began_at + self.duration + MAX_OVERRUN);
        let (ended_at, sockets) = match self.kind {
            FloodKind::State(kind) => {
                (state::flood(cluster, kind, timing, history).await?, Vec::new())
            }
            FloodKind::Jobs(cause) => {
                jobs::flood(cluster, (cause, batches), timing, &mut history.tally).await?;
                (Instant::now(), Vec::new())
            }
            FloodKind::PausedConsumers => {
                let sockets = paused::flood(cluster, self.duration, &mut history.tally).await?;
                (Instant::now(), sockets)
            }
        };
        let served = state::use_every_kind(cluster, NEWCOMER).await;
        drop(sockets);
        history.baseline = bystanders.latencies(&baseline);
        history.flooded = bystanders.latencies(&(began_at..ended_at));
        served
    }
}
