//! Limits the memory of a node, page cache included, with a cgroup of version 1 or 2.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use super::plan::NodeId;
use crate::tool;

const ROOT: &str = "/sys/fs/cgroup";
/// A cgroup is named by this, the id of the process that created it, and the id of the node.
const PREFIX: &str = "milena-nemesis-";

/// A cgroup without swap. It is removed on drop, if its processes have exited.
#[derive(Debug)]
pub struct MemoryLimit {
    path: PathBuf,
}

impl MemoryLimit {
    /// # Errors
    /// When this user cannot create such a cgroup, or move a process into it.
    pub fn create(node: NodeId, mib: u64) -> io::Result<Self> {
        let parent = find_parent(Path::new(ROOT), &fs::read_to_string("/proc/self/cgroup")?)
            .ok_or_else(|| io::Error::other("no cgroup has the memory controller"))?;
        remove_abandoned(&parent)?;
        let path = parent.join(format!("{PREFIX}{}-{}", std::process::id(), node.0));
        fs::create_dir(&path)?;
        let limit = Self { path };
        limit.lower(mib)?;
        tool::run(&mut limit.inside(&tool::find("true")), "")?;
        Ok(limit)
    }

    /// Sets a lower limit, and keeps the count of OOM kills.
    pub fn lower(&self, mib: u64) -> io::Result<()> {
        let bytes = mib << 20;
        let (memory, swap, swap_bytes) = match self.path.join("memory.max").exists() {
            true => ("memory.max", "memory.swap.max", 0),
            false => ("memory.limit_in_bytes", "memory.memsw.limit_in_bytes", bytes),
        };
        fs::write(self.path.join(memory), bytes.to_string())?;
        if self.path.join(swap).exists() {
            fs::write(self.path.join(swap), swap_bytes.to_string())?;
        }
        Ok(())
    }

    /// Wraps a command so that it runs in the cgroup, under the same process id.
    pub fn inside(&self, program: &Command) -> Command {
        let mut shell = tool::find("sh");
        shell.args(["-c", r#"echo $$ > "$0/cgroup.procs" && exec "$@""#]).arg(&self.path);
        shell.arg(program.get_program()).args(program.get_args());
        shell
    }

    /// Returns how many processes the kernel has killed at this limit.
    pub fn oom_kills(&self) -> u64 {
        let count = |file| {
            let events = fs::read_to_string(self.path.join(file)).ok()?;
            events.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
        };
        ["memory.events", "memory.oom_control"].into_iter().find_map(count).unwrap_or(0)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        // If this fails, a later run removes it.
        let _ = fs::remove_dir(&self.path);
    }
}

/// Finds the nearest cgroup whose children can have a limit. In version 2 that is usually an
/// ancestor, because only the root can have both processes and such children.
fn find_parent(root: &Path, memberships: &str) -> Option<PathBuf> {
    let own = |prefix: &str| {
        memberships.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(prefix))
    };
    if let Some(own) = own("memory:/") {
        // A container sees its own cgroup as the root.
        return [root.join("memory").join(own), root.join("memory")]
            .into_iter()
            .find(|path| path.join("memory.limit_in_bytes").exists());
    }
    Path::new(own(":/")?).ancestors().map(|path| root.join(path)).find(|path| {
        fs::read_to_string(path.join("cgroup.subtree_control"))
            .is_ok_and(|controllers| controllers.contains("memory"))
    })
}

/// Removes the empty cgroups of runs that were killed.
fn remove_abandoned(parent: &Path) -> io::Result<()> {
    for entry in fs::read_dir(parent)?.flatten() {
        let name = entry.file_name();
        let owner = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.split_once('-'));
        if owner.is_some_and(|(process, _)| !Path::new("/proc").join(process).exists()) {
            drop(MemoryLimit { path: entry.path() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parent_is_the_nearest_cgroup_that_can_limit_its_children() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        for (directory, file, text) in [
            ("memory/job", "memory.limit_in_bytes", "1"),
            ("user", "cgroup.subtree_control", "cpu memory"),
            ("user/shell", "cgroup.subtree_control", ""),
        ] {
            fs::create_dir_all(root.join(directory)).unwrap();
            fs::write(root.join(directory).join(file), text).unwrap();
        }
        assert_eq!(find_parent(root, "4:memory:/job\n0::/\n"), Some(root.join("memory/job")));
        assert_eq!(find_parent(root, "0::/user/shell\n"), Some(root.join("user")));
        assert_eq!(find_parent(root, "0::/system\n"), None);
    }
}
