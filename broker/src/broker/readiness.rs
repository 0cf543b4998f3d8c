//! Tracks whether the node serves clients and is connected to its cluster. A listener that clients
//! share with the quorum accepts connections before clients are served.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use milena_cluster::identity::Dismissal;
use milena_cluster::liveness::{ClientService, ServedTopics};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// How often other brokers check that they reach this one.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long a successful check stays valid: two in a row may be missed.
const CHECK_VALIDITY: Duration = Duration::from_secs(35);
/// How long to wait for a check that is due because a broker has just registered.
const CHECK_WAIT: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub struct Readiness {
    serves_clients: AtomicBool,
    has_fast_path: AtomicBool,
    declared: Notify,
    /// When another broker last connected to this one's advertised address.
    reached_at: watch::Sender<Option<Instant>>,
    is_cut_off: AtomicBool,
    has_caught_up: AtomicBool,
    client_service: AtomicU8,
    /// Whether `served_topics` is set, so that requests normally take no lock.
    is_isolated: AtomicBool,
    served_topics: Mutex<Option<Arc<ServedTopics>>>,
    dismissal: watch::Sender<Option<Dismissal>>,
}

impl Readiness {
    pub fn declare(&self) {
        self.serves_clients.store(true, Ordering::SeqCst);
        self.declared.notify_waiters();
    }

    pub fn is_ready(&self) -> bool {
        self.serves_clients.load(Ordering::SeqCst)
    }

    pub fn open_fast_path(&self) {
        self.has_fast_path.store(true, Ordering::SeqCst);
    }

    /// Whether the node is ready and is not subject to fault rules. One flag says both, so that
    /// fault injection costs the requests of other nodes nothing.
    pub fn has_fast_path(&self) -> bool {
        self.has_fast_path.load(Ordering::SeqCst)
    }

    pub async fn ready(&self) {
        let declared = self.declared.notified();
        if !self.is_ready() {
            declared.await;
        }
    }

    /// Makes the node stop serving and exit.
    pub fn dismiss(&self, reason: Dismissal) {
        self.dismissal.send_replace(Some(reason));
    }

    /// Waits for [`Self::dismiss`].
    pub async fn dismissed(&self) -> Dismissal {
        let mut dismissal = self.dismissal.subscribe();
        loop {
            let reason = dismissal.borrow_and_update().clone();
            if let Some(reason) = reason {
                return reason;
            }
            // The sender outlives this call.
            let _ = dismissal.changed().await;
        }
    }

    pub fn set_client_service(&self, service: ClientService) {
        self.client_service.store(service as u8, Ordering::Relaxed);
    }

    /// What the node serves, which is limited while a degraded disk keeps its metadata outdated.
    pub fn client_service(&self) -> ClientService {
        match self.client_service.load(Ordering::Relaxed) {
            0 => ClientService::Full,
            1 => ClientService::WithoutMetadata,
            _ => ClientService::None,
        }
    }

    /// Limits clients to these topics, or ends the limit.
    pub fn set_served_topics(&self, served: Option<ServedTopics>) {
        let mut known = self.served_topics.lock();
        *known = served.map(Arc::new);
        self.is_isolated.store(known.is_some(), Ordering::SeqCst);
    }

    /// The topics to which clients are limited while the broker is isolated; `None` otherwise.
    #[inline]
    pub fn served_topics(&self) -> Option<Arc<ServedTopics>> {
        self.is_isolated.load(Ordering::Relaxed).then(|| self.served_topics.lock().clone())?
    }

    /// Records that another broker has connected to this one's advertised address.
    pub fn mark_reached(&self) {
        self.reached_at.send_replace(Some(Instant::now()));
    }

    /// Whether another broker has reached this one recently.
    pub fn was_reached(&self) -> bool {
        is_recent(&self.reached_at.borrow())
    }

    /// Whether another broker has reached this one recently, or does so within a moment.
    pub async fn is_reached(&self) -> bool {
        let mut reached_at = self.reached_at.subscribe();
        timeout(CHECK_WAIT, reached_at.wait_for(is_recent)).await.is_ok()
    }

    /// Records that the node is in the ISRs of all its partitions.
    pub fn mark_caught_up(&self) {
        self.has_caught_up.store(true, Ordering::Relaxed);
    }

    /// Whether the node has been seen in all its ISRs since its start.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Relaxed)
    }

    /// Records whether the node has been without a leader of the metadata quorum for too long.
    pub fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    /// Whether the node has been without a leader of the metadata quorum for too long. It may have
    /// been fenced without knowing it.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }
}

fn is_recent(reached_at: &Option<Instant>) -> bool {
    reached_at.is_some_and(|at| at.elapsed() < CHECK_VALIDITY)
}
