//! Admits the growth of coordinators' state.
//!
//! New state of a client must fit its budget. What existing members and running transactions need
//! may exceed the limit by a reserve, and so may requests of the cluster itself. A node that has
//! loaded more than its limit has the same reserve on top of that, so that it goes on serving.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{Growth, GrowthGate};
use milena_runtime::limits::state_budget::{Origin, StateBudget, StateBudgets};
use milena_runtime::security::Requester;

/// The reserve is half of the limit. Growth of more than this may use only half of the reserve, so
/// that large clients do not stop small ones.
const SMALL_BYTES: usize = 8 << 10;

#[derive(Debug)]
pub struct GrowthLimits {
    budgets: Arc<StateBudgets>,
    /// The bytes in use after the last load of a coordinator.
    loaded_bytes: [AtomicUsize; ClientState::ALL.len()],
}

impl GrowthLimits {
    pub fn new(budgets: Arc<StateBudgets>) -> Self {
        Self { budgets, loaded_bytes: Default::default() }
    }

    pub fn budget(&self, state: ClientState) -> &StateBudget {
        self.budgets.of(state)
    }

    /// Returns the gate for a client's request, or for one of the cluster itself.
    pub fn gate<'a>(&'a self, origin: Option<Origin<'a>>) -> OriginGate<'a> {
        OriginGate { limits: self, origin }
    }

    pub(super) fn note_loaded(&self, state: ClientState) {
        let used_bytes = self.budget(state).level().used_bytes;
        self.loaded_bytes[state as usize].store(used_bytes, Ordering::Relaxed);
    }

    fn has_reserve(&self, state: ClientState, bytes: usize) -> bool {
        let level = self.budget(state).level();
        let loaded_bytes = self.loaded_bytes[state as usize].load(Ordering::Relaxed);
        let reserve = level.limit_bytes / if bytes > SMALL_BYTES { 4 } else { 2 };
        let ceiling = level.limit_bytes.max(loaded_bytes).saturating_add(reserve);
        level.used_bytes.saturating_add(bytes) <= ceiling
    }
}

#[derive(Clone, Copy, Debug)]
pub struct OriginGate<'a> {
    limits: &'a GrowthLimits,
    origin: Option<Origin<'a>>,
}

impl GrowthGate for OriginGate<'_> {
    fn admit(&self, state: ClientState, growth: Growth, bytes: usize) -> Result<(), String> {
        let may_use_reserve = growth == Growth::Ongoing || self.origin.is_none();
        if bytes == 0 || may_use_reserve && self.limits.has_reserve(state, bytes) {
            return Ok(());
        }
        // Beyond the reserve the budget rejects any origin, and counts that.
        let nobody = Requester::anonymous(Ipv4Addr::UNSPECIFIED.into());
        let origin = self.origin.unwrap_or(Origin { requester: &nobody, client_id: "" });
        self.limits.budget(state).admit(&origin, bytes).map_err(|refusal| refusal.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATE: ClientState = ClientState::Members;

    #[test]
    fn ongoing_work_has_a_reserve_above_the_limit_or_above_what_was_loaded() {
        let limits = GrowthLimits::new(Arc::new(StateBudgets::new(2 << 20)));
        let (meter, limit) =
            (limits.budget(STATE).meter(), limits.budget(STATE).level().limit_bytes);
        let requester = Requester::anonymous(Ipv4Addr::LOCALHOST.into());
        let gate = limits.gate(Some(Origin { requester: &requester, client_id: "app" }));
        let admitted = |used_bytes| {
            meter.set(used_bytes);
            [
                (Growth::New, 1),
                (Growth::Ongoing, SMALL_BYTES + 1),
                (Growth::Ongoing, 1),
                (Growth::New, 0),
            ]
            .map(|(growth, bytes)| gate.admit(STATE, growth, bytes).is_ok())
        };
        assert_eq!(admitted(limit - 1), [true; 4]);
        assert_eq!(admitted(limit), [false, true, true, true]);
        assert_eq!(admitted(limit + 1), [true; 4], "the budget's reserve for small origins");
        assert_eq!(admitted(limit + limit / 2 - 1), [false, false, true, true]);
        assert_eq!(admitted(limit + limit / 2), [false, false, false, true]);
        meter.set(3 * limit);
        limits.note_loaded(STATE);
        assert_eq!(admitted(3 * limit), [false, true, true, true]);
        assert_eq!(admitted(4 * limit), [false, false, false, true]);
    }
}
