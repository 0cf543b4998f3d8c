//! Runs one seed, with the faults that it has in the suite `brokers`, except those of disks.
//! A node restarts with other limits of queues.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_broker::server::QueueBug;
use milena_client::admin::Admin;
use milena_nemesis::queue_clients::{QueueRecorder, draw_settings};
use milena_seeds::Rng;
use tokio::time::sleep;

use super::queue::broker_settings;
use super::wakeups::{self, EVENTS, LONG_POLL};
use super::workload;
use crate::check::InvariantViolation;
use crate::clients::{check_health, connect, set_features};
use crate::faults::FaultInjector;
use crate::history::RunHistory;
use crate::host::{ClusterSetup, SMALL_WRITES, SimulatedHost};
use crate::panics;
use crate::plan::{FAULT_PERIOD, Fault, NODES, faults_for_seed};
use crate::progress::{REST, RunPhase, RunProgress};
use crate::run::{COARSE_TICK, SimulationOutcome, note_segments, prepare_seed};
use crate::shape::ClusterShape;

/// It ends a run in which a fetch spins.
const CPU_SECONDS: u64 = 60;
const CLIENTS: &str = "clients";

#[derive(Clone, Copy, Debug)]
pub struct PlantedQueueBug {
    pub name: &'static str,
    switch: QueueBug,
    /// How its violation begins.
    pub violates: &'static str,
}

pub const BUGS: [PlantedQueueBug; 7] = [
    PlantedQueueBug { name: "keys-ignored", switch: QueueBug::KeysIgnored, violates: "order" },
    PlantedQueueBug { name: "times-ignored", switch: QueueBug::TimesIgnored, violates: "time" },
    PlantedQueueBug { name: "response-cut", switch: QueueBug::ResponseCut, violates: "loss" },
    PlantedQueueBug { name: "drop-uncounted", switch: QueueBug::DropUncounted, violates: "loss" },
    PlantedQueueBug { name: "reason-wrong", switch: QueueBug::ReasonWrong, violates: "loss" },
    PlantedQueueBug { name: "wake-up-lost", switch: QueueBug::WakeUpLost, violates: "wake-up" },
    PlantedQueueBug { name: "index-dropped", switch: QueueBug::IndexDropped, violates: "index" },
];

/// Runs a seed, with the nodes' files in an empty directory.
///
/// # Errors
/// If the directory cannot be used, or the CPU time of this process cannot be limited.
pub fn simulate(
    seed: u64,
    shape: ClusterShape,
    bug: Option<PlantedQueueBug>,
    directory: &Path,
) -> io::Result<SimulationOutcome> {
    bug.inspect(|bug| bug.switch.plant());
    let mut sim = prepare_seed(seed, CPU_SECONDS)?.max_message_latency(COARSE_TICK).build();
    let (history, progress) = (RunHistory::default(), RunProgress::default());
    let mut settings = broker_settings(NODES);
    settings.push("log.retention.check.interval.ms=2000".to_owned());
    let setup = ClusterSetup::new(NODES, SMALL_WRITES, settings);
    // Delivery times are only as exact as the brokers' clocks.
    let shape = ClusterShape { has_own_clocks: false, ..shape };
    history.note(Some(Duration::ZERO), shape);
    let mut setup = ClusterSetup { seed, shape, ..setup };
    let hosts = (0..shape.node_count(NODES))
        .map(|it| SimulatedHost::new(&mut sim, directory, it, &setup, &history));
    let mut faults = FaultInjector::new(hosts.collect::<Result<_, _>>()?, vec![CLIENTS.to_owned()]);
    let clock = || turmoil::since_epoch().unwrap_or_default();
    let recorder = Rc::new(QueueRecorder::new(workload::plan_of(seed), clock));
    sim.client(CLIENTS, run_clients(seed, recorder.clone(), progress.clone(), history.clone()));
    let mut rng = Rng::new(seed);
    let (mut plan, mut began_at) = (faults_for_seed(seed, shape), None);
    let violation = loop {
        match sim.step() {
            _ if panics::first().is_some() => break panics::first(),
            Ok(false) => {}
            Ok(true) => break check_indexes(&faults.hosts).err(),
            Err(error) => break Some(error.to_string()),
        }
        read_drops(&faults.hosts, &recorder);
        if progress.phase() != RunPhase::Faulty {
            continue;
        }
        for host in &mut faults.hosts {
            if host.take_exit().is_some() {
                host.kill(&mut sim);
            }
        }
        faults.deliver_new_connections(&sim);
        let now = sim.elapsed();
        let elapsed = now - *began_at.get_or_insert(now);
        for fault in plan.extract_if(.., |it| it.0 <= elapsed).flat_map(|it| without_disk(it.1)) {
            history.note(Some(now), format_args!("{fault:?}"));
            if let Fault::Start(node, _) = fault {
                setup.settings.extend(draw_settings(&mut rng));
                faults.hosts[node].reconfigure(&setup);
            }
            faults.inflict(&mut sim, fault)?;
        }
        if elapsed >= FAULT_PERIOD {
            faults.heal(&mut sim)?;
            history.note(Some(now), "no more faults");
            progress.advance_to(RunPhase::Healing);
        }
    };
    let ended_at = sim.elapsed();
    drop((sim, faults));
    let mut seen = history.into_observations();
    seen.ended_at = ended_at;
    note_segments(directory, directory, &mut seen.transcript)?;
    Ok(SimulationOutcome { seen, violation: violation.map(InvariantViolation) })
}

