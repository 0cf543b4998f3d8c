//! Slow and hung disks for an unmodified node, without root.
//!
//! A seccomp filter hands each system call that changes a file to a thread of the test, which
//! traces the node and resumes the call late. Reads and stores into memory maps never wait, so a
//! test that needs a blocked append uses [`BLOCKING_BYTES`] and [`NO_WRITE_BUFFER`].

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use nix::sys::ptrace::{self, Options};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, apply_filter,
};

use crate::binary::milena;

/// A batch of this size is appended with a system call.
pub const BLOCKING_BYTES: usize = 10_000;
pub const NO_WRITE_BUFFER: &str = "milena.log.write.buffer.bytes=0";

/// How often the tracer checks for new and due calls while one waits.
const POLL_PAUSE: Duration = Duration::from_millis(2);

/// The index of the argument that names a call's file.
#[derive(Clone, Copy)]
enum Argument {
    Descriptor(usize),
    Path(usize),
}

const SYNCS: [i64; 3] = [libc::SYS_fsync, libc::SYS_fdatasync, libc::SYS_syncfs];
const CALLS: &[(&[i64], Argument)] = &[
    (&SYNCS, Argument::Descriptor(0)),
    (&[libc::SYS_pwrite64, libc::SYS_pwritev], Argument::Descriptor(0)),
    (&[libc::SYS_fallocate, libc::SYS_ftruncate], Argument::Descriptor(0)),
    (&[libc::SYS_copy_file_range], Argument::Descriptor(2)),
    (&[libc::SYS_openat, libc::SYS_mkdirat, libc::SYS_unlinkat], Argument::Path(1)),
    #[cfg(target_arch = "x86_64")]
    (&[libc::SYS_mkdir, libc::SYS_rename, libc::SYS_rmdir, libc::SYS_unlink], Argument::Path(0)),
];

/// The disks of one node. The node can be dropped, but not paused, stopped or restarted.
#[derive(Clone, Default)]
pub struct TracedDisk(Arc<Mutex<DiskState>>);

#[derive(Default)]
struct DiskState {
    /// The directory that is slow or hangs.
    directory: Option<PathBuf>,
    /// `None` if all calls hang.
    sync_time: Option<Duration>,
    /// The threads that wait, and since when.
    waiting: Vec<(Pid, Instant)>,
}

impl TracedDisk {
    /// Passes `start` the command with which it must launch the node.
    pub fn launch<T: Send>(&self, start: impl FnOnce(Command) -> T + Send) -> T {
        let (ours, theirs) = UnixStream::pair().unwrap();
        // A filtered call fails while there is no tracer, so the shell waits for it.
        let mut command = Command::new("sh");
        command.args(["-c", "echo $$ >&0 && read _ && exec \"$@\"", "sh", milena()]);
        command.stdin(OwnedFd::from(theirs));
        let disk = self.clone();
        std::thread::spawn(move || disk.trace(attach(&ours)));
        let filtered = || {
            apply_filter(&filter()).unwrap();
            start(command)
        };
        std::thread::scope(|scope| scope.spawn(filtered).join().unwrap())
    }

    /// Blocks every change below a directory, until [`Self::thaw`].
    pub fn hang(&self, directory: &Path) {
        self.set_fault(Some(directory), None);
    }

    /// Makes each sync below a directory take this long, until [`Self::thaw`].
    pub fn delay_syncs(&self, directory: &Path, sync_time: Duration) {
        self.set_fault(Some(directory), Some(sync_time));
    }

    pub fn thaw(&self) {
        self.set_fault(None, Some(Duration::ZERO));
    }

    /// Returns the number of the node's threads that wait for the disk.
    pub fn waiting(&self) -> usize {
        self.0.lock().unwrap().waiting.len()
    }

    fn set_fault(&self, directory: Option<&Path>, sync_time: Option<Duration>) {
        let mut state = self.0.lock().unwrap();
        state.directory = directory.map(|path| path.canonicalize().unwrap());
        state.sync_time = sync_time;
    }

