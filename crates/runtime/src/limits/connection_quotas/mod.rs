//! Connection limits: in total, per listener, per address, and per second.
//!
//! At a limit, one idle connection is closed for each new client: the longest idle of those with
//! the lowest [`ConnectionPriority`]. A connection that awaits a response is not idle. If none is
//! idle, accepting pauses, as in Kafka (KIP-402), and new clients stay in the listen backlog.
//! Listeners for the cluster's own nodes are protected: their connections are always accepted, and
//! another one is closed instead. A client whose address has reached its limit is rejected
//! immediately.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_base::collections::OrdMap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::connection_rate::ConnectionRate;
use crate::system::log_suppressor::LogSuppressor;

/// The open connections and their limits.
#[derive(Debug)]
pub struct ConnectionQuotas {
    state: Mutex<ConnectionQuotaState>,
    changed: Notify,
}

#[derive(Debug)]
struct ConnectionQuotaState {
    allowed: ConnectionLimits,
    all: ConnectionGroup,
    by_listener: HashMap<Arc<str>, ConnectionGroup>,
    by_address: HashMap<IpAddr, usize>,
    /// Connections that may be closed for new ones, in that order.
    idle: OrdMap<EvictionRank, IdleConnection>,
    /// Numbers the entries of `idle`, so that each has a rank of its own.
    last_number: u64,
    shortage: LogSuppressor,
}

/// Connections that are counted together.
#[derive(Debug, Default)]
struct ConnectionGroup {
    open: usize,
    /// Open connections that were signalled to close.
    closing: usize,
    /// Clients that wait for a free slot.
    waiting: usize,
    rate: ConnectionRate,
}

#[derive(Debug)]
struct IdleConnection {
    listener: Arc<str>,
    closer: Arc<CloseSignal>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// The limit across all listeners.
    pub all: ConnectionCap,
    /// What an operator has to raise for more connections: `max.connections`, or the process's
    /// limit of open files.
    pub count_is_set_by: &'static str,
    /// On each listener, by name. Listeners that are not here have no limit of their own.
    pub by_listener: HashMap<String, ConnectionCap>,
    /// From one address: `max.connections.per.ip`.
    pub per_address: usize,
    /// From addresses that have a limit of their own: `max.connections.per.ip.overrides`.
    pub by_address: HashMap<IpAddr, usize>,
}

/// The limits of connections that are counted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionCap {
    /// Open connections: `max.connections`.
    pub count: usize,
    /// New connections per second: `max.connection.creation.rate`.
    pub per_second: usize,
}

impl ConnectionCap {
    /// No limit.
    pub const UNLIMITED: Self = Self { count: usize::MAX, per_second: usize::MAX };
}

/// The eviction priority of an idle connection: the lowest is closed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionPriority {
    /// It has not sent a valid request yet.
    Unidentified,
    /// It has sent a valid request.
    Client,
    /// It belongs to a node of the cluster, and is never closed for another one.
    Node,
}

/// The order in which idle connections are closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct EvictionRank {
    priority: ConnectionPriority,
    idle_since: Instant,
    number: u64,
}

/// The client's address has reached its connection limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyConnections;

/// Counts one connection, until it is dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    connections: Arc<ConnectionQuotas>,
    listener: Arc<str>,
    address: IpAddr,
    /// The connection is never closed for another one.
    is_protected: bool,
    closer: Arc<CloseSignal>,
}

/// Signals a connection to close.
#[derive(Debug, Default)]
struct CloseSignal {
    is_notified: AtomicBool,
    reported: Notify,
}

/// Marks a connection as idle, until it is dropped.
#[derive(Debug)]
pub struct IdleGuard<'a> {
    permit: &'a ConnectionPermit,
    rank: EvictionRank,
}

/// A client that waits for a free slot.
struct WaitingClient<'a> {
    connections: &'a ConnectionQuotas,
    listener: &'a Arc<str>,
    is_counted: bool,
}