/// Reads the counts after every step, because a new leader shows them only after a while.
fn read_drops(hosts: &[SimulatedHost], recorder: &QueueRecorder) {
    for broker in hosts.iter().filter_map(SimulatedHost::broker) {
        for ((group, _, partition, reason), count) in broker.share.drop_totals() {
            let labels = (group.as_str(), reason.label());
            recorder.note_drops(&partition.to_string(), labels, count as usize);
        }
    }
}

/// Some queues end with waiting records, which the next member must not have to scan again.
fn check_indexes(hosts: &[SimulatedHost]) -> Result<(), String> {
    let mut brokers = hosts.iter().filter_map(SimulatedHost::broker);
    match brokers.any(|it| it.share.partitions.context().index_bytes.load(Ordering::Relaxed) > 0) {
        true => Ok(()),
        false => Err("index: none outlasts its members".to_owned()),
    }
}

/// Replaces a fault that could lose data with kills, and drops the other faults of disks.
fn without_disk(fault: Fault) -> Vec<Fault> {
    match fault {
        Fault::CutPower(node, _)
        | Fault::TearStep(node, ..)
        | Fault::FailStep(node, ..)
        | Fault::FailSync(node, ..) => vec![Fault::Kill(node)],
        Fault::Blackout => (0..NODES).map(Fault::Kill).collect(),
        Fault::Disk(..) | Fault::Fill(..) | Fault::Empty(..) => Vec::new(),
        _ => vec![fault],
    }
}

async fn run_clients(
    seed: u64,
    recorder: Rc<QueueRecorder>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    let admin = Admin::new(connect().await);
    await_health(&admin, &[]).await;
    set_features(&admin, None).await?;
    workload::run(admin.client(), &recorder, &progress, &history, Rng::new(!seed)).await?;
    await_health(&admin, &[("__share_group_state", 2)]).await;
    let (client, mut missed) = (connect().await, Vec::new());
    // One at a time, because any change of the metadata may wake a fetch.
    for event in EVENTS {
        history.note(None, format_args!("== {event:?}"));
        let error = wakeups::check(&client, event).await.err();
        missed.extend(error.map(|error| format!("{event:?}: {error}")));
    }
    // The last members leave.
    sleep(LONG_POLL).await;
    if missed.is_empty() { Ok(()) } else { Err(format!("wake-up: {}", missed.join("; ")).into()) }
}

async fn await_health(admin: &Admin, topics: &[(&str, usize)]) {
    while check_health(admin, topics).await.is_err() {
        sleep(REST).await;
    }
}
