//! Prints broker logs with the simulation time and their source.

use std::fmt;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

struct VirtualTime;

impl FormatTime for VirtualTime {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        write!(w, "{:>7}", turmoil::sim_elapsed().unwrap_or_default().as_millis())
    }
}

/// Enables logging with a filter such as `info,turmoil=warn`.
pub fn logs(filter: &str) {
    let shown = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter))
        .with_timer(VirtualTime)
        .with_ansi(false)
        .with_writer(std::io::stdout);
    // Another test in this process may have enabled logging already.
    let _ = shown.try_init();
}
