//! Handles SIGTERM and SIGINT for `milena serve`, from before the configuration is read until the
//! process exits.
//!
//! The first process of a container receives only the signals for which it has a handler, so the
//! default action cannot be relied on at any stage.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_runtime::system::log_output;
use milena_runtime::system::tasks::spawn;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

/// A signal handler that exits the process, or forwards the signal to the node once that is
/// serving.
#[derive(Debug, Default)]
pub struct StopSignals {
    is_serving: AtomicBool,
    received: Notify,
}

impl StopSignals {
    /// Handles both signals in a task of the current runtime.
    pub fn listen() -> io::Result<Arc<Self>> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let signals = Arc::new(Self::default());
        let shared = Arc::clone(&signals);
        spawn(async move {
            loop {
                tokio::select! {
                    Some(()) = terminate.recv() => {}
                    Some(()) = interrupt.recv() => {}
                    else => return,
                }
                if !shared.is_serving.load(Ordering::SeqCst) {
                    // Nothing on disk depends on an orderly stop.
                    tracing::info!("stopped by a signal during startup");
                    log_output::flush();
                    std::process::exit(0);
                }
                shared.received.notify_one();
            }
        });
        Ok(signals)
    }

    /// Makes later signals complete [`StopSignals::next`] instead of exiting, so that the node can
    /// shut down gracefully.
    pub fn defer_to_node(&self) {
        self.is_serving.store(true, Ordering::SeqCst);
    }

    /// Waits for a signal. Returns immediately if one arrived while nothing was waiting.
    pub async fn next(&self) {
        self.received.notified().await;
    }
}
