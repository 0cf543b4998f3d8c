//! How much memory this process may use.

/// The limits of the process's own cgroup, as a container shows them: version 2, then version 1.
const CGROUP_LIMITS: [&str; 2] =
    ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];

/// Returns the machine's memory or the container's limit, whichever is less, in bytes.
#[must_use]
pub fn usable_bytes() -> usize {
    let machine = rustix::system::sysinfo();
    let total = (machine.totalram as usize).saturating_mul(machine.mem_unit as usize);
    let limit_of = |path: &&str| std::fs::read_to_string(path).ok()?.trim().parse::<usize>().ok();
    CGROUP_LIMITS.iter().filter_map(limit_of).fold(total, usize::min)
}