    /// Runs until the node exits. Resuming a thread fails only if it has been killed.
    fn trace(&self, node: Pid) {
        let own = WaitPidFlag::__WALL | WaitPidFlag::__WNOTHREAD;
        loop {
            self.0.lock().unwrap().resume_due_calls();
            // Only peeks, because the node's exit status belongs to its `Process`.
            let mut flags = own | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
            flags.set(WaitPidFlag::WNOHANG, self.waiting() > 0);
            match waitid(Id::All, flags) {
                Ok(WaitStatus::Exited(id, _) | WaitStatus::Signaled(id, ..)) if id == node => break,
                Err(_) => break,
                Ok(WaitStatus::StillAlive) => std::thread::sleep(POLL_PAUSE),
                Ok(next) => match waitpid(next.pid(), Some(own | WaitPidFlag::WNOHANG)) {
                    Ok(WaitStatus::PtraceEvent(thread, _, libc::PTRACE_EVENT_SECCOMP)) => {
                        self.0.lock().unwrap().begin_call(thread);
                    }
                    Ok(WaitStatus::PtraceEvent(thread, ..)) => _ = ptrace::cont(thread, None),
                    Ok(WaitStatus::Stopped(thread, signal)) => _ = ptrace::cont(thread, signal),
                    _ => {}
                },
            }
        }
    }
}

impl DiskState {
    fn begin_call(&mut self, thread: Pid) {
        if let Some(directory) = &self.directory
            && let Some((number, path)) = current_call(thread)
            && path.starts_with(directory)
            && (self.sync_time.is_none() || SYNCS.contains(&number))
        {
            self.waiting.push((thread, Instant::now()));
        } else {
            _ = ptrace::cont(thread, None);
        }
    }

    fn resume_due_calls(&mut self) {
        let Some(time) = self.sync_time else { return };
        for (thread, _) in self.waiting.extract_if(.., |(_, since)| since.elapsed() >= time) {
            _ = ptrace::cont(thread, None);
        }
    }
}

fn attach(mut shell: &UnixStream) -> Pid {
    let id = BufReader::new(shell).lines().next().expect("the shell runs").unwrap();
    let node = Pid::from_raw(id.parse().unwrap());
    let events = Options::PTRACE_O_TRACESECCOMP | Options::PTRACE_O_TRACECLONE;
    ptrace::seize(node, events | Options::PTRACE_O_EXITKILL).expect("a child may be traced");
    writeln!(shell).unwrap();
    node
}

fn filter() -> BpfProgram {
    let flag = libc::O_CREAT as u64;
    let has_flag = SeccompCmpOp::MaskedEq(flag);
    let creates = SeccompCondition::new(2, SeccompCmpArgLen::Dword, has_flag, flag).unwrap();
    let creates = SeccompRule::new(vec![creates]).unwrap();
    let rules = |call| Vec::from_iter((call == libc::SYS_openat).then(|| creates.clone()));
    let calls = CALLS.iter().flat_map(|it| it.0).map(|call| (*call, rules(*call))).collect();
    let machine = std::env::consts::ARCH.try_into().unwrap();
    let filter = SeccompFilter::new(calls, SeccompAction::Allow, SeccompAction::Trace(0), machine);
    filter.unwrap().try_into().unwrap()
}

/// Returns the number and the file of the call in which a thread has stopped.
fn current_call(thread: Pid) -> Option<(i64, PathBuf)> {
    let line = fs::read_to_string(format!("/proc/{thread}/syscall")).ok()?;
    let mut words = line.split(" 0x");
    let number = words.next()?.parse().ok()?;
    let mut value = |index| u64::from_str_radix(words.nth(index)?, 16).ok();
    let path = match CALLS.iter().find(|it| it.0.contains(&number))?.1 {
        Argument::Descriptor(index) => {
            fs::read_link(format!("/proc/{thread}/fd/{}", value(index)?)).ok()?
        }
        Argument::Path(index) => {
            let (memory, mut bytes) = (File::open(format!("/proc/{thread}/mem")).ok()?, [0; 1024]);
            memory.read_at(&mut bytes, value(index)?).ok()?;
            str::from_utf8(bytes.split(|byte| *byte == 0).next()?).ok()?.into()
        }
    };
    Some((number, path))
}
