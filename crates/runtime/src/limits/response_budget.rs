//! One bound for the large responses that clients have not read yet.
//!
//! A response exists before its size is known, so it cannot wait for memory. Instead the oldest
//! responses are evicted, with their connections: clients that stop reading cannot keep others
//! from being served.
//!
//! Views of mapped segments are not counted, because the kernel can reclaim their pages. Responses
//! for other nodes have a separate budget, so that clients cannot evict them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Smaller responses are not counted. The limit on connections bounds them.
pub const MIN_COUNTED_BYTES: usize = 64 << 10;
/// Why a connection is closed, for the log.
pub const EVICTED: &str =
    "it had the oldest unread response when milena.queued.max.response.bytes was exceeded";

/// The memory that unread responses may hold together.
#[derive(Debug)]
pub struct ResponseBudget {
    limit_bytes: usize,
    state: Mutex<HeldResponses>,
}

#[derive(Debug, Default)]
struct HeldResponses {
    /// Size and eviction signal, the oldest first.
    by_age: BTreeMap<u64, (usize, Arc<Notify>)>,
    total_bytes: usize,
    next_id: u64,
}

/// A response that counts towards the budget until it is dropped.
#[derive(Debug)]
pub struct HeldResponse {
    budget: Arc<ResponseBudget>,
    id: u64,
}

impl ResponseBudget {
    pub fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, state: Mutex::default() }
    }

    /// Counts a response, and evicts older ones until it fits or is the only one. The caller must
    /// close the connection when `evicted` is notified.
    #[must_use]
    pub fn hold(self: &Arc<Self>, bytes: usize, evicted: &Arc<Notify>) -> HeldResponse {
        let mut state = self.state.lock();
        while state.total_bytes + bytes > self.limit_bytes
            && let Some((_, (oldest_bytes, oldest))) = state.by_age.pop_first()
        {
            state.total_bytes -= oldest_bytes;
            // A connection may hold several parts of one response.
            if !Arc::ptr_eq(&oldest, evicted) {
                oldest.notify_one();
            }
        }
        let id = state.next_id;
        state.next_id += 1;
        state.total_bytes += bytes;
        state.by_age.insert(id, (bytes, evicted.clone()));
        assert!(state.total_bytes <= self.limit_bytes.max(bytes), "the budget is exceeded");
        HeldResponse { budget: self.clone(), id }
    }
}

impl Drop for HeldResponse {
    fn drop(&mut self) {
        let mut state = self.budget.state.lock();
        if let Some((bytes, _)) = state.by_age.remove(&self.id) {
            state.total_bytes -= bytes;
        }
        assert!(state.total_bytes == 0 || !state.by_age.is_empty(), "bytes without a response");
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    fn is_evicted(signal: &Arc<Notify>) -> bool {
        pin!(signal.notified()).enable()
    }

    #[test]
    fn only_the_oldest_unread_responses_are_evicted() {
        let budget = Arc::new(ResponseBudget::new(100));
        let signals: [Arc<Notify>; 4] = Default::default();
        drop(budget.hold(90, &signals[0]));
        let _held: Vec<_> = signals[1..].iter().map(|signal| budget.hold(40, signal)).collect();
        assert_eq!(signals.each_ref().map(is_evicted), [false, true, false, false]);
    }

    #[test]
    fn a_response_above_the_budget_is_sent_alone() {
        let budget = Arc::new(ResponseBudget::new(100));
        let signals: [Arc<Notify>; 2] = Default::default();
        let _held = [budget.hold(10, &signals[0]), budget.hold(500, &signals[1])];
        assert_eq!(signals.each_ref().map(is_evicted), [true, false]);
    }
}
