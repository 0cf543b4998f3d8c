//! Notices that the program which started `milena dev` has ended, or is done with it.

use std::os::unix::process::parent_id;
use std::time::Duration;
use std::{io, thread};

use rustix::fs::{FileType, fstat};
use tokio::sync::oneshot;

/// The signal for a parent's death would not do: it comes when the spawning thread ends.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Completes when this process stops being a child of `parent`.
pub async fn parent_exit(parent: u32) {
    while parent_id() == parent {
        tokio::time::sleep(PARENT_CHECK_INTERVAL).await;
    }
}

/// Completes when a pipe or socket at standard input closes. Other input, such as `/dev/null`,
/// says nothing about the parent.
pub async fn input_end() -> io::Result<()> {
    let kind = fstat(io::stdin()).map(|input| FileType::from_raw_mode(input.st_mode));
    if !matches!(kind, Ok(FileType::Fifo | FileType::Socket)) {
        return std::future::pending().await;
    }
    let (sender, ended) = oneshot::channel();
    thread::Builder::new().spawn(move || {
        while io::copy(&mut io::stdin(), &mut io::sink())
            .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        {
            thread::sleep(PARENT_CHECK_INTERVAL);
        }
        sender.send(())
    })?;
    ended.await.map_err(io::Error::other)
}
