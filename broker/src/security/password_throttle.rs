//! Limits how fast a client can try wrong passwords, however many connections it opens.
//!
//! A delayed response alone does not, because a correct password is accepted at once. So an attempt
//! needs a permit before its password is checked, and returns it if the password was correct.
//!
//! Permits belong to a client's network, never to a user alone: nobody can lock a user out from
//! elsewhere. A user who has authenticated from a network is not affected by wrong passwords for
//! other users from there.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::origin::network_of;

/// The limit for one user from one network.
const PER_USER: Limit = Limit { burst: 10, delays_per_failure: 10 };
/// The limit for all users from one network.
const PER_NETWORK: Limit = Limit { burst: 100, delays_per_failure: 1 };
/// The most entries in each table. Further clients are not tracked, and so not locked out.
const MAX_ENTRIES: usize = 50_000;
/// How long a user is exempt from [`PER_NETWORK`] after authenticating.
const TRUST_TIME: Duration = Duration::from_secs(24 * 3600);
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
    /// The time after which a failure is forgiven, in multiples of the configured delay.
    delays_per_failure: u32,
}

/// The failures and the attempts in progress of all clients.
#[derive(Debug)]
pub struct PasswordThrottle {
    delay: Duration,
    hasher: RandomState,
    tables: Mutex<ThrottleTables>,
}

/// Keys are hashes of a network, or of a network and a user.
#[derive(Debug, Default)]
struct ThrottleTables {
    buckets: HashMap<u64, Bucket>,
    /// When a user last authenticated from a network.
    trusted: HashMap<u64, Instant>,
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
    user_key: u64,
    /// The buckets that it is taken from.
    charged: [Option<(u64, Limit)>; 2],
    has_succeeded: bool,
}

impl PasswordThrottle {
    /// `delay` is `connection.failed.authentication.delay.ms`; zero allows every attempt.
    #[must_use]
    pub fn new(delay: Duration) -> Self {
        Self { delay, hasher: RandomState::new(), tables: Mutex::default() }
    }

    /// Waits for a permit. None if there is none within five seconds.
    pub async fn acquire(&self, address: IpAddr, user: &str) -> Option<PasswordPermit<'_>> {
        let deadline = Instant::now() + MAX_WAIT;
        loop {
            match self.try_acquire(address, user) {
                Ok(permit) => return Some(permit),
                Err(_) if Instant::now() >= deadline => return None,
                Err(retry_at) => sleep_until(retry_at.min(deadline)).await,
            }
        }
    }

    /// Takes a permit, or returns when to try again.
    fn try_acquire(&self, address: IpAddr, user: &str) -> Result<PasswordPermit<'_>, Instant> {
        let (network, now) = (network_of(address), Instant::now());
        let user_key = self.hasher.hash_one((network, Some(user)));
        let network_key = self.hasher.hash_one((network, None::<&str>));
        let mut tables = self.tables.lock();
        tables.sweep(now);
        let is_trusted = tables.trusted.contains_key(&user_key);
        let of_network = (!is_trusted).then_some((network_key, PER_NETWORK));
        let charged = [Some((user_key, PER_USER)), of_network].map(|bucket| {
            let is_tracked = |(key, _): &(u64, Limit)| {
                tables.buckets.len() < MAX_ENTRIES || tables.buckets.contains_key(key)
            };
            bucket.filter(|bucket| !self.delay.is_zero() && is_tracked(bucket))
        });
        for (key, limit) in charged.iter().flatten() {
            let Some(bucket) = tables.buckets.get(key) else { continue };
            let cost = self.delay * limit.delays_per_failure;
            let (debt, allowed) =
                (bucket.clear_at.saturating_duration_since(now), cost * (limit.burst - 1));
            if debt + cost * bucket.in_progress > allowed {
                return Err(now + debt.saturating_sub(allowed).max(RETRY_INTERVAL));
            }
        }
        for (key, _) in charged.iter().flatten() {
            let new = Bucket { clear_at: now, in_progress: 0 };
            tables.buckets.entry(*key).or_insert(new).in_progress += 1;
        }
        Ok(PasswordPermit { throttle: self, user_key, charged, has_succeeded: false })
    }
}

impl ThrottleTables {
    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| now - at >= SWEEP_INTERVAL) {
            self.swept_at = Some(now);
            self.buckets.retain(|_, bucket| bucket.in_progress > 0 || bucket.clear_at > now);
            self.trusted.retain(|_, at| now - *at < TRUST_TIME);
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
        if self.has_succeeded && tables.trusted.len() < MAX_ENTRIES {
            tables.trusted.insert(self.user_key, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn throttle() -> PasswordThrottle {
        PasswordThrottle::new(Duration::from_millis(100))
    }

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    /// How many of these wrong passwords are checked without waiting.
    fn guess(throttle: &PasswordThrottle, from: &str, users: impl Iterator<Item = u32>) -> usize {
        users.filter(|user| throttle.try_acquire(address(from), &user.to_string()).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_passwords_slow_down_to_one_a_second() {
        let (throttle, start) = (throttle(), Instant::now());
        for _ in 0..15 {
            assert!(throttle.acquire(address("10.0.0.1"), "admin").await.is_some());
        }
        assert_eq!(start.elapsed().as_secs(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn parallel_attempts_count_before_they_fail() {
        let throttle = throttle();
        let attempts = (0..50).map(|_| throttle.try_acquire(address("10.0.0.1"), "admin"));
        let permits: Vec<_> = attempts.flatten().collect();
        assert_eq!(permits.len(), 10);
        assert!(throttle.acquire(address("10.0.0.1"), "admin").await.is_none());
        permits.into_iter().for_each(PasswordPermit::succeeded);
        assert!(throttle.try_acquire(address("10.0.0.1"), "admin").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn guessing_locks_out_neither_other_addresses_nor_known_users() {
        let throttle = throttle();
        throttle.try_acquire(address("10.0.0.1"), "alice").unwrap().succeeded();
        assert_eq!(guess(&throttle, "10.0.0.1", std::iter::repeat_n(0, 50)), 10);
        assert_eq!(guess(&throttle, "10.0.0.1", 1..1000), 90);
        assert!(throttle.try_acquire(address("10.0.0.1"), "alice").is_ok());
        assert!(throttle.try_acquire(address("10.0.0.2"), "0").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn an_ipv6_prefix_is_one_client() {
        let throttle = throttle();
        let guesses = (1..50).map(|host| guess(&throttle, &format!("2001:db8::{host}"), 0..1));
        assert_eq!(guesses.sum::<usize>(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn the_tables_are_bounded_and_empty_again() {
        let throttle = throttle();
        for host in 0..MAX_ENTRIES as u32 {
            assert!(throttle.try_acquire(Ipv4Addr::from_bits(host).into(), "admin").is_ok());
        }
        assert_eq!(throttle.tables.lock().buckets.len(), MAX_ENTRIES);
        tokio::time::advance(SWEEP_INTERVAL).await;
        guess(&throttle, "10.0.0.1", 0..1);
        assert_eq!(throttle.tables.lock().buckets.len(), 2);
    }
}
