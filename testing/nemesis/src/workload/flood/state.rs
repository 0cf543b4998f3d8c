//! Floods one kind of [`ClientState`]. The nodes' metrics show its limit and what a step costs, so
//! the number of steps and their pace follow the product.

use std::time::{Duration, Instant};

use milena_cluster::client_state::ClientState;
use tokio::time::sleep;

use super::clients::{FLOODER, Pace, connect};
use super::growth::{Grower, StepSize};
use crate::cluster::access::ClusterAccess;
use crate::cluster::{inspect, metrics};
use crate::error::RunResult;
use crate::history::flood::{FloodHistory, StateReports, StateUsage, TIMES_LIMIT, Tally};

/// The first steps, which measure the cost.
const TRIAL_STEPS: u32 = 20;
const TRIAL_PERIOD: Duration = Duration::from_millis(50);
/// How long a node may take to measure new state.
const METER_DELAY: Duration = Duration::from_millis(500);
/// The cost of a step varies, so the plan aims at a little more.
const PLANNED_TIMES: f64 = TIMES_LIMIT * 1.02;
/// The most steps between two scrapes, as a multiple of those so far.
const MAX_EXTRAPOLATION: f64 = 50.0;
/// The flood of a larger node would take too long.
const MAX_NODE_BYTES: f64 = 1_073_741_824.0;
const ATTEMPTS: u32 = 20;

/// Returns when it has made its last request.
pub(super) async fn flood(
    cluster: &ClusterAccess,
    state: ClientState,
    (duration, deadline): (Duration, Instant),
    history: &mut FloodHistory,
) -> RunResult<Instant> {
    let before = measure(cluster, state).await?;
    let reports = history.state.insert(StateReports { before, ..StateReports::default() });
    let mut grower = Grower::new(connect(cluster, FLOODER).await?, StepSize::FLOOD);
    let (mut steps, mut planned, mut period) = (0, f64::from(TRIAL_STEPS), TRIAL_PERIOD);
    loop {
        let (mut pace, mut outcome) = (Pace::new(period), Ok(()));
        while f64::from(steps) < planned && outcome.is_ok() && Instant::now() < deadline {
            pace.wait().await;
            outcome = grower.step(state).await;
            steps += 1;
        }
        let ended_at = Instant::now();
        history.tally.clone_from(&grower.tally);
        outcome?;
        sleep(METER_DELAY).await;
        reports.after = measure(cluster, state).await?;
        let times = reports.times_limit(&history.tally);
        if times <= 0.0 {
            return Err(format!("{steps} steps have added nothing to the metric").into());
        }
        if times >= TIMES_LIMIT || ended_at >= deadline {
            reports.is_named = inspect::await_mention(cluster, FLOODER)?;
            return Ok(ended_at);
        }
        let needed = f64::from(steps) * PLANNED_TIMES / times;
        (planned, period) =
            (needed.min(f64::from(steps) * MAX_EXTRAPOLATION), duration.div_f64(needed));
    }
}

/// A client with a new id adds a little to every kind of state. It retries, as while a coordinator
/// loads.
pub(super) async fn use_every_kind(cluster: &ClusterAccess, client_id: &str) -> RunResult {
    let mut grower = Grower::new(connect(cluster, client_id).await?, StepSize::ORDINARY);
    for state in ClientState::ALL {
        for attempt in 1.. {
            grower.tally = Tally::default();
            grower.step(state).await?;
            let (rejected, name) = (&grower.tally.rejected, state.row().name);
            if rejected.is_empty() {
                break;
            }
            if attempt == ATTEMPTS {
                return Err(format!("{client_id} cannot add to the {name}: {rejected:?}").into());
            }
            sleep(METER_DELAY).await;
        }
    }
    Ok(())
}

/// Fails if a node holds more than its limit, as after a start with less memory, and health does
/// not say so.
pub(super) async fn check_excess(cluster: &ClusterAccess, state: ClientState) -> RunResult {
    let nodes = measure(cluster, state).await?;
    let name = state.row().name;
    if nodes.iter().any(|it| it.used_bytes > it.limit_bytes)
        && !inspect::await_mention(cluster, name)?
    {
        return Err(format!("the {name} exceed their limit, and health does not name them").into());
    }
    Ok(())
}

async fn measure(cluster: &ClusterAccess, state: ClientState) -> RunResult<Vec<StateUsage>> {
    let mut nodes = Vec::new();
    for url in cluster.http_urls() {
        let (status, page) = cluster.http("GET", &format!("{url}/metrics"), "").await?;
        let read = |series: &str| {
            metrics::value(&page, series).ok_or(format!("{url}: {status} without {series}"))
        };
        if read("milena_memory_limit_bytes")? > MAX_NODE_BYTES {
            return Err("a flood needs nodes with a memory limit of at most 1 GiB".into());
        }
        let label = state.row().label;
        let of_state = |name| read(&format!("milena_client_state_{name}{{state=\"{label}\"}}"));
        nodes.push(StateUsage {
            used_bytes: of_state("bytes")?,
            limit_bytes: of_state("limit_bytes")?,
            rejections: of_state("rejections_total")?,
            resident_bytes: read("process_resident_memory_bytes")?,
        });
    }
    Ok(nodes)
}
