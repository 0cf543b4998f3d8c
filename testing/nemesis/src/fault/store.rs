//! Faults of the object store.

use super::contract::{ActiveFault, Fault, Hit, Inject, Victims};
use crate::cluster::store::ObjectStore;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::operator::StoreFault;

pub const FAULTS: &[Fault] = &[
    of_store("store-kill", "kill -9 of the object store, then a restart.", kill),
    of_store("store-pause", "SIGSTOP of the store, which applies waiting writes later.", pause),
    of_store("store-slow", "Requests to the store take up to 7 s.", slow_down),
    of_store("store-errors", "Requests fail, and a failed write may still take effect.", fail),
    of_store("store-denies-deletes", "The store denies deletions.", |deployment, hit| {
        through_proxy(deployment, hit, StoreFault::RejectedDeletes)
    }),
    of_store("store-corrupts", "A bit flips in most uploads.", |deployment, hit| {
        through_proxy(deployment, hit, StoreFault::CorruptPuts)
    }),
];

const fn of_store(name: &'static str, about: &'static str, inject: Inject) -> Fault {
    Fault::new(name, about, inject).on(Victims::Store).needing(|needs| needs.store = true)
}

fn store(deployment: &mut Deployment) -> RunResult<&mut ObjectStore> {
    Ok(deployment.store.as_mut().ok_or("there is no object store")?)
}

fn kill(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    store(deployment)?.kill();
    Ok(ActiveFault::default())
}

fn pause(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    store(deployment)?.process()?.pause()?;
    Ok(ActiveFault::default().on_heal(|deployment| Ok(store(deployment)?.process()?.resume()?)))
}

fn slow_down(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let millis = [300, 1_500, 7_000][hit.random.index(3)];
    through_proxy(deployment, hit, StoreFault::Slow(millis))
}

fn fail(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let (per_mille, is_total) = [(300, true), (1000, true), (1000, false)][hit.random.index(3)];
    through_proxy(deployment, hit, StoreFault::Outage { per_mille, is_total })
}

fn through_proxy(
    deployment: &mut Deployment,
    hit: &mut Hit,
    fault: StoreFault,
) -> RunResult<ActiveFault> {
    hit.detail = format!("{fault:?}");
    store(deployment)?.inject(fault, None);
    Ok(ActiveFault::default().on_heal(|deployment| store(deployment).map(|store| store.heal())))
}
