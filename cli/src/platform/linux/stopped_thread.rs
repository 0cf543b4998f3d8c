//! Stops a thread of another process with ptrace(2).

use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::ptrace;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::platform::registers::Registers;

/// A thread that has not stopped within this time is blocked in the kernel.
const TIMEOUT: Duration = Duration::from_millis(50);

/// A thread that stays stopped until this is dropped.
pub struct StoppedThread {
    id: Pid,
    /// A signal that was about to be delivered to the thread.
    signal: Option<Signal>,
}

impl StoppedThread {
    /// Stops a thread. Returns `None` if it is blocked in the kernel and does not stop.
    pub fn seize(thread: u32) -> Result<Option<Self>, Errno> {
        let id = Pid::from_raw(i32::try_from(thread).map_err(|_| Errno::ESRCH)?);
        ptrace::seize(id, ptrace::Options::empty())?;
        ptrace::interrupt(id)?;
        let began_at = Instant::now();
        loop {
            match waitpid(id, Some(WaitPidFlag::WNOHANG | WaitPidFlag::__WALL))? {
                WaitStatus::StillAlive if began_at.elapsed() > TIMEOUT => return Ok(None),
                WaitStatus::StillAlive => std::thread::yield_now(),
                WaitStatus::Stopped(_, signal) => {
                    return Ok(Some(Self { id, signal: Some(signal) }));
                }
                WaitStatus::Exited(..) | WaitStatus::Signaled(..) => return Err(Errno::ESRCH),
                _ => return Ok(Some(Self { id, signal: None })),
            }
        }
    }

    #[cfg(target_arch = "x86_64")]
    pub fn registers(&self) -> Result<Registers, Errno> {
        let all = ptrace::getregs(self.id)?;
        Ok(Registers { instruction: all.rip, stack: all.rsp, frame: Some(all.rbp), link: 0 })
    }

    #[cfg(target_arch = "aarch64")]
    pub fn registers(&self) -> Result<Registers, Errno> {
        let all = ptrace::getregs(self.id)?;
        let [.., frame, link] = all.regs;
        Ok(Registers { instruction: all.pc, stack: all.sp, frame: Some(frame), link })
    }
}

impl Drop for StoppedThread {
    fn drop(&mut self) {
        // Fails only if the thread was killed.
        let _ = ptrace::detach(self.id, self.signal);
    }
}
