//! Disks that are full, frozen or slow, or whose syncs fail.

use super::victim::{FULL, VictimDisk, trace, until};
use crate::cluster::process::ChildProcess;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};

/// From tolerable to longer than most timeouts.
const SYNC_DELAYS_MS: [u64; 5] = [100, 200, 700, 2_000, 3_000];

/// The node keeps its reserves, so it must keep running, and a broker must report the disk.
pub fn fill(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let mut disk = VictimDisk::choose(deployment, hit)?;
    if disk.check_alive().is_ok() {
        disk.while_paused(|disk| disk.space.fill())?;
        let is_reported = || Ok(!disk.node.is_broker || !disk.logged(FULL)?.is_empty());
        until("the broker logs that its disk is full", is_reported)?;
    } else {
        disk.space.fill()?;
    }
    Ok(ActiveFault::default().on_heal(move |_| Ok(disk.space.free()?)))
}

pub fn exhaust(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let space = VictimDisk::choose(deployment, hit)?.space;
    space.fill()?;
    Ok(ActiveFault::default().on_heal(move |_| Ok(space.free()?)))
}

pub fn freeze(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let frozen = VictimDisk::choose(deployment, hit)?.volume().freeze()?;
    degrade_while(frozen, hit)
}

/// Takes the option `millis`.
pub fn delay_syncs(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let drawn = SYNC_DELAYS_MS[hit.random.index(SYNC_DELAYS_MS.len())];
    let millis = hit.options.take("millis", drawn)?;
    hit.detail = format!("by {millis} ms");
    let effect = format!("delay_enter={millis}ms");
    degrade_while(intercept(deployment, hit, "fsync,fdatasync,syncfs", &effect)?, hit)
}

/// The data stays in the page cache. This shows whether a broker acknowledges what it cannot sync.
pub fn fail_syncs(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let tracer = intercept(deployment, hit, "fsync,fdatasync,msync,sync_file_range", "error=EIO")?;
    let victim = hit.victim;
    Ok(ActiveFault::default().on_heal(move |deployment| {
        drop(tracer);
        // After a failed sync only a new process knows the state of the files.
        Ok(deployment.kill(victim)?)
    }))
}

/// Takes the option `restart`, which ends the minutes for which a degraded disk stays demoted.
fn degrade_while(cause: impl Sized + 'static, hit: &mut Hit) -> RunResult<ActiveFault> {
    let restarted = hit.options.take("restart", false)?.then_some(hit.victim);
    Ok(ActiveFault::default().on_heal(move |deployment| {
        drop(cause);
        Ok(restarted.map_or(Ok(()), |victim| deployment.kill(victim))?)
    }))
}

fn intercept(
    deployment: &mut Deployment,
    hit: &Hit,
    calls: &str,
    effect: &str,
) -> RunResult<Option<ChildProcess>> {
    let options = [format!("--trace={calls}"), format!("--inject={calls}:{effect}")];
    deployment.members.process(hit.victim).map(|process| trace(process, &options)).transpose()
}
