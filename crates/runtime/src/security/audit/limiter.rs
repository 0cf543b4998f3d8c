//! Limits the events that a client can cause at will. Each source has its own allowance, so that
//! it cannot silence another, and every event that is not logged is counted.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

/// How long an event is not logged again.
const QUIET_TIME: Duration = Duration::from_secs(60);
/// The most different events of one source that are logged within that time.
pub const MAX_EVENTS_PER_SOURCE: usize = 100;
/// The most sources. Events of further ones are only counted.
const MAX_SOURCES: usize = 2000;

/// Who is charged for an event.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventSource {
    Principal(String),
    /// The network of an unauthenticated client, which can claim any name.
    Network(IpAddr),
}

/// What to do with an event.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Log {
        /// How often it was suppressed since it was last logged.
        repeated: u64,
    },
    /// Suppress it, because the same event was logged recently.
    Repeated,
    /// Drop it, because its source has used up its allowance.
    OverLimit,
}

/// Events that no logged event accounts for.
#[derive(Debug, PartialEq, Eq)]
pub struct Summary {
    /// Their source and its latest address; none for the sources that did not fit.
    pub source: Option<(EventSource, IpAddr)>,
    /// Their number.
    pub count: u64,
}

/// The recent events of each source.
#[derive(Debug, Default)]
pub struct EventLimiter {
    sources: BTreeMap<EventSource, SourceEvents>,
    untracked: u64,
}

#[derive(Debug)]
struct SourceEvents {
    address: IpAddr,
    /// By the hash of the event.
    logged: BTreeMap<u64, LoggedEvent>,
    unreported: u64,
}

#[derive(Debug)]
struct LoggedEvent {
    at: Instant,
    repeated: u64,
}

impl EventLimiter {
    /// Counts an event, given as a hash of its fields.
    pub fn admit(
        &mut self,
        source: EventSource,
        address: IpAddr,
        event: u64,
        now: Instant,
    ) -> Verdict {
        if self.sources.len() >= MAX_SOURCES && !self.sources.contains_key(&source) {
            self.untracked += 1;
            return Verdict::OverLimit;
        }
        let new = || SourceEvents { address, logged: BTreeMap::new(), unreported: 0 };
        let events = self.sources.entry(source).or_insert_with(new);
        events.address = address;
        if let Some(logged) = events.logged.get_mut(&event) {
            if now.saturating_duration_since(logged.at) < QUIET_TIME {
                logged.repeated += 1;
                return Verdict::Repeated;
            }
            logged.at = now;
            return Verdict::Log { repeated: std::mem::take(&mut logged.repeated) };
        }
        if events.logged.len() >= MAX_EVENTS_PER_SOURCE {
            events.unreported += 1;
            return Verdict::OverLimit;
        }
        events.logged.insert(event, LoggedEvent { at: now, repeated: 0 });
        Verdict::Log { repeated: 0 }
    }

    /// Forgets old events, and returns what has not been reported.
    pub fn sweep(&mut self, now: Instant) -> Vec<Summary> {
        let mut summaries = Vec::new();
        self.sources.retain(|source, events| {
            let mut count = std::mem::take(&mut events.unreported);
            events.logged.retain(|_, logged| {
                // The next occurrence reports the repetitions, if it comes soon.
                let kept_for = if logged.repeated == 0 { QUIET_TIME } else { QUIET_TIME * 3 / 2 };
                let is_kept = now.saturating_duration_since(logged.at) < kept_for;
                count += if is_kept { 0 } else { logged.repeated };
                is_kept
            });
            if count > 0 {
                summaries.push(Summary { source: Some((source.clone(), events.address)), count });
            }
            !events.logged.is_empty()
        });
        if self.untracked > 0 {
            summaries.push(Summary { source: None, count: std::mem::take(&mut self.untracked) });
        }
        summaries
    }

    /// Whether there is nothing to sweep.
    pub fn is_empty(&self) -> bool {
        self.sources.is_empty() && self.untracked == 0
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const FIRST: Verdict = Verdict::Log { repeated: 0 };

    fn user(name: &str) -> EventSource {
        EventSource::Principal(name.to_owned())
    }

    #[test]
    fn a_repeated_event_is_logged_once_a_minute() {
        let (mut limiter, start) = (EventLimiter::default(), Instant::now());
        let verdicts = [0, 1, 59, 60]
            .map(|second| limiter.admit(user("a"), HOST, 7, start + Duration::from_secs(second)));
        let again = Verdict::Log { repeated: 2 };
        assert_eq!(verdicts, [FIRST, Verdict::Repeated, Verdict::Repeated, again]);
    }

    #[test]
    fn a_flood_is_summarized_and_silences_only_its_source() {
        let (mut limiter, now) = (EventLimiter::default(), Instant::now());
        let logged = (0..1000).filter(|event| limiter.admit(user("a"), HOST, *event, now) == FIRST);
        assert_eq!(logged.count(), MAX_EVENTS_PER_SOURCE);
        assert_eq!(limiter.admit(user("b"), HOST, 999, now), FIRST);
        assert_eq!(limiter.sweep(now), [Summary { source: Some((user("a"), HOST)), count: 900 }]);
        assert!(limiter.sweep(now + QUIET_TIME).is_empty() && limiter.is_empty());
    }

    #[test]
    fn repetitions_that_stop_are_summarized() {
        let (mut limiter, now) = (EventLimiter::default(), Instant::now());
        for _ in 0..4 {
            limiter.admit(user("a"), HOST, 7, now);
        }
        let summary = Summary { source: Some((user("a"), HOST)), count: 3 };
        assert_eq!(limiter.sweep(now + QUIET_TIME * 2), [summary]);
    }

    #[test]
    fn sources_beyond_the_limit_are_counted() {
        let (mut limiter, now) = (EventLimiter::default(), Instant::now());
        for name in 0..MAX_SOURCES + 5 {
            limiter.admit(user(&name.to_string()), HOST, 7, now);
        }
        assert_eq!(limiter.sweep(now), [Summary { source: None, count: 5 }]);
    }
}
