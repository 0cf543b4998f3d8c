//! Parses the files of proc(5). A system that lacks a file gives `None`, or nothing.

use procfs_core::net::{TcpNetEntries, TcpNetEntry};
use procfs_core::{ExplicitSystemInfo, FromRead, FromReadSI as _};

use super::platform::read_proc;

/// Parses a file such as `self/stat`.
pub fn parse_proc<T: FromRead>(name: &str) -> Option<T> {
    T::from_read(read_proc(name)?.as_bytes()).ok()
}

/// Lists the TCP sockets in the network namespace of a process.
pub fn tcp_sockets(pid: u32) -> impl Iterator<Item = TcpNetEntry> {
    // The parser uses only the byte order.
    const SYSTEM: ExplicitSystemInfo = ExplicitSystemInfo {
        boot_time_secs: 0,
        ticks_per_second: 0,
        page_size: 0,
        is_little_endian: cfg!(target_endian = "little"),
    };
    let tables = ["tcp", "tcp6"].map(|name| read_proc(&format!("{pid}/net/{name}")));
    let parse = |table: String| TcpNetEntries::from_read(table.as_bytes(), &SYSTEM).ok();
    tables.into_iter().flatten().filter_map(parse).flat_map(|entries| entries.0)
}

/// Returns the number in a line such as `Threads: 4` or `VmRSS: 12 kB`, a size in bytes.
/// `procfs_core` rejects a whole `status` or `meminfo` that lacks a line, as those of gVisor do.
pub fn proc_field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?.trim();
    let (number, unit) = value.strip_suffix(" kB").map_or((value, 1), |number| (number, 1024));
    number.parse::<u64>().ok()?.checked_mul(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_by_its_whole_name() {
        let text = "WritebackTmp: 1 kB\nWriteback:\t      12 kB\nThreads:\t4\n";
        let found = ["Writeback", "Threads", "Dirty"].map(|name| proc_field(text, name));
        assert_eq!(found, [Some(12_288), Some(4), None]);
    }
}
