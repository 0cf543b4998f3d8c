//! The only node runs out of space.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::time::UNIX_EPOCH;

use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::error_code::ErrorCode;

use super::setup::{VALUE_BYTES, copy_data, produce_until};
use crate::error::RunResult;
use crate::fault::disk::load::{DiskLoad, TOPIC};
use crate::fault::disk::victim::{FULL, VictimDisk, file_name, list, require, until, within};
use crate::volume::FileSystem;

const LOW: &str = "is almost full";
/// The most that `offset.metadata.max.bytes` allows by default.
const METADATA_BYTES: usize = 4096;
const OFFSET_COMMIT_VERSION: i16 = 2;

pub fn fill_and_free(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    // Small batches are copied into the mapping, large ones are written with a system call.
    for value_bytes in [10, 20_000] {
        until("records are accepted", || Ok(load.attempt(1, VALUE_BYTES) && load.attempt(1, 10)))?;
        disk.await_file("reserve")?;
        disk.space.fill()?;
        load.attempt(1, value_bytes);
        let is_rejected = !(0..500).all(|_| load.attempt(1, value_bytes.max(4000)));
        require(is_rejected, "a full disk has accepted every record")?;
        load.check_exactly()?;
        load.call(&format!("topic alter TOPIC --set retention.ms={}", (1 << 30) + value_bytes))?;
        disk.space.free()?;
    }
    load.await_accepted(1)?;
    disk.await_health()?;
    disk.restart()?;
    disk.await_health()?;
    load.check_exactly()?;
    let mut files = list(&disk.data)?.into_iter().flat_map(|log| list(&log).unwrap_or_default());
    require(!files.any(|it| file_name(&it).ends_with(".quarantined")), "a partial batch was left")
}

pub fn start_without_space(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    load.require_accepted(100, VALUE_BYTES)?;
    // Each start uses up a reserve file, and the last ones find none.
    for _ in 0..5 {
        disk.end()?;
        disk.space.fill()?;
        disk.start()?;
        disk.await_report(FULL)?;
    }
    load.check_nothing_is_lost()?;
    load.call("topic delete TOPIC -y")?;
    until("the topic's space is free", || Ok(!disk.reports(FULL)?))
}

pub fn leave_little(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    disk.space.leave(0.03)?;
    disk.await_report(LOW)?;
    require(!disk.logged(LOW)?.is_empty(), "the log does not warn")?;
    load.require_accepted(10, 1000)?;
    disk.space.free()?;
    until("the warning ends", || Ok(!disk.reports(LOW)?))
}

pub fn fill_one_partition(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    for is_trimmed in [true, false] {
        produce_until(load, || Ok(disk.space.free_share()? < 0.3))?;
        let before_ms = UNIX_EPOCH.elapsed()?.as_millis();
        produce_until(load, || disk.reports(FULL))?;
        let age_ms = UNIX_EPOCH.elapsed()?.as_millis() - before_ms;
        load.call(&match is_trimmed {
            true => format!("topic trim TOPIC -y --before-time {before_ms}"),
            false => format!("topic alter TOPIC --set retention.ms={age_ms}ms"),
        })?;
        // Sooner than the newer records expire.
        within(20, "space is free", || Ok(disk.space.free_share()? > 0.2))?;
        load.await_accepted(10)?;
    }
    Ok(())
}

/// Compaction frees what the commits use.
pub fn commit_offsets(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    let committed_metadata = Some("m".repeat(METADATA_BYTES).as_str().into());
    let partitions = vec![OffsetCommitRequestPartition { committed_metadata, ..<_>::default() }];
    let topic = OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..<_>::default() };
    let request =
        OffsetCommitRequest { group_id: TOPIC.into(), topics: vec![topic], ..<_>::default() };
    let client = load.runtime.block_on(load.access.connect())?;
    let (_, connection) = load.runtime.block_on(client.coordinator(TOPIC))?;
    let commit = || {
        let sent = async { connection.submit(&request, OFFSET_COMMIT_VERSION)?.wait().await };
        let topics = load.runtime.block_on(sent)?.topics;
        Ok(topics.iter().flat_map(|it| &it.partitions).any(|it| it.error_code == ErrorCode::NONE))
    };
    until("an offset is committed", commit)?;
    disk.space.leave(0.06)?;
    produce_until(load, || disk.reports(FULL))?;
    // Twice the reserve.
    for _ in 0..disk.space.total_bytes()? / 32 / METADATA_BYTES as u64 {
        until("an offset is committed on the full disk", commit)?;
    }
    ["reserve", "reserve-start", "reserve-metadata"].into_iter().try_for_each(|name| {
        require(disk.data.join(name).exists(), &format!("offsets have used {name}"))
    })
}

/// File systems other than ext4 create inodes from free space.
pub fn use_up_inodes(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    let many = disk.space.root()?.join("many");
    fs::create_dir(&many)?;
    for number in 0..=rustix::fs::statvfs(&many)?.f_ffree {
        match File::create(many.join(number.to_string())) {
            Err(error) if error.kind() == ErrorKind::StorageFull => break,
            created => drop(created?),
        }
    }
    disk.await_report(FULL)?;
    disk.restart()?;
    disk.await_report(FULL)?;
    fs::remove_dir_all(many)?;
    load.await_accepted(10)
}

pub fn copy_while_busy(disk: &mut VictimDisk, load: &mut DiskLoad) -> RunResult {
    let is_btrfs = disk.volume().file_system() == FileSystem::Btrfs;
    for name in ["copy-1", "copy-2", "copy-3"] {
        // A read from the disk suspends buffering for 30 s, and then a GiB must still be free.
        until("the write buffer is in use", || {
            load.attempt(15, VALUE_BYTES);
            Ok(is_btrfs || disk.data.join("write-buffer").exists())
        })?;
        load.attempt(100, VALUE_BYTES);
        std::thread::scope(|scope| {
            scope.spawn(|| load.attempt(40, VALUE_BYTES));
            // The node must not notice the shrinking space and leave its buffer.
            disk.while_paused(|it| copy_data(it.space.root()?, name, "auto").and(it.space.fill()))
        })?;
        until("the node reports a full disk", || {
            // The node frees its write buffer.
            disk.space.fill()?;
            Ok(!load.attempt(10, VALUE_BYTES) && disk.reports(FULL)?)
        })?;
        require(disk.logged("is offline")?.is_empty(), "the directory is offline")?;
        load.check_nothing_is_lost()?;
        disk.space.free()?;
        load.await_accepted(10)?;
    }
    disk.restart()?;
    disk.await_health()?;
    load.check_nothing_is_lost()
}