impl ConnectionQuotas {
    /// Creates the quotas with no open connections.
    pub fn new(allowed: ConnectionLimits) -> Arc<Self> {
        let state = ConnectionQuotaState {
            allowed,
            all: ConnectionGroup::default(),
            by_listener: HashMap::new(),
            by_address: HashMap::new(),
            idle: OrdMap::new(),
            last_number: 0,
            shortage: LogSuppressor::default(),
        };
        Arc::new(Self { state: Mutex::new(state), changed: Notify::new() })
    }

    /// Applies new limits. Connections above them are closed when they become idle.
    pub fn allow(&self, allowed: ConnectionLimits) {
        let mut state = self.state.lock();
        state.allowed = allowed;
        state.make_room();
        drop(state);
        self.changed.notify_waiters();
    }

    /// Closes one idle connection, because the process runs out of descriptors before the limit.
    pub fn close_one(&self) {
        self.state.lock().close_first(None);
    }

    /// Admits a connection as soon as a slot is free and the rate allows it. A protected listener
    /// is subject only to its own limits.
    ///
    /// # Errors
    /// `TooManyConnections`, at once, if the address has reached its limit.
    pub async fn enter(
        self: &Arc<Self>,
        listener: &Arc<str>,
        address: IpAddr,
        is_protected: bool,
    ) -> Result<ConnectionPermit, TooManyConnections> {
        let address = address.to_canonical();
        let mut waiting = WaitingClient { connections: self, listener, is_counted: false };
        loop {
            let changed = self.changed.notified();
            let (timeout, shortage) = {
                let mut state = self.state.lock();
                state.check(address)?;
                let wait = state.wait(listener, is_protected);
                if !wait.is_zero() {
                    (wait, None)
                } else if state.has_room(listener, is_protected) {
                    if std::mem::take(&mut waiting.is_counted) {
                        state.groups(listener).into_iter().for_each(|group| group.waiting -= 1);
                    }
                    state.enter(listener, address);
                    state.make_room();
                    return Ok(ConnectionPermit {
                        connections: self.clone(),
                        listener: listener.clone(),
                        address,
                        is_protected,
                        closer: Arc::default(),
                    });
                } else {
                    if !std::mem::replace(&mut waiting.is_counted, true) {
                        state.groups(listener).into_iter().for_each(|group| group.waiting += 1);
                    }
                    state.make_room();
                    (Duration::MAX, state.shortage.is_news().then(|| state.allowed.clone()))
                }
            };
            if let Some(allowed) = shortage {
                warn!(
                    listener = &**listener,
                    connections = allowed.all.count,
                    "the connection limit is reached: each new client closes the longest-idle \
                     connection; raise {} to allow more",
                    allowed.count_is_set_by
                );
            }
            // Check again after a change or the timeout.
            let _ = tokio::time::timeout(timeout, changed).await;
        }
    }
}

impl ConnectionGroup {
    /// Whether more than `count` connections are open or waiting, without those that are closing.
    fn is_over(&self, count: usize) -> bool {
        self.open - self.closing + self.waiting > count
    }
}

impl ConnectionQuotaState {
    fn check(&self, address: IpAddr) -> Result<(), TooManyConnections> {
        let ConnectionLimits { by_address, per_address, .. } = &self.allowed;
        let most = by_address.get(&address).unwrap_or(per_address);
        let count = self.by_address.get(&address).copied().unwrap_or_default();
        if count < *most { Ok(()) } else { Err(TooManyConnections) }
    }

    fn most_on(&self, listener: &str) -> ConnectionCap {
        self.allowed.by_listener.get(listener).copied().unwrap_or(ConnectionCap::UNLIMITED)
    }

    /// The groups in which a connection of this listener is counted.
    fn groups(&mut self, listener: &Arc<str>) -> [&mut ConnectionGroup; 2] {
        let own = self.by_listener.entry(listener.clone()).or_default();
        [&mut self.all, own]
    }

    /// How long a new connection has to wait for the rates.
    fn wait(&mut self, listener: &Arc<str>, is_protected: bool) -> Duration {
        let own = self.most_on(listener).per_second;
        let all = if is_protected { usize::MAX } else { self.allowed.all.per_second };
        let [of_all, of_listener] = self.groups(listener);
        of_all.rate.wait(all).max(of_listener.rate.wait(own))
    }

