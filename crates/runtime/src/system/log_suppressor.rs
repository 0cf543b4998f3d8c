//! Logs a recurring condition once per episode.

use std::time::Duration;

use tokio::time::Instant;

/// After this long without an occurrence, the next one is logged again.
const QUIET: Duration = Duration::from_secs(60);

/// A condition that may recur with every client.
#[derive(Debug, Default)]
pub struct LogSuppressor {
    last_at: Option<Instant>,
}

impl LogSuppressor {
    /// Records an occurrence. Returns true if it is the first after a quiet period and should be
    /// logged.
    pub fn is_news(&mut self) -> bool {
        let is_news = self.last_at.is_none_or(|last_at| last_at.elapsed() >= QUIET);
        self.last_at = Some(Instant::now());
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A condition is logged once per episode, and again when it comes back.
    #[tokio::test(start_paused = true)]
    async fn an_episode_is_reported_once() {
        let mut episode = LogSuppressor::default();
        assert!(episode.is_news());
        for _ in 0..100 {
            tokio::time::advance(QUIET / 2).await;
            assert!(!episode.is_news());
        }
        tokio::time::advance(QUIET).await;
        assert!(episode.is_news());
    }
}
