//! The meter of clients that share a quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use milena_cluster::quota::{QuotaKind, QuotaMeter, QuotaRule};
use milena_cluster::time::MonotonicTime;
use parking_lot::Mutex;

use crate::system::log_suppressor::LogSuppressor;
use crate::telemetry::scrape::state::ThrottledClient;

/// Users and client ids are kept up to this length, for metrics and the log.
const NAME_CHARS: usize = 100;
/// How long metrics name a client after its last wait.
const NAMED_FOR: Duration = Duration::from_secs(60);

/// The owner of a meter. A name is `None` if the quota does not depend on it.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct MeterOwner<'a> {
    pub(super) kind: QuotaKind,
    pub(super) user: Option<&'a str>,
    pub(super) client_id: Option<&'a str>,
}

/// The meter of clients that share a quota.
#[derive(Debug)]
pub(super) struct ClientMeter {
    pub(super) kind: QuotaKind,
    user: Option<Box<str>>,
    client_id: Option<Box<str>>,
    /// The limit under which the meter counts, as bits of an `f64`.
    per_second: AtomicU64,
    pub(super) used: AtomicMeter,
    last_wait_ms: AtomicU64,
    last_wait_at: AtomicU64,
    episode: Mutex<LogSuppressor>,
}

#[derive(Debug, Default)]
pub(super) struct AtomicMeter(AtomicU64);

impl ClientMeter {
    pub(super) fn new(owner: MeterOwner<'_>) -> Arc<Self> {
        let kept = |name: &str| name.chars().take(NAME_CHARS).collect::<String>().into();
        Arc::new(Self {
            kind: owner.kind,
            user: owner.user.map(kept),
            client_id: owner.client_id.map(kept),
            per_second: AtomicU64::new(0),
            used: AtomicMeter::default(),
            last_wait_ms: AtomicU64::new(0),
            last_wait_at: AtomicU64::new(0),
            episode: Mutex::default(),
        })
    }

    /// Resets the meter when the limit changes: a heavily throttled client may have been given a
    /// higher limit for exactly that reason.
    pub(super) fn count_under(&self, per_second: f64) {
        let is_shared_by_others = self.user.is_none() && self.client_id.is_none();
        let bits = per_second.to_bits();
        if self.per_second.load(Ordering::Relaxed) != bits && !is_shared_by_others {
            self.per_second.store(bits, Ordering::Relaxed);
            self.used.store(QuotaMeter::default());
        }
    }

    /// Records that the client is throttled. Returns true if that should be logged.
    pub(super) fn note_wait(&self, wait_ms: u64, now: MonotonicTime) -> bool {
        self.last_wait_ms.store(wait_ms, Ordering::Relaxed);
        self.last_wait_at.store(now.0, Ordering::Relaxed);
        self.episode.lock().is_news()
    }

    pub(super) fn log_wait(&self, wait_ms: u64) {
        info!(
            quota = self.kind.key(),
            limit = f64::from_bits(self.per_second.load(Ordering::Relaxed)),
            user = ?self.user.as_deref().unwrap_or_default(),
            client_id = ?self.client_id.as_deref().unwrap_or_default(),
            wait_ms,
            "a client has exceeded its quota and is throttled"
        );
    }

    /// Describes the client, if it was throttled in the last minute.
    pub(super) fn throttled(&self, now: MonotonicTime) -> Option<ThrottledClient> {
        let wait = Duration::from_millis(self.last_wait_ms.load(Ordering::Relaxed));
        let at = MonotonicTime(self.last_wait_at.load(Ordering::Relaxed));
        (!wait.is_zero() && now.since(at.plus(wait)) < NAMED_FOR).then(|| ThrottledClient {
            kind: self.kind,
            user: self.user.as_deref().unwrap_or_default().to_owned(),
            client_id: self.client_id.as_deref().unwrap_or_default().to_owned(),
            wait,
        })
    }
}

impl AtomicMeter {
    pub(super) fn load(&self) -> QuotaMeter {
        QuotaMeter(self.0.load(Ordering::Relaxed))
    }

    pub(super) fn store(&self, used: QuotaMeter) {
        self.0.store(used.0, Ordering::Relaxed);
    }

    /// Charges an amount and returns the resulting throttle time.
    pub(super) fn charge(&self, now: MonotonicTime, amount: f64, rule: &QuotaRule) -> Duration {
        let mut after = QuotaMeter::default();
        let _ = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            after = QuotaMeter(used).charge(now, amount, rule);
            Some(after.0)
        });
        after.wait(now, rule)
    }

    /// Charges an amount if it fits. Otherwise fails with the time until it does.
    pub(super) fn charge_within(
        &self,
        now: MonotonicTime,
        amount: f64,
        rule: &QuotaRule,
    ) -> Result<(), Duration> {
        let mut wait = Duration::ZERO;
        let charged = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            let after = QuotaMeter(used).charge(now, amount, rule);
            wait = after.wait(now, rule);
            wait.is_zero().then_some(after.0)
        });
        charged.map(drop).map_err(|_| wait)
    }
}
