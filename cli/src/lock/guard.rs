//! A second process that kills the command if `milena lock` is killed or suspended, and so cannot.
//!
//! It reads lines of `PROCESSES DEADLINE` from standard input, where the deadline is in
//! milliseconds since boot. It kills the processes when the input ends or the deadline passes.

use std::io;
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use nix::time::ClockId;
use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::processes::Processes;

/// Timers stop while the machine is suspended, so the clock is read this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The running guard process. It is killed on drop.
pub struct Guard(Child);

impl Guard {
    pub fn start() -> io::Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("milena").arg("lock-guard").stdin(Stdio::piped()).stdout(Stdio::null());
        // In its own group, it misses the signals that stop or kill the shell's job.
        command.process_group(0).kill_on_drop(true).spawn().map(Self)
    }

    /// Sets the time at which the guard kills the processes. If this fails, the earlier deadline
    /// still applies.
    pub async fn extend(&mut self, processes: i32, deadline: Instant) {
        let now = since_boot();
        let deadline = now + deadline.saturating_duration_since(Instant::now());
        let line = format!("{processes} {}\n", deadline.as_millis());
        if let Some(pipe) = &mut self.0.stdin {
            let _ = tokio::time::timeout(CHECK_INTERVAL, pipe.write_all(line.as_bytes())).await;
        }
    }
}

/// The main function of the guard process.
pub fn run() {
    let (sender, orders) = mpsc::channel();
    std::thread::spawn(move || {
        let lines = io::stdin().lines().map_while(Result::ok);
        lines.filter_map(|line| parse(&line)).try_for_each(|order| sender.send(order))
    });
    let Ok((mut processes, mut deadline)) = orders.recv() else { return };
    loop {
        match orders.recv_timeout(deadline.saturating_sub(since_boot()).min(CHECK_INTERVAL)) {
            Ok((_, later)) => deadline = later,
            Err(RecvTimeoutError::Timeout) if since_boot() < deadline => {}
            Err(_) => return processes.signal(Signal::KILL),
        }
    }
}

fn parse(line: &str) -> Option<(Processes, Duration)> {
    let (id, deadline) = line.split_once(' ')?;
    Some((Processes::decode(id.parse().ok()?)?, Duration::from_millis(deadline.parse().ok()?)))
}

fn since_boot() -> Duration {
    ClockId::CLOCK_BOOTTIME.now().expect("Linux has this clock").into()
}
