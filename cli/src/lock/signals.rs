//! The signals that `milena lock` and `milena dev` pass on to their command.

use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use milena_storage::posix::is_signal_ignored;
use rustix::process::{Signal, getpgrp};
use rustix::termios::tcgetpgrp;
use tokio::signal::unix::{self, SignalKind};

const FORWARDED: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// Receives the forwarded signals, so that they do not end this process.
pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub fn listen() -> io::Result<Self> {
        let mut streams = Vec::new();
        // A handler would undo `nohup`, for the command too.
        for signal in FORWARDED.into_iter().filter(|it| !is_signal_ignored(it.as_raw())) {
            streams.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        }
        Ok(Self(streams))
    }

    pub async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, stream) in &mut self.0 {
                if stream.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Returns a shell's exit code for a process that a signal has ended.
pub fn signal_exit_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}

/// Returns whether the terminal has sent the signal to the whole job, which includes the command.
pub fn is_from_keyboard(signal: Signal, terminal: Option<&File>) -> bool {
    [Signal::INT, Signal::QUIT].contains(&signal)
        && terminal.is_some_and(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()))
}
