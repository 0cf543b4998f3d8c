//! The threads of a node's runtime.

use std::num::NonZero;
use std::thread::available_parallelism;

use tokio::runtime::Builder;

use super::blocking::MAX_JOBS;

/// A worker that is handed off needs a thread of this pool, so jobs get only a part of it.
const MAX_BLOCKING_THREADS: usize = 4 * MAX_JOBS;

/// Returns the builder of a node's runtime. It has a worker for each core, or as many as
/// `TOKIO_WORKER_THREADS` says, and half as many again, which a slow disk cannot block.
pub fn runtime_builder() -> Builder {
    let configured = std::env::var("TOKIO_WORKER_THREADS").ok().and_then(|it| it.parse().ok());
    let threads = configured.or_else(|| available_parallelism().ok()).map_or(1, NonZero::get);
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads + threads.div_ceil(2));
    builder.max_blocking_threads(MAX_BLOCKING_THREADS).enable_all();
    builder
}