    fn has_room(&mut self, listener: &Arc<str>, is_protected: bool) -> bool {
        let own = self.most_on(listener).count;
        let all = if is_protected { usize::MAX } else { self.allowed.all.count };
        let [of_all, of_listener] = self.groups(listener);
        of_all.open < all && of_listener.open < own
    }

    fn enter(&mut self, listener: &Arc<str>, address: IpAddr) {
        for group in self.groups(listener) {
            group.open += 1;
            group.rate.count();
        }
        *self.by_address.entry(address).or_default() += 1;
    }

    fn leave(&mut self, listener: &Arc<str>, address: IpAddr, was_notified: bool) {
        for group in self.groups(listener) {
            assert!(group.open > 0, "a connection that was not counted has closed");
            group.open -= 1;
            group.closing -= usize::from(was_notified);
            assert!(group.closing <= group.open, "a closed connection is still closing");
        }
        if let Some(count) = self.by_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.by_address.remove(&address);
            }
        }
        assert!(self.by_address.len() <= self.all.open, "an address without a connection");
    }

    /// Closes idle connections until the others and the waiting clients are within the limits.
    fn make_room(&mut self) {
        while self.all.is_over(self.allowed.all.count) && self.close_first(None) {}
        let full = |(name, group): (&Arc<str>, &ConnectionGroup)| {
            group.is_over(self.most_on(name).count).then(|| name.clone())
        };
        let full: Vec<Arc<str>> = self.by_listener.iter().filter_map(full).collect();
        for name in full {
            let most = self.most_on(&name).count;
            while self.by_listener.get(&name).is_some_and(|group| group.is_over(most))
                && self.close_first(Some(&name))
            {}
        }
    }

    /// Closes the first idle connection, of all or of one listener. False if none is idle.
    fn close_first(&mut self, listener: Option<&str>) -> bool {
        let is_meant = |idle: &IdleConnection| listener.is_none_or(|name| *idle.listener == *name);
        let first = self.idle.iter().find(|(_, idle)| is_meant(idle)).map(|(rank, _)| *rank);
        let Some(IdleConnection { listener, closer }) =
            first.and_then(|rank| self.idle.remove(&rank))
        else {
            return false;
        };
        if !closer.is_notified.swap(true, Ordering::AcqRel) {
            self.groups(&listener).into_iter().for_each(|group| group.closing += 1);
        }
        closer.reported.notify_one();
        true
    }
}

impl ConnectionPermit {
    /// Marks the connection as idle: it may be closed for another one.
    #[must_use]
    pub fn mark_idle(&self, priority: ConnectionPriority) -> IdleGuard<'_> {
        let mut state = self.connections.state.lock();
        state.last_number += 1;
        let rank = EvictionRank { priority, idle_since: Instant::now(), number: state.last_number };
        if priority < ConnectionPriority::Node && !self.is_protected {
            let (listener, closer) = (self.listener.clone(), self.closer.clone());
            state.idle.insert(rank, IdleConnection { listener, closer });
            state.make_room();
        }
        IdleGuard { permit: self, rank }
    }
}

impl IdleGuard<'_> {
    /// Waits until the connection is evicted.
    pub async fn reported(&self) {
        self.permit.closer.reported.notified().await;
    }

    /// Whether the connection was evicted. It must then close even if a request arrives at the same
    /// moment.
    pub fn is_notified(&self) -> bool {
        self.permit.closer.is_notified.load(Ordering::Acquire)
    }
}

impl Drop for IdleGuard<'_> {
    fn drop(&mut self) {
        self.permit.connections.state.lock().idle.remove(&self.rank);
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let was_notified = self.closer.is_notified.load(Ordering::Acquire);
        self.connections.state.lock().leave(&self.listener, self.address, was_notified);
        self.connections.changed.notify_waiters();
    }
}

impl Drop for WaitingClient<'_> {
    fn drop(&mut self) {
        if self.is_counted {
            let mut state = self.connections.state.lock();
            state.groups(self.listener).into_iter().for_each(|group| group.waiting -= 1);
        }
    }
}

#[cfg(test)]
mod tests;
