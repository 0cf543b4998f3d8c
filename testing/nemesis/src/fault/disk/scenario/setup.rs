//! What happens before and after each scenario, and the steps that several share.

use std::io;
use std::path::Path;

use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};
use crate::fault::disk::load::DiskLoad;
use crate::fault::disk::victim::{VictimDisk, require, within};
use crate::tool;
use crate::volume::{DeviceKind, FileSystem};

pub const VALUE_BYTES: usize = 100_000;
const FILL_SECONDS: u64 = 600;
/// Scenarios take these as proof that the write buffer or the sync journal is in use.
const WITNESSES: [&str; 2] = ["loss-witness-writes", "loss-witness-syncs"];

/// What a scenario needs.
pub struct ScenarioSetup {
    pub brokers: usize,
    /// The index of the data directory.
    pub directory: usize,
    pub device: DeviceKind,
    /// The only file system on which it works.
    pub file_system: Option<FileSystem>,
    pub partitions: usize,
    pub is_synced: bool,
}

impl ScenarioSetup {
    pub fn play(
        &self,
        deployment: &mut Deployment,
        hit: &mut Hit,
        script: fn(&mut VictimDisk, &mut DiskLoad) -> RunResult,
    ) -> RunResult<ActiveFault> {
        let access = deployment.access();
        let fits = access.broker_count() == self.brokers;
        require(fits, &format!("this needs a topology with nodes={}", self.brokers))?;
        // Always the same node, so that the others keep their large disks.
        let victim = deployment.broker_ids()[0];
        hit.detail = format!("on the disk of node {}", victim.0);
        deployment.stop(&[victim])?;
        let mut disk = VictimDisk::new(deployment, victim, self.directory)?;
        let actual = disk.volume().file_system();
        let needed = self.file_system.unwrap_or(actual);
        require(actual == needed, &format!("this needs file-system={}", needed.name()))?;
        if matches!(self.device, DeviceKind::LargeSectors)
            && let Err(error) = disk.volume().check_device(self.device)
        {
            eprintln!("UNAVAILABLE: large sectors: {error}");
            disk.start()?;
            return Ok(ActiveFault::default());
        }
        disk.volume().migrate(self.device)?;
        let is_stale = WITNESSES.iter().any(|name| disk.data.join(name).exists());
        require(!is_stale, "a clean stop has left the write buffer or the journal in use")?;
        disk.start()?;
        disk.await_health()?;
        let options = if self.is_synced { "-c flush.messages=1" } else { "" };
        let mut load = DiskLoad::create(access, self.partitions, options)?;
        disk.await_file("reserve")?;

        script(&mut disk, &mut load)?;

        disk.check_alive()?;
        disk.space.free()?;
        load.call("topic delete TOPIC TOPIC-extra --if-exists -y")?;
        Ok(ActiveFault::default())
    }
}

/// Returns whether 4 MB of records were acknowledged.
pub fn produce_bulk(load: &DiskLoad) -> bool {
    load.spread("TOPIC --timeout 3", 40, VALUE_BYTES).is_ok()
}

pub fn produce_until(load: &DiskLoad, mut is_full: impl FnMut() -> RunResult<bool>) -> RunResult {
    within(FILL_SECONDS, "records have filled the disk", || {
        produce_bulk(load);
        is_full()
    })
}

/// Copies the data directory within its file system. `reflink` says whether blocks are shared.
pub fn copy_data(root: &Path, name: &str, reflink: &str) -> io::Result<()> {
    let arguments = ["-a", &format!("--reflink={reflink}"), "data", name];
    tool::run(tool::find("cp").args(arguments).current_dir(root), "")
}
