//! Rate-limited logging of clients that fail to connect or authenticate, or that the node
//! disconnects.

use std::collections::HashMap;
use std::fmt::Display;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use milena_runtime::telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::time::Instant;

const MAX_ADDRESSES: usize = 1000;
/// The maximum number of causes logged per address and minute. Clients control parts of some
/// causes.
const MAX_CAUSES: usize = 8;
/// How often a persistent cause is logged, with the number of failures since the last line.
const INTERVAL: Duration = Duration::from_secs(60);

/// Logs one line a minute for each cause for which an address keeps failing, because a client may
/// try for ever. Many clients can share an address.
#[derive(Debug, Default)]
pub struct RejectedClients(Mutex<HashMap<IpAddr, HashMap<u64, LoggedCause>>>);

#[derive(Debug)]
struct LoggedCause {
    at: Instant,
    /// The number of failures since it was logged.
    repeated: u64,
}

impl LoggedCause {
    fn is_due(&self) -> bool {
        self.at.elapsed() >= INTERVAL
    }
}

impl RejectedClients {
    /// Logs why a client was not admitted, unless that was logged recently.
    pub fn log(&self, mut client: SocketAddr, listener: &str, error: &dyn Display) {
        client.set_ip(client.ip().to_canonical());
        if let Some(repeated) = self.news(client.ip(), &error.to_string()) {
            info!(%client, listener, %error, repeated, "rejected a client connection");
        } else {
            debug!(%client, listener, %error, "rejected a client connection");
        }
    }

    /// As [`Self::log`], and counts the connection as dropped.
    pub fn record_rejection(
        &self,
        metrics: &Metrics,
        client: SocketAddr,
        listener: &str,
        error: &dyn Display,
    ) {
        metrics.connection_dropped();
        self.log(client, listener, error);
    }

    /// Counts an admitted connection that the node has closed, and logs why, unless that was logged
    /// recently.
    pub fn record_close(
        &self,
        metrics: &Metrics,
        mut client: SocketAddr,
        client_id: Option<&str>,
        listener: &str,
        reason: &dyn Display,
    ) {
        metrics.connection_dropped();
        client.set_ip(client.ip().to_canonical());
        let client_id = client_id.unwrap_or_default();
        if let Some(repeated) = self.news(client.ip(), &reason.to_string()) {
            info!(%client, ?client_id, listener, %reason, repeated, "closed a client connection");
        } else {
            debug!(%client, ?client_id, listener, %reason, "closed a client connection");
        }
    }

    /// Records a failure. If it should be logged, returns the number of failures since the last
    /// line.
    fn news(&self, address: IpAddr, error: &str) -> Option<u64> {
        let mut cause = DefaultHasher::new();
        // Lengths and times differ with each attempt.
        let letters = error.chars().filter(|letter| !letter.is_ascii_digit());
        letters.for_each(|letter| letter.hash(&mut cause));
        let cause = cause.finish();
        let mut addresses = self.0.lock();
        if addresses.len() >= MAX_ADDRESSES {
            addresses.clear();
        }
        let causes = addresses.entry(address).or_default();
        if let Some(known) = causes.get_mut(&cause)
            && !known.is_due()
        {
            known.repeated += 1;
            return None;
        }
        let last = causes.remove(&cause);
        if causes.len() >= MAX_CAUSES {
            causes.retain(|_, known| !known.is_due());
            if causes.len() >= MAX_CAUSES {
                return None;
            }
        }
        causes.insert(cause, LoggedCause { at: Instant::now(), repeated: 0 });
        Some(last.map_or(0, |last| last.repeated))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    /// A client that guesses passwords for hours must keep appearing in the log.
    #[tokio::test(start_paused = true)]
    async fn a_persistent_cause_is_logged_again_with_its_count() {
        let rejected = RejectedClients::default();
        let mut reported = Vec::new();
        for _ in 0..13 {
            reported.extend(rejected.news(Ipv4Addr::LOCALHOST.into(), "wrong password"));
            tokio::time::advance(INTERVAL / 6).await;
        }
        assert_eq!(reported, [0, 5, 5]);
    }

    /// One failing client neither hides another at the same address nor floods the log.
    #[tokio::test]
    async fn each_cause_is_logged_once() {
        let rejected = RejectedClients::default();
        let is_news = |error: &str| rejected.news(Ipv4Addr::LOCALHOST.into(), error).is_some();
        assert!(is_news("expired at 1700000000"));
        assert!(!is_news("expired at 99"));
        assert!(is_news("no certificate"));
        let reported = ('a'..='z').filter(|letter| is_news(&letter.to_string())).count();
        assert_eq!(reported, MAX_CAUSES - 2);
    }
}
