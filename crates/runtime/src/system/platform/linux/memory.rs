//! How much memory this process may use.

use std::path::Path;

/// The controllers and files of memory limits. Version 2 names no controller.
const LIMITS: [(&str, &str); 4] = [
    ("", "memory.max"),
    ("", "memory.high"),
    ("memory", "memory.limit_in_bytes"),
    ("memory", "memory.stat"),
];

/// Returns the machine's memory or the lowest limit of the process's cgroups, in bytes.
pub fn usable_bytes() -> usize {
    let machine = rustix::system::sysinfo();
    let total = (machine.totalram as usize).saturating_mul(machine.mem_unit as usize);
    own_limit(&LIMITS).map_or(total, |limit| limit.min(total))
}

/// Whether socket buffers count towards a limit of this process, as in a cgroup of version 2.
/// Otherwise the kernel bounds them by itself.
pub fn includes_sockets() -> bool {
    own_limit(&LIMITS[..2]).is_some()
}

/// Returns the resident bytes of this process that no file backs, if the kernel reports them.
pub fn anonymous_bytes() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kib: usize = value.split_whitespace().next()?.parse().ok()?;
    Some(kib.saturating_mul(1024))
}

fn own_limit(limits: &[(&str, &str)]) -> Option<usize> {
    let own = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroup_limit(Path::new("/sys/fs/cgroup"), &own, limits)
}

/// Returns the lowest limit of the cgroups in `own`, the text of `/proc/self/cgroup`, and of their
/// parents. systemd limits a service or its slice; a container sees its own cgroup as the root.
fn cgroup_limit(root: &Path, own: &str, limits: &[(&str, &str)]) -> Option<usize> {
    let cgroup_of = |controller: &str| {
        let found = own.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        });
        Path::new(found.unwrap_or_default().trim_start_matches('/'))
    };
    let files = limits.iter().flat_map(|&(controller, file)| {
        let cgroups = cgroup_of(controller).ancestors();
        cgroups.map(move |cgroup| root.join(controller).join(cgroup).join(file))
    });
    files.filter_map(|file| parse_limit(&std::fs::read_to_string(file).ok()?)).min()
}

/// Parses a number, or `memory.stat`, whose limit includes the parents that a container cannot see.
fn parse_limit(text: &str) -> Option<usize> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(own: &str, files: &[(&str, &str)]) -> Option<usize> {
        let root = tempfile::tempdir().unwrap();
        for (name, limit) in files {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{limit}\n")).unwrap();
        }
        cgroup_limit(root.path(), own, &LIMITS)
    }

    #[test]
    fn the_lowest_limit_of_a_service_and_its_slices_counts() {
        let own = "0::/a.slice/milena.service\n";
        let (service, slice) = ("a.slice/milena.service/memory.max", "a.slice/memory.max");
        let other = ("a.slice/other.service/memory.max", "1");
        assert_eq!(limit_with(own, &[(service, "500"), (slice, "max"), other]), Some(500));
        assert_eq!(limit_with(own, &[(service, "500"), (slice, "400")]), Some(400));
        assert_eq!(limit_with(own, &[(service, "max")]), None);
        let version_1 = "5:cpu,cpuacct:/x\n4:memory:/a.slice/milena.service\n0::/\n";
        let files = [("memory/a.slice/memory.limit_in_bytes", "300")];
        assert_eq!(limit_with(version_1, &files), Some(300));
    }

    #[test]
    fn a_container_inherits_the_limit_of_a_hidden_parent() {
        let stat = "rss 1\nhierarchical_memory_limit 200\nhierarchical_memsw_limit 400";
        let files = [("memory/memory.limit_in_bytes", "300"), ("memory/memory.stat", stat)];
        assert_eq!(limit_with("4:memory:/task/1234\n", &files), Some(200));
    }

    #[test]
    fn the_limit_of_a_container_is_at_the_root() {
        assert_eq!(limit_with("0::/\n", &[("memory.max", "500")]), Some(500));
        assert_eq!(limit_with("", &[("memory.max", "500")]), Some(500));
        let files = [("memory/memory.limit_in_bytes", "300")];
        assert_eq!(limit_with("4:memory:/docker/1234\n", &files), Some(300));
    }
}
