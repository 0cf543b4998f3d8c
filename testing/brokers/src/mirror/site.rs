//! What the operator, the applications and the loop of the simulation share.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

use milena_client::client::{Client, ClientOptions};

use super::observer::Observer;
use super::plan::Plan;
use crate::clients::{connect_with, options_for};
use crate::history::{RecordId, RunHistory};
use crate::host::ServingProcess;
use crate::plan::Fault;

/// The group of the consumer that commits its offsets without transactions.
pub(super) const READER_GROUP: &str = "readers";
/// A topic of each cluster that is not mirrored.
pub(super) const LOCAL: &str = "local";
/// Applications give up after this time, and start again.
pub(super) const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// What the applications have done, in both clusters.
#[derive(Default)]
pub(super) struct Workload {
    pub(super) sent_count: u64,
    /// The orders that were sent, with their partitions.
    pub(super) sent: Vec<(RecordId, i32)>,
    /// The records that were acknowledged, or committed in a transaction.
    pub(super) acknowledged: BTreeSet<RecordId>,
    /// The number of successes of the plain writer of each topic, and of the transactional one.
    pub(super) successes: BTreeMap<&'static str, u64>,
    /// The orders that the reader has received.
    pub(super) read: BTreeSet<RecordId>,
    /// The committed offsets in each cluster, by group and partition, as last fetched.
    pub(super) offsets: [BTreeMap<(&'static str, i32), i64>; 2],
    /// The number of applications that are using each cluster.
    pub(super) running: [usize; 2],
    pub(super) has_stopped_writing: bool,
}

/// A kill that waits for a step of a switch.
#[derive(Clone, Copy)]
pub(super) struct Ambush {
    /// The value of [`Observer::ledger_changes`] that triggers it.
    pub(super) change: u64,
    /// Whether it hits the cluster whose ledger has changed.
    pub(super) is_in_same_cluster: bool,
    pub(super) node: usize,
    pub(super) downtime: Duration,
}

pub(super) struct Site {
    pub(super) plan: Plan,
    pub(super) history: RunHistory,
    pub(super) observer: RefCell<Observer>,
    pub(super) workload: RefCell<Workload>,
    /// The faults and repairs to come, with their times. Nodes are given by their host.
    pub(super) faults: RefCell<Vec<(Duration, Fault)>>,
    pub(super) ambush: Cell<Option<Ambush>>,
    /// Whether all nodes of each cluster serve.
    pub(super) is_serving: Cell<[bool; 2]>,
    /// A node of each cluster that serves.
    pub(super) processes: RefCell<[Option<ServingProcess>; 2]>,
    /// Whether the applications of a former primary keep running.
    pub(super) is_split: Cell<bool>,
    /// Whether the topic `events` has lost records in either cluster.
    pub(super) has_lost_events: Cell<bool>,
    pub(super) has_recreated_events: Cell<bool>,
    pub(super) violation: RefCell<Option<String>>,
}

impl Site {
    pub(super) fn new(plan: Plan, history: RunHistory) -> Self {
        Self {
            plan,
            history,
            observer: RefCell::default(),
            workload: RefCell::default(),
            faults: RefCell::default(),
            ambush: Cell::default(),
            is_serving: Cell::default(),
            processes: RefCell::default(),
            is_split: Cell::default(),
            has_lost_events: Cell::default(),
            has_recreated_events: Cell::default(),
            violation: RefCell::default(),
        }
    }

    pub(super) fn note(&self, what: impl Display) {
        self.history.note(None, what);
    }

    pub(super) fn hosts(&self, cluster: usize) -> Range<usize> {
        let [first, second] = self.plan.sizes;
        if cluster == 0 { 0..first } else { first..first + second }
    }

    pub(super) fn primary(&self) -> usize {
        self.observer.borrow().primary
    }

    pub(super) fn secondary(&self) -> usize {
        1 - self.primary()
    }

    pub(super) fn is_switched(&self) -> bool {
        self.observer.borrow().is_switched()
    }

    /// Whether applications use a cluster.
    pub(super) fn is_active(&self, cluster: usize) -> bool {
        self.primary() == cluster || self.is_split.get() && self.is_switched()
    }

    /// Schedules a fault or a repair.
    pub(super) fn inflict(&self, delay: Duration, fault: Fault) {
        self.faults.borrow_mut().push((now() + delay, fault));
    }

    pub(super) fn client_options(&self, cluster: usize) -> ClientOptions {
        let mut options = options_for(self.hosts(cluster));
        options.patience = CLIENT_TIMEOUT;
        options.connection.connect_timeout = CLIENT_TIMEOUT / 2;
        options.connection.request_timeout = CLIENT_TIMEOUT;
        options
    }

    pub(super) async fn connect(&self, cluster: usize) -> Client {
        connect_with(|| self.client_options(cluster)).await
    }
}

pub(super) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}
