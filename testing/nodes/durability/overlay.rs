//! A data directory in the writable layer of a container.

use std::fs;

use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::small_disk::SmallDisk;

/// ext4, XFS and Btrfs.
const ON_BLOCK_DEVICE: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// Mounts an overlay over `$1`, which `prepare` may replace first. A start writes to `.lock` only
/// to probe a file system on which it avoids mapped writes.
fn assert_probed(prepare: &str, is_expected: bool) {
    let Some(disk) = SmallDisk::mounted(&format!(
        "{prepare} && cd \"$1\" && mkdir lower upper work && \
         mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay \"$1\""
    )) else {
        return;
    };
    let _node = Process::launch(disk.command(milena()), disk.path(), &[]);
    let lock = fs::metadata(disk.seen_from_outside().join(".lock")).unwrap();
    assert_eq!(lock.len() > 0, is_expected, "{prepare}");
}

#[test]
fn an_overlay_takes_mapped_writes_only_over_a_block_device() {
    assert_probed("mount -t tmpfs tmpfs \"$1\"", true);
    let host = rustix::fs::statfs(std::env::temp_dir()).unwrap();
    if ON_BLOCK_DEVICE.contains(&(host.f_type as u32)) {
        assert_probed("true", false);
    }
}
