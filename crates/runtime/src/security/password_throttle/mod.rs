//! Limits how fast a client can try wrong passwords, however many connections it opens.
//!
//! A delayed response alone does not, because a correct password is accepted at once. So an attempt
//! needs a permit before its password is checked, and returns it if the password was correct.
//!
//! Permits belong to a client's network, never to a user alone, so a user cannot be locked out from
//! elsewhere. A user who has authenticated from a network is not affected by wrong passwords for
//! other users from there.
//!
//! Within a network, an attempt that resembles a recent failure cannot take the last permits. So
//! applications that keep retrying an outdated password, however many, leave some for the others,
//! while the rate of guesses stays the same. A password that is known to be correct must not skip
//! the limits: the wait would then reveal every wrong guess without counting it.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Mutex as FairMutex;
use tokio::time::{Instant, sleep_until, timeout};

use super::origin::network_of;

/// The limit for one user from one network.
const PER_USER: Limit = Limit { burst: 10, reserved: 2, delays_per_failure: 10 };
/// The limit for all users from one network.
const PER_NETWORK: Limit = Limit { burst: 100, reserved: 10, delays_per_failure: 1 };
/// The most entries in each table. Further clients are not tracked, and so not locked out.
const MAX_ENTRIES: usize = 50_000;
/// How long a user is exempt from [`PER_NETWORK`] after authenticating.
const TRUST_TIME: Duration = Duration::from_secs(24 * 3600);
/// How long the traits of a failed attempt are remembered.
const SUSPICION_TIME: Duration = Duration::from_secs(600);
/// How long an attempt waits for a permit.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// How often it checks whether attempts in progress have returned theirs.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How often expired entries are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
struct Limit {
    /// The failures that are possible at once.
    burst: u32,
    /// How many of those an attempt cannot use, for each trait that it shares with a failure.
    reserved: u32,
    /// The time after which a failure is forgiven, in multiples of the configured delay.
    delays_per_failure: u32,
}

/// What is known about an attempt before its password is checked.
#[derive(Clone, Copy)]
pub struct PasswordAttempt<'a> {
    /// The user that the client claims to be.
    pub user: &'a str,
    /// What the client calls itself: its client id or its `User-Agent`.
    pub client: &'a [u8],
    /// Bytes that are the same whenever the password is. SCRAM has none.
    pub secret: Option<&'a [u8]>,
}

impl std::fmt::Debug for PasswordAttempt<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PasswordAttempt").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The failures and the attempts in progress of all clients.
#[derive(Debug)]
pub struct PasswordThrottle {
    delay: Duration,
    hasher: RandomState,
    tables: Mutex<ThrottleTables>,
}

/// The keys of an attempt in the tables: hashes under a key that only this process has.
#[derive(Clone, Copy, Debug)]
struct AttemptKeys {
    network: u64,
    /// The user on that network.
    user: u64,
    /// Two traits of that user's client, the more specific first: its password and its name, or
    /// else its name with and without digits, because many clients number their ids.
    traits: [u64; 2],
}

#[derive(Debug, Default)]
struct ThrottleTables {
    buckets: HashMap<u64, Bucket>,
    /// When a user last authenticated from a network.
    trusted: HashMap<u64, Instant>,
    /// When an attempt with a trait last failed.
    suspected: HashMap<u64, Instant>,
    /// For each user, the attempts that wait and share both traits with failures.
    queues: HashMap<u64, Arc<FairMutex<()>>>,
    swept_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// When all failures are forgiven.
    clear_at: Instant,
    in_progress: u32,
}

/// Allows one check of a password. It counts as a failure unless it is
/// [returned](PasswordPermit::succeeded), so disconnecting early gains nothing.
#[derive(Debug)]
pub struct PasswordPermit<'a> {
    throttle: &'a PasswordThrottle,
    keys: AttemptKeys,
    /// The buckets that it is taken from.
    charged: [Option<(u64, Limit)>; 2],
    has_succeeded: bool,
}

impl PasswordThrottle {
    /// `delay` is `connection.failed.authentication.delay.ms`; zero allows every attempt.
    pub fn new(delay: Duration) -> Self {
        Self { delay, hasher: RandomState::new(), tables: Mutex::default() }
    }

