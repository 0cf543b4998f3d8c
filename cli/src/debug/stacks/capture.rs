//! Copies the registers and the stack of each thread of another process.
//!
//! Each thread is stopped with `PTRACE_SEIZE` and `PTRACE_INTERRUPT`, which send it no signal, and
//! resumed immediately. If this process exits in between, the kernel resumes the thread.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;

use milena_runtime::system::proc_files::proc_field;
use milena_runtime::system::threads::{ThreadState, UNINTERRUPTIBLE};
use nix::errno::Errno;

use crate::platform::{Registers, StoppedThread};

/// The maximum number of bytes copied from a stack.
const MAX_STACK_BYTES: usize = 256 << 10;

/// The state of a thread while it was stopped.
#[derive(Debug)]
pub struct Snapshot {
    /// The thread's id.
    pub thread: u32,
    /// The thread's register values.
    pub registers: Registers,
    /// The stack contents, starting at the stack pointer.
    pub memory: Vec<u8>,
}

/// The reason why stacks could not be captured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoStacks {
    process: u32,
    error: Errno,
}

impl fmt::Display for NoStacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { process, error } = self;
        let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
        if let Some(tracer @ 1..) = proc_field(&status, "TracerPid") {
            return write!(f, "process {tracer}, such as a debugger, is already tracing it");
        }
        write!(f, "the kernel does not permit it (ptrace: {error}). ")?;
        let scope = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").unwrap_or_default();
        match scope.trim() {
            "3" => f.write_str("kernel.yama.ptrace_scope is 3, which forbids it until a reboot"),
            "1" | "2" => write!(
                f,
                "Run `milena debug` as root, since kernel.yama.ptrace_scope is {}; in a container, \
                 give it the capability SYS_PTRACE",
                scope.trim()
            ),
            _ => f.write_str(
                "Run `milena debug` as the broker's user or as root; in a container, give it the \
                 capability SYS_PTRACE, for example with `docker run --cap-add SYS_PTRACE`",
            ),
        }
    }
}

/// Takes a snapshot of every thread, skipping those that exit in the meantime.
///
/// # Errors
/// [`NoStacks`] if the kernel does not permit it.
pub fn capture(process: u32, threads: &[ThreadState]) -> Result<Vec<Snapshot>, NoStacks> {
    let refused = |error| NoStacks { process, error };
    let memory = File::open(format!("/proc/{process}/mem"));
    let memory = memory.map_err(|error| refused(errno(&error)))?;
    // Use a dedicated thread: when it exits, the kernel detaches every thread that it seized,
    // including any that did not stop in time and would stop later.
    let seize_all = || {
        let snapshots = threads.iter().map(|thread| snapshot(process, thread, &memory));
        snapshots.filter(|it| !matches!(it, Err(Errno::ESRCH))).collect::<Result<Vec<_>, _>>()
    };
    let seized = std::thread::scope(|scope| scope.spawn(seize_all).join());
    seized.map_err(|_| refused(Errno::UnknownErrno))?.map_err(refused)
}

fn errno(error: &io::Error) -> Errno {
    error.raw_os_error().map_or(Errno::UnknownErrno, Errno::from_raw)
}

fn snapshot(process: u32, thread: &ThreadState, memory: &File) -> Result<Snapshot, Errno> {
    let take = |registers: Registers| {
        let mut stack = vec![0; MAX_STACK_BYTES];
        let copied = memory.read_at(&mut stack, registers.stack).unwrap_or(0);
        stack.truncate(copied);
        Snapshot { thread: thread.id, registers, memory: stack }
    };
    // A thread that is blocked on a device cannot be stopped, but the kernel reports where it made
    // the system call.
    let waits = thread.state == UNINTERRUPTIBLE;
    let stopped = if waits { None } else { StoppedThread::seize(thread.id)? };
    match stopped {
        Some(stopped) => stopped.registers().map(take),
        None => registers_in_kernel(process, thread.id).map(take).ok_or(Errno::ESRCH),
    }
}

/// Reads the registers of a thread that is blocked in the kernel. See proc_pid_syscall(5).
fn registers_in_kernel(process: u32, thread: u32) -> Option<Registers> {
    let text = fs::read_to_string(format!("/proc/{process}/task/{thread}/syscall")).ok()?;
    let mut fields = text.split_whitespace().rev();
    let mut next = || u64::from_str_radix(fields.next()?.strip_prefix("0x")?, 16).ok();
    let (instruction, stack) = (next()?, next()?);
    Some(Registers { instruction, stack, frame: None, link: 0 })
}
