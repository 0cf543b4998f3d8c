//! The signals that request a graceful shutdown.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGINT, as Ctrl-C sends it, or SIGTERM, as service managers and containers send it.
/// From its first poll on, neither of them kills the process any more.
pub async fn stop_signal() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted,
        _ = terminate.recv() => Ok(()),
    }
}
