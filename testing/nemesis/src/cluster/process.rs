//! Child processes that do not outlive this one.
//!
//! A program is started through this binary's `under` subcommand, which sets a parent death signal
//! and then execs the program. The kernel watches the thread that started the child, so that thread
//! must live as long as the child is needed.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use clap::Subcommand;
use milena_programs::process::BackgroundProcess;
use rustix::process::Signal;

/// The interval at which a new process is polled until it has exec'd.
const EXEC_POLL: Duration = Duration::from_micros(200);

/// A child process, killed on drop.
#[derive(Debug)]
pub struct ChildProcess {
    child: BackgroundProcess,
}

impl ChildProcess {
    /// Starts a program with its output appended to a file.
    pub fn start(program: &Command, log: &Path) -> io::Result<Self> {
        let mut command = with_parent_death_signal(program)?;
        Ok(Self { child: BackgroundProcess::start_with_log(&mut command, log)? })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits until the child has exec'd its program or exited. Until then it is a copy of this
    /// binary.
    pub fn wait_for_exec(&mut self) -> io::Result<()> {
        let own = std::env::current_exe()?;
        let running = format!("/proc/{}/exe", self.id());
        while self.ended()?.is_none() && fs::read_link(&running).is_ok_and(|exe| exe == own) {
            std::thread::sleep(EXEC_POLL);
        }
        Ok(())
    }

    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.exit_status()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()
    }

    /// Suspends the process with SIGSTOP.
    pub fn pause(&mut self) -> io::Result<()> {
        self.signal("STOP")
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&mut self) -> io::Result<()> {
        self.signal("CONT")
    }

    /// Requests a shutdown with SIGTERM, and resumes the process in case it is suspended.
    pub fn terminate(&mut self) -> io::Result<()> {
        self.child.terminate()
    }

    /// Sends a signal. The process id cannot have been reused, because the child has not been
    /// reaped.
    fn signal(&mut self, name: &str) -> io::Result<()> {
        if let Some(status) = self.ended()? {
            return Err(io::Error::other(format!("it has ended: {status}")));
        }
        self.child.signal(name)
    }
}

/// Wraps a command so that it is killed when the thread that starts it exits.
pub fn with_parent_death_signal(program: &Command) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("under").arg(std::process::id().to_string()).arg("--");
    command.arg(program.get_program()).args(program.get_args());
    Ok(command)
}

#[derive(Debug, Subcommand)]
pub enum ExecCommand {
    /// Exec a program that is killed when its parent exits.
    #[command(hide = true)]
    Under {
        parent: u32,
        #[arg(last = true, required = true)]
        program: Vec<OsString>,
    },
}

impl ExecCommand {
    /// Returns only on failure.
    pub fn exec(&self) -> io::Error {
        let Self::Under { parent, program } = self;
        let Some((name, arguments)) = program.split_first() else {
            return io::Error::other("no program is named");
        };
        if let Err(error) = rustix::process::set_parent_process_death_signal(Some(Signal::KILL)) {
            return error.into();
        }
        // The parent may have exited before the death signal was set.
        let is_there = rustix::process::getppid()
            .is_some_and(|id| u32::try_from(id.as_raw_nonzero().get()) == Ok(*parent));
        if !is_there {
            return io::Error::other("the parent is gone");
        }
        let error = Command::new(name).args(arguments).exec();
        io::Error::other(format!("cannot run {}: {error}", name.display()))
    }
}
