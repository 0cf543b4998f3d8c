//! Quotas for new connections by address (KIP-612).

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::quota::{QuotaMeter, QuotaRule};
use milena_cluster::time::MonotonicTime;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::system::descriptors::DescriptorAllocation;

/// The maximum number of tracked addresses. While all of them are active, others are admitted
/// uncounted.
const MAX_ADDRESSES: usize = 20_000;
/// The minimum interval between sweeps for idle addresses.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// The connections that addresses have opened.
#[derive(Debug)]
pub struct AddressQuotas {
    meters: Mutex<AddressMeters>,
    held: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct AddressMeters {
    used: HashMap<IpAddr, QuotaMeter>,
    swept_at: MonotonicTime,
}

/// A connection beyond the quota of its address.
#[derive(Debug)]
pub struct RejectedConnection {
    wait: Duration,
    place: Option<OwnedSemaphorePermit>,
}

impl Default for AddressQuotas {
    fn default() -> Self {
        let held = Semaphore::new(DescriptorAllocation::with_logs(0).provisional);
        Self { meters: Mutex::default(), held: Arc::new(held) }
    }
}

impl AddressQuotas {
    /// Counts a new connection.
    ///
    /// # Errors
    /// If the address has exceeded its quota. The connection then does not count.
    pub fn connect(
        &self,
        address: IpAddr,
        now: MonotonicTime,
        rule: &QuotaRule,
    ) -> Result<(), RejectedConnection> {
        let admitted = self.meters.lock().connect(address, now, rule);
        let place = || self.held.clone().try_acquire_owned().ok();
        admitted.map_err(|wait| RejectedConnection { wait, place: place() })
    }
}

impl AddressMeters {
    fn connect(
        &mut self,
        address: IpAddr,
        now: MonotonicTime,
        rule: &QuotaRule,
    ) -> Result<(), Duration> {
        if self.used.len() >= MAX_ADDRESSES && !self.used.contains_key(&address) {
            if now.since(self.swept_at) >= SWEEP_EVERY {
                self.used.retain(|_, used| !used.is_idle(now));
                self.swept_at = now;
            }
            if self.used.len() >= MAX_ADDRESSES {
                return Ok(());
            }
        }
        assert!(self.used.len() <= MAX_ADDRESSES, "the addresses are unbounded");
        let used = self.used.entry(address).or_default();
        let after = used.charge(now, 1.0, rule);
        let wait = after.wait(now, rule);
        if !wait.is_zero() {
            return Err(wait);
        }
        *used = after;
        Ok(())
    }
}

impl RejectedConnection {
    /// Holds the connection open until the address may connect again, for at most one window, so
    /// that the client does not retry immediately.
    pub async fn hold<T>(self, connection: T) {
        if self.place.is_some() {
            tokio::time::sleep(self.wait).await;
        }
        drop(connection);
    }
}
