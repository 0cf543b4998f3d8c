//! A cache of the latest responses from other nodes. A node may accept connections and never
//! respond, so no page waits long for it. The page shows the cached response and how long the node
//! has been unresponsive, while the request continues in the background.

use std::any::Any;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_protocol::ids::NodeId;
use milena_runtime::system::tasks;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How long a page waits for a response.
pub const TIMEOUT: Duration = Duration::from_millis(80);
/// How long a page waits for data that another node may have to read from disk.
pub const RECORDS_TIMEOUT: Duration = Duration::from_millis(500);
/// The time after which a node counts as unresponsive rather than slow.
const SLOW: Duration = Duration::from_millis(1500);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request keeps being retried after a page last needed it.
const INTEREST: Duration = Duration::from_secs(30);

pub struct ResponseCache<T> {
    entries: Entries,
    response_type: PhantomData<T>,
}

/// A response, possibly stale.
pub struct CachedResponse<T: ?Sized> {
    /// The latest response; `None` if there has never been one.
    pub response: Option<Arc<T>>,
    /// How long requests have gone without a response; `None` if this one got a response or may
    /// still get one.
    pub silent_for: Option<Duration>,
}

impl<T> CachedResponse<T> {
    /// Returns the response, unless the node has stopped responding.
    pub fn current(self) -> Option<Arc<T>> {
        self.response.filter(|_| self.silent_for.is_none())
    }
}

impl<T> Default for ResponseCache<T> {
    fn default() -> Self {
        Self { entries: Entries::default(), response_type: PhantomData }
    }
}

impl<T: Send + Sync + 'static> ResponseCache<T> {
    /// Refreshes a node's entry, waiting at most `max_wait` for the response. Each attempt calls
    /// `fetch` with a clone of `state`. It returns `None` if no response arrived.
    pub async fn refresh<S, F>(
        &self,
        node: NodeId,
        max_wait: Duration,
        state: &S,
        fetch: fn(S, NodeId) -> F,
    ) -> CachedResponse<T>
    where
        S: Clone + Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let state = state.clone();
        let fetch: Fetch = Box::new(move || {
            let response = fetch(state.clone(), node);
            Box::pin(async { Some(Arc::new(response.await?) as Arc<AnyResponse>) })
        });
        let CachedResponse { response, silent_for } =
            self.entries.refresh(node, max_wait, fetch).await;
        CachedResponse { response: response.and_then(|it| it.downcast().ok()), silent_for }
    }
}

/// Responses have no type in the cache, so that it is compiled once.
type AnyResponse = dyn Any + Send + Sync;
type Fetch = Box<dyn Fn() -> BoxFuture<'static, Option<Arc<AnyResponse>>> + Send>;

#[derive(Clone, Default)]
struct Entries(Arc<Mutex<BTreeMap<NodeId, Entry>>>);

struct Entry {
    last: Option<Arc<AnyResponse>>,
    /// When the first request without a response was sent.
    silent_since: Option<Instant>,
    /// Whether an attempt has failed since then.
    has_failed: bool,
    is_fetching: bool,
    wanted_at: Instant,
    /// Notified after each attempt.
    attempts: watch::Sender<()>,
}

impl Entry {
    fn silent_for(&self) -> Option<Duration> {
        let time = self.silent_since?.elapsed();
        (self.has_failed || time >= SLOW).then_some(time)
    }
}

impl Entries {
    async fn refresh(
        &self,
        node: NodeId,
        max_wait: Duration,
        fetch: Fetch,
    ) -> CachedResponse<AnyResponse> {
        let (mut attempts, has_waited) = {
            let (mut entries, now) = (self.0.lock(), Instant::now());
            let entry = entries.entry(node).or_insert_with(|| Entry {
                last: None,
                silent_since: None,
                has_failed: false,
                is_fetching: false,
                wanted_at: now,
                attempts: watch::Sender::new(()),
            });
            entry.wanted_at = now;
            let since = *entry.silent_since.get_or_insert(now);
            let was_fetching = std::mem::replace(&mut entry.is_fetching, true);
            if !was_fetching {
                tasks::spawn(self.clone().keep_fetching(node, fetch));
            }
            (entry.attempts.subscribe(), was_fetching && now - since >= max_wait)
        };
        // Once one page has timed out, later pages do not wait.
        if !has_waited {
            let _ = timeout(max_wait, attempts.changed()).await;
        }
        let entries = self.0.lock();
        let entry = entries.get(&node);
        CachedResponse {
            response: entry.and_then(|entry| entry.last.clone()),
            silent_for: entry.and_then(Entry::silent_for),
        }
    }

    /// Retries until a response arrives or no page needs it any more.
    async fn keep_fetching(self, node: NodeId, fetch: Fetch) {
        loop {
            let attempt = fetch();
            let response = attempt.await;
            {
                let mut entries = self.0.lock();
                let Some(entry) = entries.get_mut(&node) else { return };
                entry.has_failed = response.is_none();
                entry.is_fetching = entry.has_failed && entry.wanted_at.elapsed() <= INTEREST;
                if response.is_some() {
                    (entry.last, entry.silent_since) = (response, None);
                }
                entry.attempts.send_replace(());
                if !entry.is_fetching {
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

    #[tokio::test(start_paused = true)]
    async fn a_page_does_not_wait_for_a_node_that_hangs() {
        let cache = ResponseCache::default();
        let (hang, asked) = (watch::Sender::new(false), Arc::new(AtomicU32::new(0)));
        let state = (hang.subscribe(), asked.clone());
        let fetch = || {
            cache.refresh(NodeId(7), TIMEOUT, &state, |(mut hang, asked), _| async move {
                let number = asked.fetch_add(1, Ordering::Relaxed);
                hang.wait_for(|hangs| !hangs).await.ok()?;
                Some(number)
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
