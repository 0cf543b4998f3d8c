//! Client throttling: measures a request's handling time and applies the delay for exceeded quotas.
//!
//! The response is sent immediately and carries the throttle time. The connection is then muted for
//! that long (KIP-219).

use std::pin::Pin;
use std::time::{Duration, Instant};

use milena_cluster::quota::QuotaKind;
use milena_protocol::api::ApiKey;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::request::api_table::{self, RespondingNode};
use milena_runtime::system::blocking::run_in_place_if;

use crate::broker::Subsystems;

/// How long a request keeps a processor busy, measured only if a quota limits that. Time on the
/// threads for blocking work is not included.
#[derive(Debug)]
pub struct HandlingTime {
    spent: Option<Duration>,
    /// Whether the worker's other tasks move to another thread during the work.
    is_costly: bool,
}

/// The size from which a request may have enough items for its handler to take milliseconds.
const COSTLY_FROM_BYTES: usize = 32 * 1024;

impl HandlingTime {
    /// Starts measuring, if a quota requires it.
    pub fn new(broker: &Subsystems) -> Self {
        let is_needed = broker.limits.quotas().are_limited(QuotaKind::Request);
        Self { spent: is_needed.then_some(Duration::ZERO), is_costly: false }
    }

    /// As [`Self::new`], and keeps a large request from stalling other connections.
    pub fn of_request(broker: &Subsystems, context: &RequestContext) -> Self {
        Self { is_costly: context.frame_bytes >= COSTLY_FROM_BYTES, ..Self::new(broker) }
    }

    /// Measures nothing: the request costs no time.
    pub fn free() -> Self {
        Self { spent: None, is_costly: false }
    }

    /// The time so far in the unit of `request_percentage`: one second is 100.
    pub fn percent_seconds(&self) -> f64 {
        self.spent.unwrap_or_default().as_secs_f64() * 100.0
    }

    /// Adds the time of a piece of work.
    #[inline]
    pub fn run<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let is_costly = self.is_costly;
        self.measure(|| run_in_place_if(is_costly, work))
    }

    /// As [`Self::run`], for a handler that decides itself what is costly.
    #[inline(always)]
    pub fn measure<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let _stopwatch = self.spent.as_mut().map(|spent| Stopwatch(spent, Instant::now()));
        work()
    }

    /// Runs a future, and adds the time in which it did not wait.
    pub fn drive<F: Future + Unpin>(&mut self, mut future: F) -> impl Future<Output = F::Output> {
        std::future::poll_fn(move |context| self.run(|| Pin::new(&mut future).poll(context)))
    }
}

/// Adds the time since an instant to a sum when it is dropped.
struct Stopwatch<'a>(&'a mut Duration, Instant);

impl Drop for Stopwatch<'_> {
    fn drop(&mut self) {
        *self.0 += self.1.elapsed();
    }
}

/// Charges a request's handling time to its client's quota. If that or the response calls for
/// throttling, sets the response's throttle time and mutes the client's connection.
pub fn charge_handling(
    broker: &Subsystems,
    context: &RequestContext,
    error: ErrorCode,
    throttle_time_ms: Option<&mut i32>,
    time: &HandlingTime,
) {
    let reported_ms = throttle_time_ms.as_deref().copied().unwrap_or(0);
    if reported_ms <= 0 && time.spent.is_none() {
        return;
    }
    let reported = Duration::from_millis(u64::try_from(reported_ms).unwrap_or(0));
    let is_denied = error == ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    let spent = time.spent.filter(|_| is_denied || !is_between_nodes(context.api));
    let own = spent.map_or(Duration::ZERO, |spent| {
        let quota = broker.limits.quotas().find(QuotaKind::Request, context);
        quota.map_or(Duration::ZERO, |quota| quota.charge(spent.as_secs_f64() * 100.0))
    });
    let wait = reported.max(own);
    if wait.is_zero() {
        return;
    }
    if let Some(reported_ms) = throttle_time_ms {
        *reported_ms = millis(wait);
    }
    // The connection of a forwarded request belongs to a broker, which mutes the client itself.
    if !context.peer.is_forwarded {
        context.peer.muted.extend(wait);
    }
}

/// Charges the bytes of a produce, and mutes the client's connection if it is throttled. Returns
/// the throttle time for the response.
pub fn charge_produce(broker: &Subsystems, context: &RequestContext) -> i32 {
    let quota = broker.limits.quotas().find(QuotaKind::Produce, context);
    let Some(quota) = quota else { return 0 };
    let wait = quota.charge(context.frame_bytes as f64);
    if !wait.is_zero() {
        context.peer.muted.extend(wait);
    }
    millis(wait)
}

/// Converts a throttle time to the milliseconds used in responses.
pub fn millis(wait: Duration) -> i32 {
    i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
}

/// Whether only nodes of the cluster may send such requests. They have no quota for handling time.
fn is_between_nodes(api: ApiKey) -> bool {
    api == ApiKey::WriteTxnMarkers
        || api_table::find(api).is_some_and(|api| api.handled_by == RespondingNode::Controller)
}
