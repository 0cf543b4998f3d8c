//! A record of a queue. Its value tells the workers of every language what to do with it.

use milena_seeds::Rng;

/// The largest limit, so that faults do not use up the attempts of an ordinary job.
pub const DELIVERY_LIMIT: i16 = 25;
/// The lock duration of every group.
pub const LOCK_MS: u64 = 2000;
const KEYS: u64 = 20;

/// What a worker does with a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    Accept,
    Release,
    Reject,
    /// It sends no acknowledgement.
    Abandon,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    pub serial: u64,
    /// The length of the key, which repeats `k`.
    pub key: Option<u8>,
    /// The delivery time in milliseconds since the Unix epoch, or 0.
    pub due_ms: u64,
    /// How many deliveries are released before `outcome` applies.
    pub releases: i16,
    pub outcome: Action,
}

impl Action {
    pub fn name(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::Abandon => "abandon",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Accept, Self::Release, Self::Reject, Self::Abandon];
        all.into_iter().find(|action| action.name() == name)
    }

    pub fn finishes(self) -> bool {
        matches!(self, Self::Accept | Self::Reject)
    }
}

impl Job {
    /// Draws a job. Without `now_ms`, it has no delivery time.
    pub fn draw(random: &mut Rng, now_ms: Option<u64>) -> Self {
        let due_ms = now_ms.map_or(0, |now| match random.below(200) {
            0 => now + random.below(15_000),
            1..5 => now - random.below(1_000),
            5..40 => now + random.below(3_000),
            _ => 0,
        });
        let releases = match random.below(500) {
            0..2 => DELIVERY_LIMIT,
            2..12 => 3,
            12..50 => 1,
            _ => 0,
        };
        let key = (!random.one_in(10)).then(|| random.below(KEYS) as u8);
        let outcome = if random.one_in(20) { Action::Reject } else { Action::Accept };
        Self { serial: random.draw(), key, due_ms, releases, outcome }
    }

    pub fn parse(key: Option<&str>, value: &str) -> Option<Self> {
        let mut fields = value.splitn(4, ':');
        let job = Self {
            serial: fields.next()?.parse().ok()?,
            key: key.map(|key| key.len() as u8),
            due_ms: fields.next()?.parse().ok()?,
            releases: fields.next()?.parse().ok()?,
            outcome: Action::parse(fields.next()?)?,
        };
        (job.key_text().as_deref() == key).then_some(job)
    }

    pub fn key_text(&self) -> Option<String> {
        self.key.map(|length| "k".repeat(length.into()))
    }

    pub fn value(&self) -> String {
        format!("{}:{}:{}:{}", self.serial, self.due_ms, self.releases, self.outcome.name())
    }

    pub fn action(&self, delivery_count: i16) -> Action {
        if delivery_count <= self.releases { Action::Release } else { self.outcome }
    }

    /// Returns whether it is released until the broker gives up.
    pub fn is_poison(&self) -> bool {
        self.releases >= DELIVERY_LIMIT
    }
}
