//! Limits the rate of new connections.

use std::time::Duration;

use tokio::time::Instant;

/// The rate is averaged over this span, as in Kafka, so that a restarted fleet of clients can
/// connect at once.
const SPAN: Duration = Duration::from_secs(10);

/// New connections over time.
#[derive(Debug, Default)]
pub struct ConnectionRate {
    /// Past connections, minus those that the rate has allowed since.
    count: f64,
    at: Option<Instant>,
}

impl ConnectionRate {
    /// How long the next connection has to wait at this rate. A rate of 0 counts as 1.
    pub fn wait(&mut self, per_second: usize) -> Duration {
        let now = Instant::now();
        let rate = per_second.max(1) as f64;
        let most = rate * SPAN.as_secs_f64();
        let passed = self.at.replace(now).map_or(Duration::ZERO, |at| now.duration_since(at));
        // After the rate was lowered, earlier connections count only up to the new rate.
        self.count = (self.count.min(most) - rate * passed.as_secs_f64()).max(0.0);
        let excess = self.count + 1.0 - most;
        // A rounding error is no reason to wait.
        if excess < 0.001 { Duration::ZERO } else { Duration::from_secs_f64(excess / rate) }
    }

    pub fn count(&mut self) {
        self.count += 1.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restarted fleet connects without delay, but a reconnect loop cannot overload the broker.
    #[tokio::test(start_paused = true)]
    async fn a_burst_is_let_in_and_then_the_rate_holds() {
        let mut pace = ConnectionRate::default();
        for _ in 0..50 {
            assert_eq!(pace.wait(5), Duration::ZERO);
            pace.count();
        }
        for _ in 0..10 {
            let wait = pace.wait(5);
            assert!((190..=201).contains(&wait.as_millis()), "{wait:?}");
            tokio::time::advance(wait).await;
            assert_eq!(pace.wait(5), Duration::ZERO);
            pace.count();
        }
        assert_eq!(pace.wait(100), Duration::ZERO);
    }
}
