//! One of three brokers runs out of space.

use milena_client::client::Client;

use super::setup::{VALUE_BYTES, produce_bulk, produce_until};
use crate::error::RunResult;
use crate::fault::disk::load::DiskLoad;
use crate::fault::disk::victim::{FULL, VictimDisk, file_name, list, require, until, within};
use crate::volume::FileSystem;

const RESERVE_FILES: usize = 4;

pub fn fill_follower(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    produce_until(load, || disk.reports(FULL))?;
    for _ in 0..3 {
        produce_bulk(load);
    }
    disk.space.sync()?;
    let kept = list(&disk.data)?.iter().filter(|it| file_name(it).starts_with("reserve")).count();
    require(kept >= RESERVE_FILES, &format!("followers have left only {kept} reserve files"))?;
    // Btrfs reports an allocation only after its next commit, so records can overshoot there.
    if disk.volume().file_system() != FileSystem::Btrfs {
        require(disk.space.free_share()? > 1.0 / 128.0, "followers have used up the reserve")?;
    }
    disk.restart()?;
    delete_topic_and_heal(disk, load)
}

pub fn fill_leader(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    disk.space.leave(0.15)?;
    produce_until(load, || disk.reports(FULL))?;
    let mut write = || load.produce_to_all("--timeout 5", VALUE_BYTES);
    // Less than replica.lag.time.max.ms, after which the full replicas would leave the ISR anyway.
    within(20, "all partitions take writes", || Ok(write().is_ok()))?;
    (0..5).try_for_each(|_| write())?;
    require(disk.deployment.check_health().is_err(), "a cluster with a full disk is healthy")?;
    disk.space.free()?;
    disk.await_health()?;
    load.check_nothing_is_lost()
}

/// The node has just been started on its full disk.
fn delete_topic_and_heal(disk: &mut VictimDisk, load: &DiskLoad) -> RunResult {
    let mut options = load.access.client_options();
    options.bootstrap = vec![disk.node.client_address().to_string()];
    let connect = || Client::connect_over(options.clone(), load.access.transport());
    until("the full node serves", || Ok(load.runtime.block_on(connect()).is_ok()))?;
    disk.await_report(FULL)?;
    load.delete()?;
    until("the topic's space is free", || Ok(disk.space.free_share()? > 0.5))?;
    until("health no longer reports the disk", || Ok(!disk.reports(FULL)?))?;
    disk.await_health()
}