    /// Waits for a permit. None if there is none within five seconds.
    pub async fn acquire(
        &self,
        address: IpAddr,
        attempt: PasswordAttempt<'_>,
    ) -> Option<PasswordPermit<'_>> {
        let keys = self.keys(address, attempt);
        if let Ok(permit) = self.try_acquire(keys) {
            return Some(permit);
        }
        let queue = self.tables.lock().queue(keys);
        let waiting = async {
            // A correct password may be among these, so they take turns.
            let _turn = match &queue {
                Some(queue) => Some(queue.lock().await),
                None => None,
            };
            loop {
                match self.try_acquire(keys) {
                    Ok(permit) => return permit,
                    Err(retry_at) => sleep_until(retry_at).await,
                }
            }
        };
        timeout(MAX_WAIT, waiting).await.ok()
    }

    fn keys(&self, address: IpAddr, attempt: PasswordAttempt<'_>) -> AttemptKeys {
        let network = self.hasher.hash_one(network_of(address));
        let user = self.hasher.hash_one((network, attempt.user));
        let key = |kind: &str, bytes: &[u8]| self.hasher.hash_one((user, kind, bytes));
        let traits = match attempt.secret {
            Some(secret) => [key("secret", secret), key("name", attempt.client)],
            None => {
                let mut stem = attempt.client.to_vec();
                stem.retain(|byte| !byte.is_ascii_digit());
                [key("id", attempt.client), key("stem", &stem)]
            }
        };
        AttemptKeys { network, user, traits }
    }

    /// Takes a permit, or returns when to try again.
    fn try_acquire(&self, keys: AttemptKeys) -> Result<PasswordPermit<'_>, Instant> {
        let now = Instant::now();
        let mut tables = self.tables.lock();
        tables.sweep(now);
        let suspicion = tables.suspicion(keys);
        let is_trusted = tables.trusted.contains_key(&keys.user);
        let of_network = (!is_trusted).then_some((keys.network, PER_NETWORK));
        let charged = [Some((keys.user, PER_USER)), of_network].map(|bucket| {
            let is_tracked = |(key, _): &(u64, Limit)| {
                tables.buckets.len() < MAX_ENTRIES || tables.buckets.contains_key(key)
            };
            bucket.filter(|bucket| !self.delay.is_zero() && is_tracked(bucket))
        });
        for (key, limit) in charged.iter().flatten() {
            let Some(bucket) = tables.buckets.get(key) else { continue };
            let cost = self.delay * limit.delays_per_failure;
            let debt = bucket.clear_at.saturating_duration_since(now);
            let allowed = cost * (limit.burst - limit.reserved * suspicion - 1);
            if debt + cost * bucket.in_progress > allowed {
                return Err(now + debt.saturating_sub(allowed).max(RETRY_INTERVAL));
            }
        }
        for (key, _) in charged.iter().flatten() {
            let new = Bucket { clear_at: now, in_progress: 0 };
            tables.buckets.entry(*key).or_insert(new).in_progress += 1;
        }
        Ok(PasswordPermit { throttle: self, keys, charged, has_succeeded: false })
    }
}

impl ThrottleTables {
    /// How many traits an attempt shares with recent failures.
    fn suspicion(&self, keys: AttemptKeys) -> u32 {
        keys.traits.iter().map(|key| u32::from(self.suspected.contains_key(key))).sum()
    }

    fn is_repetition(&self, keys: AttemptKeys) -> bool {
        keys.traits.iter().all(|key| self.suspected.contains_key(key))
    }

    /// The queue in which an attempt waits, if it seems to repeat a failure.
    fn queue(&mut self, keys: AttemptKeys) -> Option<Arc<FairMutex<()>>> {
        let is_queued = self.is_repetition(keys) && self.queues.len() < MAX_ENTRIES;
        is_queued.then(|| self.queues.entry(keys.user).or_default().clone())
    }

    fn record_success(&mut self, keys: AttemptKeys, now: Instant) {
        // The other trait may still belong to clients that keep failing.
        self.suspected.remove(&keys.traits[0]);
        if self.trusted.len() < MAX_ENTRIES {
            self.trusted.insert(keys.user, now);
        }
    }

    fn record_failure(&mut self, keys: AttemptKeys, now: Instant) {
        for key in keys.traits {
            if self.suspected.len() < MAX_ENTRIES {
                self.suspected.insert(key, now);
            }
        }
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| now - at >= SWEEP_INTERVAL) {
            self.swept_at = Some(now);
            self.buckets.retain(|_, bucket| bucket.in_progress > 0 || bucket.clear_at > now);
            self.trusted.retain(|_, at| now - *at < TRUST_TIME);
            self.suspected.retain(|_, at| now - *at < SUSPICION_TIME);
            self.queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        }
    }
}

impl PasswordPermit<'_> {
    /// Returns the permit, because the password was correct.
    pub fn succeeded(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for PasswordPermit<'_> {
    fn drop(&mut self) {
        let (mut tables, now) = (self.throttle.tables.lock(), Instant::now());
        for (key, limit) in self.charged.iter().flatten() {
            let Some(bucket) = tables.buckets.get_mut(key) else { continue };
            bucket.in_progress -= 1;
            if !self.has_succeeded {
                let cost = self.throttle.delay * limit.delays_per_failure;
                bucket.clear_at = bucket.clear_at.max(now) + cost;
            }
        }
        match self.has_succeeded {
            true => tables.record_success(self.keys, now),
            false => tables.record_failure(self.keys, now),
        }
    }
}

#[cfg(test)]
mod tests;
