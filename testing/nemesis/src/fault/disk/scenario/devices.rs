//! Devices that reject writes, share blocks, vanish or are slow.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::setup::{VALUE_BYTES, copy_data};
use crate::error::RunResult;
use crate::fault::disk::load::{DiskLoad, TOPIC};
use crate::fault::disk::victim::{OFFLINE, VictimDisk, file_name, list, require, trace, until};

const WITHOUT_FAST_WRITES: &str = "milena.log.fast.writes.enable=false";
/// The size of a slot in the write buffer's table, whose second word is its chunk's length.
const SLOT_BYTES: usize = 512;

pub fn reject_write_back(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    if !disk.deployment.members.options().settings.iter().any(|it| it == WITHOUT_FAST_WRITES) {
        use_journal(disk, load)?;
    }
    load.require_accepted(100, 1000)?;
    // The new directories get their blocks. If their write-back failed, ext4 would turn read-only.
    disk.space.sync()?;
    let pool = disk.volume().pool()?;
    pool.fill()?;
    until("a sync fails", || Ok(!load.attempt(40, VALUE_BYTES)))?;
    disk.end()?;
    pool.free()?;
    // A growing file can need a new block of metadata too. Only a remount makes ext4 writable then.
    if File::create(disk.space.root()?.join("writable")).is_err() {
        disk.volume().remount()?;
    }
    disk.start()?;
    disk.await_health()?;
    load.await_accepted(100)?;
    remount(disk)?;
    load.await_accepted(1)?;
    load.check_nothing_is_lost()?;
    disk.await_health()
}

pub fn see_error_elsewhere(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    let pool = disk.volume().pool()?;
    // The marks get their blocks, so that their own sync does not fail.
    load.spread("TOPIC", 1000, 1000)?;
    disk.space.sync()?;
    until("a write-back fails", || {
        load.spread("TOPIC", 1000, 1000)?;
        disk.while_paused(|disk| {
            pool.fill()?;
            let has_failed = disk.space.sync().is_err();
            pool.free().map(|()| has_failed)
        })
    })?;
    until("the directory is offline", || Ok(!disk.logged(OFFLINE)?.is_empty()))?;
    disk.restart()?;
    load.await_accepted(1)
}

pub fn share_blocks(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    use_journal(disk, load)?;
    disk.while_paused(|disk| copy_data(disk.space.root()?, "copy", "always"))?;
    // The segment gets new blocks for many small records, and the journal for few.
    load.require_accepted(1, 10)?;
    disk.space.fill()?;
    load.attempt(500, 10);
    disk.check_alive()?;
    load.check_nothing_is_lost()?;
    disk.space.free()?;
    load.await_accepted(100)?;
    disk.restart()?;
    disk.await_health()?;
    load.check_nothing_is_lost()
}

pub fn cut_off(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    load.require_accepted(200, 1000)?;
    let producer = load.launch("bench produce --topic TOPIC-extra -s 60", &disk.node.directory)?;
    disk.await_file("loss-witness-writes")?;
    // The kernel writes the buffer's table and its chunks at different times.
    let table = disk.data.join("write-buffer-table");
    until("the disk has a slot without its chunk", || {
        disk.process()?.pause()?;
        File::open(&table)?.sync_all()?;
        let bytes = fs::read(&table)?;
        let (slots, _) = bytes[..bytes.len().saturating_sub(1)].as_chunks::<SLOT_BYTES>();
        let has_chunk = slots.iter().any(|slot| slot[4..8] != [0; 4]);
        if has_chunk { disk.volume().shut_down() } else { disk.process()?.resume() }?;
        Ok(has_chunk)
    })?;
    drop(producer);
    remount(disk)?;
    load.await_accepted(200)?;
    let mut logs = list(&disk.data)?;
    logs.retain(|log| !file_name(log).contains("extra") && log.join("lost-records").exists());
    require(logs.is_empty(), &format!("synced partitions report a loss: {logs:?}"))?;
    load.check_nothing_is_lost()
}

pub fn write_to_large_sectors(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    for (flush_messages, value_bytes) in [(1_000_000, 200_000), (1, 100)] {
        load.call(&format!("topic alter TOPIC --set flush.messages={flush_messages}"))?;
        for _ in 0..4 {
            load.produce("", 20, value_bytes)?;
            load.require_accepted(100, 1000)?;
        }
    }
    disk.restart()?;
    disk.await_health()?;
    load.check_nothing_is_lost()
}

pub fn move_back(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    let (first, second) = (disk.node.data(), disk.data.clone());
    load.produce("", 1, 10)?;
    // The other topics have replicas too.
    let others_in = |data: &Path| -> RunResult<u64> {
        Ok(count_replicas(load, data)? - u64::from(data.join(format!("{TOPIC}-0")).exists()))
    };
    let [there, back] = [(&second, others_in(&second)?), (&first, others_in(&first)?)];
    let move_to = |(target, others): (&PathBuf, u64)| {
        let mut command = load.command("cluster disks move TOPIC --broker 1")?;
        command.arg("--to").arg(target).output()?;
        until("the replica has moved", || Ok(count_replicas(load, target)? == others + 1))
    };
    move_to(back)?;
    // The end of a move reads this file, and then deletes the old log.
    let path = format!("--trace-path={}/{TOPIC}-0/partition.metadata", first.display());
    let tracer = trace(disk.process()?, &["--inject=openat:delay_enter=3s".to_owned(), path])?;
    [there, back].into_iter().try_for_each(move_to)?;
    drop(tracer);
    disk.await_health()?;
    load.check_exactly()
}

/// Fails if any directory is out of service.
fn count_replicas(load: &DiskLoad, data: &Path) -> RunResult<u64> {
    let report: Value = load.call("cluster disks --json")?.parse()?;
    let disks = report["brokers"][0]["directories"].as_array().ok_or("no disks are reported")?;
    let is_intact = disks.iter().all(|it| it["state"] == "in service");
    require(is_intact, &format!("a disk has failed: {report}"))?;
    let disk = disks.iter().find(|it| it["path"].as_str() == data.to_str());
    Ok(disk.and_then(|it| it["replicas"].as_u64()).ok_or("a disk is not reported")?)
}

/// Syncs many partitions at once, so that even a slow machine reaches the threshold.
fn use_journal(disk: &VictimDisk, load: &mut DiskLoad) -> RunResult {
    load.call("topic create TOPIC-extra --partitions 60 -c flush.messages=1")?;
    until("the sync journal is in use", || {
        load.spread("TOPIC-extra", 200, 1)?;
        Ok(disk.data.join("loss-witness-syncs").exists())
    })?;
    load.require_accepted(20, 1000)
}

fn remount(disk: &mut VictimDisk) -> RunResult {
    disk.end()?;
    disk.volume().remount()?;
    disk.start()
}
