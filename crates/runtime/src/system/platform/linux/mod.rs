//! Linux's interfaces of a process and its machine.

mod addresses;
pub mod memory;
mod sockets;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use nix::errno::Errno;
use nix::time::{ClockId, ClockNanosleepFlags, clock_nanosleep};
use rustix::rand::{GetRandomFlags, getrandom};

pub use self::addresses::local_addresses;
pub use self::sockets::{
    abstract_address, bind_for_owner, limit_retransmissions, limit_unsent_bytes, send_flags,
    send_queue_bytes, set_receive_low_water, short_path,
};

/// Whether this is the Linux side, which has `/proc` and can identify a page cache.
pub const IS_LINUX: bool = true;
/// The highest soft limit on descriptors that the system accepts below the hard one.
pub const MAX_DESCRIPTOR_LIMIT: Option<u64> = None;

const PROC: &str = "/proc";

/// Reads a file of proc(5), such as `self/status`.
pub fn read_proc(name: &str) -> Option<String> {
    // The name of a thread can contain any byte.
    Some(String::from_utf8_lossy(&fs::read(Path::new(PROC).join(name)).ok()?).into_owned())
}

/// Reads a link of proc(5), such as `self/fd/0`.
pub fn read_proc_link(name: &str) -> Option<PathBuf> {
    fs::read_link(Path::new(PROC).join(name)).ok()
}

/// Lists the numbered entries of a directory of proc(5): processes, threads or descriptors.
pub fn list_proc(name: &str) -> Option<Vec<u32>> {
    let entries = fs::read_dir(Path::new(PROC).join(name)).ok()?;
    Some(entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect())
}

/// Returns a number that no other running thread has.
pub fn thread_id() -> Option<u32> {
    read_proc_link("thread-self")?.file_name()?.to_str()?.parse().ok()
}

/// Fills bytes with entropy without opening a file, and returns how many were filled.
pub fn fill_random(bytes: &mut [u8]) -> Option<usize> {
    getrandom(bytes, GetRandomFlags::empty()).ok()
}

/// Sleeps until the process has used this much more CPU time, or a signal arrives.
pub fn sleep_on_cpu_clock(time: Duration) -> io::Result<()> {
    let clock = ClockId::CLOCK_PROCESS_CPUTIME_ID;
    match clock_nanosleep(clock, ClockNanosleepFlags::empty(), &time.into()) {
        Ok(_) | Err(Errno::EINTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
