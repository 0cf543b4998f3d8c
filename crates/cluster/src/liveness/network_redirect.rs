//! Sends clients away from a broker whose own network is faulty. Their requests may never arrive
//! in full and so get no error, and the broker may be unable to fetch its own demotion.

use std::time::Duration;

use super::client_redirect::ClientService;
use crate::time::MonotonicTime;

/// The time that all brokers get to apply a demotion, before clients look for the new leaders.
const APPLY_TIME: Duration = Duration::from_millis(200);
/// Clients return until the demotion is committed, which may first take an election.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
const MAX_REPEATS: u32 = 3;

/// The redirect of one broker, for as long as a [`NetworkHold`](super::NetworkHold) blames it.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkRedirect {
    blamed_at: Option<MonotonicTime>,
    repeats: u32,
    is_complete: bool,
}

impl NetworkRedirect {
    /// `still_leads` returns whether the broker's metadata has it lead a partition that the hold
    /// moves. Returns what to serve, and whether to disconnect all clients.
    pub fn step(
        &mut self,
        now: MonotonicTime,
        still_leads: &dyn Fn() -> bool,
    ) -> (ClientService, bool) {
        let age = now.since(*self.blamed_at.get_or_insert(now));
        if self.is_complete || age < APPLY_TIME {
            return (ClientService::Full, false);
        }
        if !still_leads() {
            self.is_complete = true;
            return (ClientService::Full, true);
        }
        let is_due = self.repeats < MAX_REPEATS && age >= REPEAT_INTERVAL * (self.repeats + 1);
        self.repeats += u32::from(is_due);
        (ClientService::WithoutMetadata, is_due)
    }
}

#[cfg(test)]
mod tests {
    use super::ClientService::{Full, WithoutMetadata};
    use super::*;

    #[test]
    fn a_broker_names_no_leaders_until_it_has_applied_its_demotion() {
        let mut redirect = NetworkRedirect::default();
        for (at, still_leads, expected) in [
            (0, true, (Full, false)),
            (1000, true, (WithoutMetadata, true)),
            (1100, true, (WithoutMetadata, false)),
            (1200, false, (Full, true)),
            (9000, false, (Full, false)),
        ] {
            assert_eq!(redirect.step(MonotonicTime(at), &|| still_leads), expected, "at {at}");
        }
    }
}
