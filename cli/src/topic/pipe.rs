//! Finds the records that the next program in a pipe has taken, so a group finishes no others.
//!
//! That a program has read a record proves little: `head -1` reads all that the pipe holds. It does
//! not come back for more, though. So a record counts as taken once the program has read it, or a
//! later one, from a pipe that held nothing else.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;

use crate::platform::KEEPS_UNREAD_PIPE_BYTES;

/// How long a reader is awaited without the runtime's timer, which counts in milliseconds.
const EAGER_WAIT: Duration = Duration::from_millis(1);
const EAGER_PAUSE: Duration = Duration::from_micros(20);
const MAX_PAUSE: Duration = Duration::from_millis(50);

/// Whatever reads standard output.
#[derive(Clone, Copy, Debug)]
pub struct OutputReader {
    is_pipe: bool,
}

impl OutputReader {
    pub fn of_stdout() -> io::Result<Self> {
        let kind = FileType::from_raw_mode(fstat(io::stdout())?.st_mode);
        Ok(Self { is_pipe: kind == FileType::Fifo })
    }

    /// A file or a terminal takes all that is written to it.
    pub fn is_pipe(self) -> bool {
        self.is_pipe
    }

    /// Flushes `out`, which writes to standard output, and waits until all of it is read.
    /// Cancel-safe.
    ///
    /// # Errors
    /// A broken pipe if the reader has left some of it.
    pub async fn drain(self, out: &mut impl Write) -> io::Result<()> {
        out.flush()?;
        let began_at = Instant::now();
        while self.is_pipe && !is_drained()? {
            match began_at.elapsed() {
                waited if waited < EAGER_WAIT => std::thread::sleep(EAGER_PAUSE),
                waited => tokio::time::sleep((waited / 4).min(MAX_PAUSE)).await,
            }
        }
        Ok(())
    }
}

fn is_drained() -> io::Result<bool> {
    let was_empty = is_empty()?;
    if !is_closed()? {
        return Ok(was_empty);
    }
    // The reader may have read the rest just before it exited.
    if KEEPS_UNREAD_PIPE_BYTES && is_empty()? {
        return Ok(true);
    }
    Err(io::ErrorKind::BrokenPipe.into())
}

/// At the writing end, Linux reports the unread bytes through `FIONREAD`, and macOS as the size.
fn is_empty() -> io::Result<bool> {
    Ok(ioctl_fionread(io::stdout())? == 0 && fstat(io::stdout())?.st_size == 0)
}

fn is_closed() -> io::Result<bool> {
    let stdout = io::stdout();
    let mut polled = [PollFd::new(stdout.as_fd(), PollFlags::POLLOUT)];
    while let Err(error) = poll(&mut polled, PollTimeout::ZERO) {
        if error != Errno::EINTR {
            return Err(error.into());
        }
    }
    let closed = PollFlags::POLLERR | PollFlags::POLLHUP;
    Ok(polled[0].revents().is_some_and(|events| events.intersects(closed)))
}
