//! The counters of a running benchmark, and the progress line that displays them.

use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use milena_runtime::system::tasks::spawn;
use tokio::task::AbortHandle;

use crate::output::{format_bytes, format_count};

/// The highest recorded latency, in microseconds. Higher values are clamped to it.
const MAX_LATENCY_US: u64 = 120_000_000;
/// The precision of recorded latencies, in significant digits.
const SIGNIFICANT_DIGITS: u8 = 3;

/// Counters that several tasks update.
#[derive(Debug)]
pub struct BenchMeter {
    count: AtomicU64,
    bytes: AtomicU64,
    failed: AtomicU64,
    waits: Mutex<LatencyHistograms>,
}

#[derive(Debug)]
struct LatencyHistograms {
    all: Histogram<u64>,
    /// The latencies since the last progress line.
    recent: Histogram<u64>,
}

impl BenchMeter {
    /// Creates a meter with all counters at zero.
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            count: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            waits: Mutex::new(LatencyHistograms {
                all: latency_histogram(),
                recent: latency_histogram(),
            }),
        })
    }

    /// Counts operations and their bytes.
    pub fn add(&self, count: u64, bytes: u64) {
        self.count.fetch_add(count, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records the latency of one operation.
    pub fn record_latency(&self, wait: Duration) {
        let us = u64::try_from(wait.as_micros()).unwrap_or(MAX_LATENCY_US);
        let mut waits = self.waits.lock().unwrap_or_else(PoisonError::into_inner);
        waits.all.saturating_record(us);
        waits.recent.saturating_record(us);
    }

    /// Counts failures.
    pub fn failed(&self, count: u64) {
        self.failed.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the number of operations so far.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes so far.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of failures so far.
    pub fn failures(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Returns a histogram of all latencies so far.
    pub fn waits(&self) -> Histogram<u64> {
        self.waits.lock().unwrap_or_else(PoisonError::into_inner).all.clone()
    }

    fn take_recent(&self) -> Histogram<u64> {
        let mut waits = self.waits.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = waits.recent.clone();
        waits.recent.reset();
        recent
    }
}

/// Returns an empty histogram of latencies in microseconds.
pub fn latency_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, MAX_LATENCY_US, SIGNIFICANT_DIGITS)
        .expect("the bounds are in order and the digits at most five")
}

/// Sleeps until `due`, with a precision of tens of microseconds; the runtime's timers are a hundred
/// times coarser. Blocks the thread, so call it only from tasks that have their own thread.
pub fn wait_until(due: tokio::time::Instant) {
    let left = due.saturating_duration_since(tokio::time::Instant::now());
    if !left.is_zero() {
        std::thread::sleep(left);
    }
}

/// Runs a task that blocks its thread.
pub async fn on_own_thread<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> std::io::Result<T> {
    let runtime = tokio::runtime::Handle::current();
    let ended = tokio::task::spawn_blocking(move || runtime.block_on(task)).await;
    ended.map_err(std::io::Error::other)
}

/// Prints progress every second if standard error is a terminal. Stops when dropped.
pub struct ProgressLine(Option<AbortHandle>);

impl ProgressLine {
    /// Starts printing a meter's progress.
    pub fn show(meter: &Arc<BenchMeter>, quiet: bool) -> Self {
        if quiet || !std::io::stderr().is_terminal() {
            return Self(None);
        }
        let meter = Arc::clone(meter);
        let task = spawn(async move {
            let began = Instant::now();
            let mut second = tokio::time::interval(Duration::from_secs(1));
            second.tick().await;
            let (mut count, mut bytes) = (meter.count(), meter.bytes());
            loop {
                second.tick().await;
                let (now, now_bytes) = (meter.count(), meter.bytes());
                let line = line(began, now - count, now_bytes - bytes, &meter);
                (count, bytes) = (now, now_bytes);
                // The benchmark continues even if progress cannot be printed.
                let _ = write!(std::io::stderr(), "\r\x1b[K{line}");
            }
        });
        Self(Some(task.abort_handle()))
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

fn line(began: Instant, count: u64, bytes: u64, meter: &BenchMeter) -> String {
    let recent = meter.take_recent();
    let mut line = format!(
        "{:>4} s  {:>11}/s  {:>10}/s",
        began.elapsed().as_secs(),
        format_count(count as i64),
        format_bytes(bytes as i64)
    );
    if !recent.is_empty() {
        let ms = |quantile| recent.value_at_quantile(quantile) as f64 / 1e3;
        let (p50, p99, max) = (ms(0.5), ms(0.99), recent.max() as f64 / 1e3);
        line.push_str(&format!("  p50 {p50:.2} ms  p99 {p99:.2} ms  max {max:.2} ms"));
    }
    match meter.failures() {
        0 => line,
        failures => format!("{line}  {failures} failed"),
    }
}
