//! A cache of the latest responses from other nodes. A node may accept connections and never
//! respond, so no page waits long for it. The page shows the cached response and how long the node
//! has been unresponsive, while the request continues in the background.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How long a page waits for a response.
pub const TIMEOUT: Duration = Duration::from_millis(80);
/// How long a page waits for data that another node may have to read from disk.
pub const RECORDS_TIMEOUT: Duration = Duration::from_millis(500);
/// The time after which a node counts as unresponsive rather than slow.
const SLOW: Duration = Duration::from_millis(1500);
/// The delay before a failed request is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request keeps being retried after a page last needed it.
const INTEREST: Duration = Duration::from_secs(30);

/// The latest response for each key, such as a node. Clones share the cache.
pub struct LastAnswers<K, T>(Arc<Mutex<BTreeMap<K, Question<T>>>>);

/// A response, possibly stale.
#[derive(Debug)]
pub struct CachedResponse<T> {
    /// The latest response; `None` if there has never been one.
    pub response: Option<Arc<T>>,
    /// How long requests have gone without a response; `None` if this one got a response or may
    /// still get one.
    pub silent_for: Option<Duration>,
}

struct Question<T> {
    last: Option<Arc<T>>,
    /// When the first request without a response was sent.
    silent_since: Option<Instant>,
    /// Whether an attempt has failed since then.
    has_failed: bool,
    is_asking: bool,
    wanted_at: Instant,
    /// Notified after each attempt.
    attempts: watch::Sender<()>,
}

impl<T> Question<T> {
    fn silent_for(&self) -> Option<Duration> {
        let time = self.silent_since?.elapsed();
        (self.has_failed || time >= SLOW).then_some(time)
    }
}

impl<K, T> Clone for LastAnswers<K, T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K, T> Default for LastAnswers<K, T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K, T> fmt::Debug for LastAnswers<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LastAnswers").finish_non_exhaustive()
    }
}

impl<K, T> LastAnswers<K, T>
where
    K: Ord + Clone + Send + 'static,
    T: Send + Sync + 'static,
{
    /// Refreshes an entry, waiting at most `max_wait` for the response. `fetch` returns `None` if
    /// no response arrived.
    pub async fn refresh<F>(
        &self,
        key: K,
        max_wait: Duration,
        fetch: impl Fn() -> F + Send + 'static,
    ) -> CachedResponse<T>
    where
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let (mut attempts, has_waited) = {
            let mut known = self.0.lock();
            let now = Instant::now();
            let question = known.entry(key.clone()).or_insert_with(|| Question {
                last: None,
                silent_since: None,
                has_failed: false,
                is_asking: false,
                wanted_at: now,
                attempts: watch::Sender::new(()),
            });
            question.wanted_at = now;
            let since = *question.silent_since.get_or_insert(now);
            let attempts = question.attempts.subscribe();
            let was_asking = std::mem::replace(&mut question.is_asking, true);
            if !was_asking {
                tokio::spawn(self.clone().pursue(key.clone(), fetch));
            }
            (attempts, was_asking && now - since >= max_wait)
        };
        // Once one page has timed out, later pages do not wait.
        if !has_waited {
            let _ = timeout(max_wait, attempts.changed()).await;
        }
        let known = self.0.lock();
        let question = known.get(&key);
        CachedResponse {
            response: question.and_then(|one| one.last.clone()),
            silent_for: question.and_then(Question::silent_for),
        }
    }

    /// Retries until a response arrives or no page needs it any more.
    async fn pursue<F>(self, key: K, fetch: impl Fn() -> F + Send)
    where
        F: Future<Output = Option<T>> + Send,
    {
        loop {
            let answer = fetch().await;
            {
                let mut known = self.0.lock();
                let Some(question) = known.get_mut(&key) else { return };
                let is_over = answer.is_some() || question.wanted_at.elapsed() > INTEREST;
                question.has_failed = answer.is_none();
                if let Some(answer) = answer {
                    question.last = Some(Arc::new(answer));
                    question.silent_since = None;
                }
                question.is_asking = !is_over;
                question.attempts.send_replace(());
                if is_over {
                    return;
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// A hanging node does not delay pages, is shown as unresponsive, and is picked up again once
    /// it responds.
    #[tokio::test(start_paused = true)]
    async fn a_page_does_not_wait_for_a_node_that_hangs() {
        let answers = LastAnswers::default();
        let (hang, asked) = (watch::Sender::new(false), Arc::new(AtomicU32::new(0)));
        let fetch = || {
            let (hang, asked) = (hang.subscribe(), asked.clone());
            answers.refresh(7, TIMEOUT, move || {
                let (mut hang, number) = (hang.clone(), asked.fetch_add(1, Ordering::Relaxed));
                async move {
                    hang.wait_for(|hangs| !hangs).await.ok()?;
                    Some(number)
                }
            })
        };
        let first = fetch().await;
        assert_eq!((first.response.as_deref(), first.silent_for), (Some(&0), None));
        hang.send_replace(true);
        let late = fetch().await;
        assert_eq!((late.response.as_deref(), late.silent_for), (Some(&0), None), "it may be slow");
        tokio::time::advance(SLOW).await;
        for _ in 0..3 {
            let old = fetch().await;
            assert_eq!(old.response.as_deref(), Some(&0), "the last answer is still shown");
            assert!(old.silent_for.is_some());
        }
        assert_eq!(asked.load(Ordering::Relaxed), 2, "one question is under way");
        hang.send_replace(false);
        tokio::task::yield_now().await;
        let new = fetch().await;
        assert_eq!((new.response.as_deref(), new.silent_for), (Some(&2), None));
    }
}
