//! Runs one seed: steps the hosts, lets the observer read them, and inflicts the faults.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use turmoil::Sim;

use super::bugs::PlantedMirrorBug;
use super::ending::check_quarantine;
use super::operator::operate;
use super::plan::{Course, Plan};
use super::regions;
use super::site::Site;
use crate::check::InvariantViolation;
use crate::faults::FaultInjector;
use crate::history::RunHistory;
use crate::host::{ClusterSetup, SMALL_WRITES, SimulatedHost};
use crate::panics;
use crate::plan::{Fault, Mount};
use crate::queues;
use crate::run::{COARSE_TICK, SimulationOutcome, note_segments, prepare_seed};
use crate::shape::ClusterShape;

const CPU_SECONDS: u64 = 120;
/// The host of the operator and of all applications.
const CLIENTS: &str = "clients";

/// Runs a plan, with the nodes' files in an empty directory.
///
/// # Errors
/// If the directory cannot be used, or the CPU time of this process cannot be limited.
pub fn simulate(
    plan: Plan,
    shape: ClusterShape,
    bug: Option<PlantedMirrorBug>,
    directory: &Path,
) -> io::Result<SimulationOutcome> {
    bug.inspect(|bug| bug.switch.plant());
    let mut sim = prepare_seed(plan.seed, CPU_SECONDS)?
        .min_message_latency(COARSE_TICK)
        .max_message_latency(COARSE_TICK * 2)
        .build();
    let history = RunHistory::default();
    history.note(Some(Duration::ZERO), &plan);
    let shape = plan.restrict(shape);
    history.note(Some(Duration::ZERO), shape);
    let site = Rc::new(Site::new(plan, history.clone()));
    let mut hosts = Vec::new();
    for setup in [0, 1].map(|cluster| ClusterSetup { shape, ..setup(&site, cluster) }) {
        for node in 0..setup.nodes {
            hosts.push(SimulatedHost::new(&mut sim, directory, node, &setup, &history)?);
        }
    }
    let mut faults = FaultInjector::new(hosts, vec![CLIENTS.to_owned()]);
    match (Rc::clone(&site), site.plan.course.clone()) {
        (site, Course::Mirror(actions)) => {
            sim.client(CLIENTS, async move { Ok(operate(site, actions).await?) });
        }
        (site, Course::Regions(steps)) => sim.client(CLIENTS, regions::operate(site, steps)),
    }
    let result = loop {
        let step = sim.step().map_err(|error| error.to_string());
        let violation = panics::first().or_else(|| site.violation.take());
        match violation
            .map_or(step, Err)
            .and_then(|is_over| observe(&site, &faults).map(|()| is_over))
        {
            Ok(false) => inflict_due_faults(&site, &mut faults, &mut sim)?,
            Ok(true) => break check_quarantine(&site.observer.borrow(), directory),
            Err(violation) => break Err(violation),
        }
    };
    let ended_at = sim.elapsed();
    drop((sim, faults));
    let mut seen = history.into_observations();
    seen.ended_at = ended_at;
    note_segments(directory, directory, &mut seen.transcript)?;
    Ok(SimulationOutcome { seen, violation: result.err().map(InvariantViolation) })
}

fn setup(site: &Site, cluster: usize) -> ClusterSetup {
    let (first_host, nodes) = (site.hosts(cluster).start, site.hosts(cluster).len());
    let mut settings = vec![
        "offsets.topic.num.partitions=1".to_owned(),
        format!("offsets.topic.replication.factor={nodes}"),
        "transaction.state.log.num.partitions=1".to_owned(),
        format!("transaction.state.log.replication.factor={nodes}"),
        format!("transaction.state.log.min.isr={}", nodes.min(2)),
        "transaction.abort.timed.out.transaction.cleanup.interval.ms=500".to_owned(),
        "group.initial.rebalance.delay.ms=0".to_owned(),
        "group.consumer.session.timeout.ms=2000".to_owned(),
        "group.consumer.heartbeat.interval.ms=500".to_owned(),
    ];
    if matches!(site.plan.course, Course::Regions(_)) {
        settings.extend(regions::broker_settings(cluster));
        settings.extend(queues::broker_settings(nodes));
    }
    let seed = site.plan.seed * 2 + cluster as u64;
    ClusterSetup { first_host, seed, ..ClusterSetup::new(nodes, SMALL_WRITES, settings) }
}

fn observe(site: &Site, faults: &FaultInjector) -> Result<(), String> {
    let clusters = [0, 1].map(|cluster| &faults.hosts[site.hosts(cluster)]);
    site.is_serving.set(clusters.map(|hosts| hosts.iter().all(|host| host.status().is_serving)));
    site.processes.replace(clusters.map(|hosts| hosts.iter().find_map(SimulatedHost::process)));
    let nodes = clusters.map(|hosts| hosts.iter().map(SimulatedHost::broker).collect());
    site.observer.borrow_mut().sample(&nodes)
}

fn inflict_due_faults(
    site: &Site,
    faults: &mut FaultInjector,
    sim: &mut Sim<'_>,
) -> io::Result<()> {
    let (now, observer) = (sim.elapsed(), site.observer.borrow());
    let mut planned = site.faults.borrow_mut();
    if let Some(ambush) = site.ambush.get().filter(|it| it.change <= observer.ledger_changes) {
        site.ambush.set(None);
        let hosts = site.hosts(observer.last_changed ^ usize::from(!ambush.is_in_same_cluster));
        let host = hosts.start + ambush.node % hosts.len();
        planned.push((now, Fault::Kill(host)));
        planned.push((now + ambush.downtime, Fault::Start(host, Mount::Same)));
    }
    for (index, host) in faults.hosts.iter_mut().enumerate() {
        // A service manager starts a process that has ended.
        if host.take_exit().is_some() {
            host.kill(sim);
            planned.push((now + Duration::from_secs(1), Fault::Start(index, Mount::Same)));
        }
    }
    for (_, fault) in planned.extract_if(.., |(at, _)| *at <= now) {
        site.history.note(Some(now), format_args!("{fault:?}"));
        faults.inflict(sim, fault)?;
        // Messages that an overlapping fault has held must not stay behind.
        if let Fault::Repair(one, other) = fault {
            faults.inflict(sim, Fault::Release(one, other))?;
        }
    }
    Ok(())
}
