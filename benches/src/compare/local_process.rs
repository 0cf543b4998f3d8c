//! Information about this machine and its broker processes, from `/proc`.

use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use milena::bench_parts::ProcessUsage;
use milena_runtime::system::platform::{list_proc, read_proc, read_proc_link};
use milena_runtime::system::proc_files::{proc_field, tcp_sockets};
use nix::time::ClockId;
use procfs_core::net::TcpState;

/// The amount of unwritten data that is too small to affect the next run.
const FEW_BYTES: u64 = 64 << 20;
/// The share of a core below which brokers count as idle.
const IDLE_LOAD: f64 = 0.15;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the process that listens on an address, if it is local and can be inspected.
pub fn listening_at(address: &str) -> Option<u32> {
    let stream = TcpStream::connect(address).ok()?;
    let (here, there) = (stream.local_addr().ok()?, stream.peer_addr().ok()?);
    if here.ip() != there.ip() {
        return None;
    }
    let socket = tcp_sockets(std::process::id())
        .find(|it| it.state == TcpState::Listen && it.local_address.port() == there.port())?;
    owner_of(&format!("socket:[{}]", socket.inode))
}

/// Returns the process that has a socket open.
fn owner_of(socket: &str) -> Option<u32> {
    list_proc("")?.into_iter().find(|pid| {
        let descriptors = list_proc(&format!("{pid}/fd")).into_iter().flatten();
        let mut files = descriptors.filter_map(|it| read_proc_link(&format!("{pid}/fd/{it}")));
        files.any(|target| target == Path::new(socket))
    })
}

/// Waits until local brokers have finished their background work, such as deleting a topic or
/// compiling code, and their data is on disk. Waits at most `limit`, since some programs never
/// stop writing.
pub fn wait_until_idle(brokers: &[u32], limit: Duration) {
    let deadline = Instant::now() + limit;
    let cpu_seconds = || ProcessUsage::total(brokers).map(|usage| usage.cpu_seconds);
    let mut sync = None;
    while let Some(before) = cpu_seconds().filter(|_| Instant::now() < deadline) {
        std::thread::sleep(POLL_INTERVAL);
        let idle_seconds = IDLE_LOAD * POLL_INTERVAL.as_secs_f64();
        if cpu_seconds().is_some_and(|after| after - before > idle_seconds) {
            continue;
        }
        if unwritten_bytes().is_none_or(|bytes| bytes <= FEW_BYTES) {
            return;
        }
        // The kernel alone would start to write only after half a minute.
        sync.get_or_insert_with(|| std::thread::Builder::new().spawn(rustix::fs::sync));
    }
}

/// Returns the CPU seconds of the whole machine, including interrupts and kernel threads. Only the
/// difference between two results has a meaning.
pub fn machine_cpu_seconds() -> Option<f64> {
    /// `USER_HZ`, which is the same on all supported architectures.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = read_proc("stat")?;
    let now = Duration::from(ClockId::CLOCK_MONOTONIC.now().ok()?).as_secs_f64();
    let cores = stat.lines().filter(|line| line.starts_with("cpu")).count().checked_sub(1)?;
    let fields = stat.lines().next()?.split_whitespace().skip(1);
    let ticks: Vec<f64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
    // The kernel measures idle time, but only samples busy time.
    let [_, _, _, idle, io_wait, _, _, stolen, ..] = ticks[..] else { return None };
    Some(now * cores as f64 - (idle + io_wait + stolen) / TICKS_PER_SECOND)
}

fn unwritten_bytes() -> Option<u64> {
    let text = read_proc("meminfo")?;
    Some(proc_field(&text, "Dirty")? + proc_field(&text, "Writeback")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The broker's CPU time can only be measured if the right process is found.
    #[test]
    fn the_process_behind_an_address_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        assert_eq!(listening_at(&address), Some(std::process::id()));
        drop(listener);
        assert_eq!(listening_at(&address), None);
    }
}
