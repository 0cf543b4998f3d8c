//! Sessions and the clock by which they expire.
//!
//! That clock runs only while the leader can commit. A leader that is frozen, or cut off from the
//! other replicas, therefore does not count the outage against its clients.

use std::collections::BTreeMap;

use crate::wire::PASSWORD_BYTES;

/// The durable part of a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionTerms {
    pub timeout_ms: i32,
    pub password: [u8; PASSWORD_BYTES],
}

impl SessionTerms {
    /// Compares passwords in constant time.
    pub fn accepts(&self, password: &[u8]) -> bool {
        let difference = self.password.iter().zip(password).fold(0, |bits, (a, b)| bits | (a ^ b));
        password.len() == PASSWORD_BYTES && difference == 0
    }
}

pub(crate) struct Session {
    pub terms: SessionTerms,
    /// On the session clock.
    deadline_ms: u64,
    pub connection: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Sessions {
    by_id: BTreeMap<i64, Session>,
    clock_ms: u64,
    /// The driver's time when the clock was last advanced, and until which it may run.
    advanced_at_ms: u64,
    runs_until_ms: u64,
    /// No session has an earlier deadline.
    earliest_deadline_ms: u64,
}

impl Sessions {
    /// Adds or replaces a session, which expires after its timeout and `grace_ms`.
    pub fn insert(&mut self, id: i64, terms: SessionTerms, connection: Option<u64>, grace_ms: u64) {
        let deadline_ms = self.clock_ms + u64::from(terms.timeout_ms.unsigned_abs()) + grace_ms;
        self.earliest_deadline_ms = self.earliest_deadline_ms.min(deadline_ms);
        self.by_id.insert(id, Session { terms, deadline_ms, connection });
    }

    pub fn remove(&mut self, id: i64) -> Option<Session> {
        self.by_id.remove(&id)
    }

    pub fn get(&self, id: i64) -> Option<&Session> {
        self.by_id.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (i64, &Session)> {
        self.by_id.iter().map(|(id, session)| (*id, session))
    }

    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    pub fn renew(&mut self, id: i64) {
        self.renew_with_grace(id, 0);
    }

    pub fn renew_with_grace(&mut self, id: i64, grace_ms: u64) {
        if let Some(session) = self.by_id.get_mut(&id) {
            let timeout_ms = u64::from(session.terms.timeout_ms.unsigned_abs());
            session.deadline_ms = session.deadline_ms.max(self.clock_ms + timeout_ms + grace_ms);
        }
    }

    pub fn detach(&mut self, id: i64) {
        if let Some(session) = self.by_id.get_mut(&id) {
            session.connection = None;
        }
    }

    /// Advances the clock by the part of the elapsed time in which it was allowed to run.
    pub fn advance(&mut self, now_ms: u64) {
        self.clock_ms += now_ms.min(self.runs_until_ms).saturating_sub(self.advanced_at_ms);
        self.advanced_at_ms = self.advanced_at_ms.max(now_ms);
    }

    pub fn run_clock_until(&mut self, until_ms: u64) {
        self.runs_until_ms = until_ms;
    }

    /// Returns the sessions whose deadline has passed. The caller must remove them.
    pub fn expired(&mut self) -> Vec<i64> {
        let mut expired = Vec::new();
        if self.clock_ms > self.earliest_deadline_ms {
            self.earliest_deadline_ms = u64::MAX;
            for (id, session) in &self.by_id {
                if session.deadline_ms < self.clock_ms {
                    expired.push(*id);
                } else {
                    self.earliest_deadline_ms = self.earliest_deadline_ms.min(session.deadline_ms);
                }
            }
        }
        expired
    }

    /// Panics if [`Self::expired`] could miss a session.
    pub fn check_invariants(&self) {
        for (id, session) in &self.by_id {
            assert!(self.earliest_deadline_ms <= session.deadline_ms, "{id} would expire late");
        }
    }
}
