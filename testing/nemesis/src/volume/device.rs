//! A formatted loop device, whose image is a plain file, a slow one, or a file in a small pool.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::mount::{MountFlags, mount};

use super::keeper::Keeper;
use super::spec::{FileSystem, VolumeSpec};
use crate::{namespace, tool};

/// A device that is detached while it is open stays until its last close.
const ATTACH: &str = r#"device=$("$0" --find --show "$@") || exit
exec 3<"$device"; "$0" --detach "$device"; echo "$device"; read _"#;
const SLOW_IMAGE: &str = include_str!("../../../harness/faulty_image.py");
/// Seconds per request, requests per second, and bytes per second.
const SLOW_LIMITS: [&str; 3] = ["0.001", "3000", "125e6"];
/// The sync journal, and some more.
const POOL_MIB: u64 = 256;
const THIN_BLOCK_BYTES: u64 = 4096;

/// A loop device, detached on drop.
#[derive(Debug)]
pub(super) struct LoopDevice {
    pub(super) path: PathBuf,
    /// The file system that holds the image of a thin volume.
    pub(super) pool: Option<PathBuf>,
    image: PathBuf,
    _open: File,
    server: Option<Keeper>,
}

impl LoopDevice {
    /// Creates a device with an empty file system. Its image is beside `directory`.
    pub(super) fn create(directory: &Path, spec: &VolumeSpec) -> io::Result<Self> {
        let pool = spec.is_thin.then(|| directory.with_extension("pool"));
        pool.iter().try_for_each(|pool| mount_tmpfs(pool, POOL_MIB))?;
        let image = pool.as_ref().map_or(directory.with_extension("img"), |it| it.join("img"));
        format(&image, spec)?;
        let mut serve = tool::find("python3");
        serve.args(["-I", "-c", SLOW_IMAGE]).arg(&image).args(SLOW_LIMITS);
        let server = if spec.is_slow { Some(Keeper::start(&mut serve)?.0) } else { None };
        let mut attach = Keeper::script(ATTACH, "losetup");
        // Otherwise the image is cached too, within the node's memory limit.
        attach.args((!spec.is_thin).then_some("--direct-io=on"));
        attach.arg(format!("--sector-size={}", spec.sector_bytes)).arg(&image);
        let (_keeper, path) = Keeper::start(&mut attach)?;
        Ok(Self { _open: File::open(&path)?, path: path.into(), pool, image, server })
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        if self.server.is_some() {
            namespace::unmount(&self.image);
        }
        if let Some(pool) = &self.pool {
            namespace::unmount(pool);
        }
    }
}

pub(super) fn mount_tmpfs(directory: &Path, mib: u64) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let size = CString::new(format!("size={mib}m"))?;
    Ok(mount("nemesis", directory, "tmpfs", MountFlags::empty(), Some(size.as_c_str()))?)
}

fn format(image: &Path, spec: &VolumeSpec) -> io::Result<()> {
    // The previous device may still be open.
    if image.exists() {
        fs::remove_file(image)?;
    }
    let file = File::create(image)?;
    file.set_len(spec.mib << 20)?;
    let sector_bytes = spec.sector_bytes;
    let options = match spec.file_system {
        _ if spec.is_thin => {
            format!("-b {THIN_BLOCK_BYTES} -J size=8 -N 2048 -E lazy_itable_init=0")
        }
        // No blocks are kept for root, which the nodes run as.
        FileSystem::Ext4 => "-m 0 -O has_journal -E lazy_journal_init=1".to_owned(),
        FileSystem::Xfs => format!("-b size={} -s size={sector_bytes}", sector_bytes.max(4096)),
        FileSystem::Btrfs | FileSystem::Tmpfs => String::new(),
    };
    let mut mkfs = tool::find(&format!("mkfs.{}", spec.file_system.name()));
    tool::run(mkfs.arg("-q").args(options.split_whitespace()).arg(image), "")?;
    if spec.is_thin { allocate_metadata(image, &file) } else { Ok(()) }
}

/// Allocates the blocks that an empty ext4 uses, so that only writes of data can fail.
fn allocate_metadata(image: &Path, file: &File) -> io::Result<()> {
    let report = tool::find("dumpe2fs").env("LC_ALL", "C").arg(image).output()?.stdout;
    let parse_range = |line: &str| {
        let (first, last) = line.strip_prefix("  Free blocks: ")?.split_once('-')?;
        Some((first.parse::<u64>().ok()?, last.parse::<u64>().ok()?))
    };
    let mut end = 0;
    for (first, last) in String::from_utf8_lossy(&report).lines().filter_map(parse_range) {
        if first > end {
            let bytes = (first - end) * THIN_BLOCK_BYTES;
            fallocate(file, FallocateFlags::empty(), end * THIN_BLOCK_BYTES, bytes)?;
        }
        end = last + 1;
    }
    Ok(())
}
