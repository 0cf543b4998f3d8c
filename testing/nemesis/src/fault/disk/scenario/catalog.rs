//! The scenarios, with the device and the topic of each.

use super::setup::ScenarioSetup;
use super::{devices, full_cluster, full_node};
use crate::cluster::needs::ClusterNeeds;
use crate::fault::contract::{Effect, Fault, Victims};
use crate::volume::{DeviceKind, FileSystem};

const SMALL: ScenarioSetup = ScenarioSetup {
    brokers: 1,
    directory: 0,
    device: DeviceKind::Small,
    file_system: None,
    partitions: 1,
    is_synced: false,
};
const CLUSTER: ScenarioSetup = ScenarioSetup { brokers: 3, partitions: 6, ..SMALL };
const SECOND: ScenarioSetup = ScenarioSetup { directory: 1, ..SMALL };
const EXT4: ScenarioSetup = ScenarioSetup { file_system: Some(FileSystem::Ext4), ..SMALL };
const LARGE: ScenarioSetup = ScenarioSetup { device: DeviceKind::Large, ..SMALL };
const SYNCED: ScenarioSetup = ScenarioSetup { partitions: 20, is_synced: true, ..LARGE };
const XFS: ScenarioSetup =
    ScenarioSetup { file_system: Some(FileSystem::Xfs), is_synced: true, ..LARGE };
const SECTORS: ScenarioSetup = ScenarioSetup { device: DeviceKind::LargeSectors, ..XFS };
const THIN: ScenarioSetup = ScenarioSetup { device: DeviceKind::Thin, is_synced: true, ..EXT4 };
/// With this many logs in a directory, a node syncs the file system instead of each segment.
const THIN_SECOND: ScenarioSetup =
    ScenarioSetup { directory: 1, partitions: 100, is_synced: false, ..THIN };

/// A macro, because a fault takes a function that captures nothing.
macro_rules! scenarios {
    ($($name:literal: $script:path, $setup:ident, $about:literal $(, $setting:literal)?;)*) => {
        &[$(Fault::new($name, $about, |deployment, hit| $setup.play(deployment, hit, $script))
            .on(Victims::Brokers)
            .with(&[Effect::Exclusive, Effect::Restarts, Effect::StopsService])
            .needing(|needs| declare(needs, &[$($setting)?]))),*]
    };
}

pub const SCENARIOS: &[Fault] = scenarios! {
    "full-only-disk": full_node::fill_and_free, SMALL,
        "Another program fills the disk of the only node, and frees it again.";
    "full-at-start": full_node::start_without_space, SMALL,
        "Another program takes all free space before each start.";
    "low-disk": full_node::leave_little, SMALL,
        "At 97 %, health and the log warn, and records are still accepted.";
    "full-partition": full_node::fill_one_partition, SMALL,
        "One partition fills the disk, and each of the manual's commands frees space.";
    "full-offsets": full_node::commit_offsets, SMALL,
        "Offset commits continue on a full disk.", "log.cleaner.backoff.ms=2000";
    "no-inodes": full_node::use_up_inodes, EXT4,
        "Another program uses up the inodes of a disk that has free space.";
    "full-after-copy": full_node::copy_while_busy, LARGE,
        "The disk fills right after `cp -a`, which shares the write buffer's blocks on XFS.";
    "full-follower": full_cluster::fill_follower, CLUSTER,
        "Replication fills the smallest of three disks, and a deletion heals it.";
    "full-leader": full_cluster::fill_leader, CLUSTER,
        "A leader's disk fills up, and all partitions keep taking writes.";
    "thin-volume": devices::reject_write_back, THIN,
        "A thin volume runs out of blocks, which leaves clean pages that the disk lacks.";
    "thin-volume-shared": devices::see_error_elsewhere, THIN_SECOND,
        "Another program's `syncfs` gets the error first.", "milena.log.fast.writes.enable=false";
    "shared-blocks": devices::share_blocks, XFS,
        "The disk fills up after a reflink copy, so that no block can be overwritten.";
    "volume-cut-off": devices::cut_off, SYNCED,
        "A volume is cut off during buffered writes, and mounted again without a reboot.";
    "large-sectors": devices::write_to_large_sectors, SECTORS,
        "The device rejects the direct writes of the write buffer and the sync journal.";
    "move-back": devices::move_back, SECOND,
        "A replica moves back to a slow disk, which has not deleted its old log yet.";
};

fn declare(needs: &mut ClusterNeeds, settings: &[&str]) {
    needs.volumes = true;
    needs.settings.extend(settings.iter().map(ToString::to_string));
}
