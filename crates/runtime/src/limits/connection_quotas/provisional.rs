//! Slots for connections beyond the limits, which may turn out to be from nodes.
//!
//! Each slot is leased for a short time. When all are taken, a new connection gets the one whose
//! lease ended first, so no holder can keep a listener from accepting.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// How often a new connection looks for a lease that has ended.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The provisional slots of all listeners of a node.
#[derive(Debug)]
pub struct ProvisionalSlots {
    free: Arc<Semaphore>,
    leases: Mutex<Vec<Arc<SlotLease>>>,
}

#[derive(Debug)]
struct SlotLease {
    ends_at: Mutex<Instant>,
    revoked: Notify,
}

/// Holds a slot until it is dropped.
#[derive(Debug)]
pub struct ProvisionalSlot {
    slots: Arc<ProvisionalSlots>,
    lease: Arc<SlotLease>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl ProvisionalSlots {
    pub(super) fn new(count: usize) -> Arc<Self> {
        Arc::new(Self { free: Arc::new(Semaphore::new(count)), leases: Mutex::default() })
    }

    /// Waits for a slot, which is not revoked for `duration`.
    pub async fn lease(self: &Arc<Self>, duration: Duration) -> ProvisionalSlot {
        let permit = loop {
            if self.free.available_permits() == 0 {
                self.revoke_one();
            }
            if let Ok(permit) = timeout(RETRY_INTERVAL, self.free.clone().acquire_owned()).await {
                break permit.ok();
            }
        };
        let ends_at = Mutex::new(Instant::now() + duration);
        let lease = Arc::new(SlotLease { ends_at, revoked: Notify::new() });
        self.leases.lock().push(lease.clone());
        ProvisionalSlot { slots: self.clone(), lease, _permit: permit }
    }

    fn revoke_one(&self) {
        let first = self.leases.lock().iter().min_by_key(|it| *it.ends_at.lock()).cloned();
        if let Some(lease) = first.filter(|it| *it.ends_at.lock() <= Instant::now()) {
            lease.revoked.notify_one();
        }
    }
}

impl ProvisionalSlot {
    /// Lets the lease end after `duration` from now, which may be earlier than before.
    pub fn renew(&self, duration: Duration) {
        *self.lease.ends_at.lock() = Instant::now() + duration;
    }

    /// Waits until another connection needs the slot. The holder must then close its own.
    pub async fn revoked(&self) {
        self.lease.revoked.notified().await;
    }
}

impl Drop for ProvisionalSlot {
    fn drop(&mut self) {
        self.slots.leases.lock().retain(|lease| !Arc::ptr_eq(lease, &self.lease));
    }
}
