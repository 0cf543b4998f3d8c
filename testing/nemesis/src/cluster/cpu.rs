//! Gives a running node a CPU quota, with a cgroup of version 1 or 2.

use std::path::{Path, PathBuf};
use std::{fs, io};

const ROOT: &str = "/sys/fs/cgroup";
/// One percent of the kernel's default period, which container runtimes keep.
const MICROS_PER_PERCENT: u32 = 1_000;

/// A quota that lasts until this is dropped.
#[derive(Debug)]
pub struct CpuQuota {
    path: PathBuf,
    /// In version 1, the process that was moved into a new cgroup.
    moved: Option<u32>,
}

impl CpuQuota {
    /// Limits a process to a percentage of one core.
    ///
    /// # Errors
    /// When this user cannot change cgroups, or in version 2 when the process has none of its own.
    pub fn impose(process: u32, percent: u32) -> io::Result<Self> {
        let memberships = fs::read_to_string(format!("/proc/{process}/cgroup"))?;
        let micros = (percent * MICROS_PER_PERCENT).to_string();
        if let Some(current) = find_cgroup(&memberships, "cpu") {
            // A container sees its own cgroup as the root.
            let root = Path::new(ROOT).join("cpu");
            let parent = Some(root.join(current)).filter(|path| path.exists()).unwrap_or(root);
            let path = parent.join(format!("milena-nemesis-{process}"));
            fs::create_dir_all(&path)?;
            let quota = Self { path, moved: Some(process) };
            fs::write(quota.path.join("cpu.cfs_quota_us"), micros)?;
            fs::write(quota.path.join("cgroup.procs"), process.to_string())?;
            return Ok(quota);
        }
        let inherited = fs::read_to_string("/proc/self/cgroup")?;
        let own =
            find_cgroup(&memberships, "").filter(|it| Some(*it) != find_cgroup(&inherited, ""));
        let own = own.ok_or_else(|| io::Error::other("the node has no cgroup: set memory-mib"))?;
        let path = Path::new(ROOT).join(own);
        fs::write(path.join("cpu.max"), micros)?;
        Ok(Self { path, moved: None })
    }

    /// Returns in how many periods the process has used up its quota.
    pub fn throttled_periods(&self) -> u64 {
        let text = fs::read_to_string(self.path.join("cpu.stat")).unwrap_or_default();
        text.lines().find_map(|line| line.strip_prefix("nr_throttled ")?.parse().ok()).unwrap_or(0)
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        let lifted = match self.moved {
            Some(process) => {
                // This fails if the process has exited, which also leaves the cgroup empty.
                let _ = fs::write(self.path.with_file_name("cgroup.procs"), process.to_string());
                fs::remove_dir(&self.path)
            }
            None => fs::write(self.path.join("cpu.max"), "max"),
        };
        if let Err(error) = lifted {
            eprintln!("{} keeps its CPU quota: {error}", self.path.display());
        }
    }
}

/// Returns the relative path of the cgroup of a controller. In version 2, that has no name.
fn find_cgroup<'a>(memberships: &'a str, controller: &str) -> Option<&'a str> {
    memberships.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        controllers.split(',').any(|it| it == controller).then_some(path)
    })
}
