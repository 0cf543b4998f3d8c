//! Disks that are lost, and replaced as in `docs/operate/disk-failures.md`.

use super::load::DiskLoad;
use super::victim::{OFFLINE, VictimDisk, list, require, until};
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};
use crate::volume::empty_directory;

const PARTITIONS: usize = 6;
const VALUE_BYTES: usize = 10;

pub fn wipe(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    deployment.kill(hit.victim)?;
    let directories = deployment.node(hit.victim)?.data_directories();
    directories.iter().try_for_each(|directory| empty_directory(directory))?;
    Ok(ActiveFault::default())
}

/// Shuts down a file system, as an I/O error does. Takes the option `replace`; without it, the same
/// disk returns without its unsynced data.
pub fn fail_disk(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let mut load = DiskLoad::create(deployment.access(), PARTITIONS, "")?;
    let mut disk = VictimDisk::choose(deployment, hit)?;
    let is_replaced = hit.options.take("replace", hit.random.one_in(2))?;
    hit.detail += if is_replaced { ", replaced" } else { ", remounted" };
    check_service(&mut load)?;
    disk.volume().shut_down()?;
    check_service(&mut load)?;
    check_reaction(&mut disk)?;

    let (victim, index, data) = (hit.victim, disk.index, disk.data);
    let active = ActiveFault::default().on_heal(move |deployment| {
        deployment.kill(victim)?;
        let volume = &mut deployment.volumes(victim)[index];
        Ok(if is_replaced { volume.replace() } else { volume.remount() }?)
    });
    Ok(active.on_recovery(move |deployment| {
        deployment.check_health()?;
        let has_replica = list(&data)?.iter().any(|it| it.join("partition.metadata").exists());
        require(has_replica || index == 0, "the new disk has no replica")?;
        check_service(&mut load)?;
        load.delete()
    }))
}

fn check_service(load: &mut DiskLoad) -> RunResult {
    load.produce_to_all("", VALUE_BYTES)?;
    load.check_exactly()
}

/// A node exits if the disk has its metadata log. Otherwise it serves its other directories.
fn check_reaction(disk: &mut VictimDisk) -> RunResult {
    let path = disk.data.display().to_string();
    if disk.index == 0 {
        until("the node exits", || Ok(disk.exit_status()?.is_some()))?;
        let code = disk.exit_status()?.and_then(|status| status.code());
        require(code == Some(1), &format!("the node has exited with {code:?} instead of 1"))?;
        disk.end()?;
    } else {
        disk.await_report(&format!("{path} of node {}", disk.node.id.0))?;
    }
    let lines = disk.logged(OFFLINE)?;
    let is_logged_once = matches!(&lines[..], [line] if line.contains(&path));
    require(is_logged_once, &format!("the failure is not logged exactly once: {lines:?}"))
}
