//! Numbers the steps of an operation, and triggers the fault of a case at its step.
//!
//! A step is the moment before a node changes a log on its disk, or the end of a tick in which a
//! log was written or the client began a request. Steps are counted from the start of that request,
//! so a change to one request keeps the names of the others' cases.

use std::sync::{Arc, OnceLock};

use milena_storage::disk::InjectedFault;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::case::{Fault, FreeSpace, Step};
use super::volume::Volume;

/// Of the 64 MiB that a node reserves: enough for markers and metadata, but not for offsets.
const RESERVE_LEFT_BYTES: u64 = 28 << 20;

#[derive(Debug, Default)]
struct Position {
    /// What the client is doing. `None` before and after the operation.
    phase: Option<String>,
    next_number: u32,
    is_tick_eventful: bool,
    /// All steps so far, if there is no fault.
    steps: Vec<Step>,
}

#[derive(Debug)]
pub(super) struct StepCounter {
    fault: Option<(String, Fault)>,
    volumes: OnceLock<Vec<Arc<Volume>>>,
    position: Mutex<Position>,
    has_struck: watch::Sender<bool>,
    has_finished: watch::Sender<bool>,
}

impl StepCounter {
    pub(super) fn new(fault: Option<(String, Fault)>) -> Self {
        let (volumes, position, has_struck, has_finished) = Default::default();
        Self { fault, volumes, position, has_struck, has_finished }
    }

    pub(super) fn attach(&self, volumes: Vec<Arc<Volume>>) {
        self.volumes.get_or_init(|| volumes);
    }

    pub(super) fn volumes(&self) -> &[Arc<Volume>] {
        self.volumes.get().map_or(&[], Vec::as_slice)
    }

    /// Returns whether this run only finds the steps.
    pub(super) fn is_listing(&self) -> bool {
        self.fault.is_none()
    }

    /// Names the following steps.
    pub(super) fn enter(&self, phase: impl Into<String>) {
        let mut position = self.position.lock();
        (position.phase, position.next_number) = (Some(phase.into()), 0);
        position.is_tick_eventful = true;
    }

    pub(super) fn finish(&self) {
        self.position.lock().phase = None;
        self.has_finished.send_replace(true);
    }

    pub(super) fn note_write(&self) {
        self.position.lock().is_tick_eventful = true;
    }

    pub(super) fn before_disk_operation(&self, node: usize) {
        self.note_write();
        self.step(Some(node));
    }

    pub(super) fn end_tick(&self) {
        if std::mem::take(&mut self.position.lock().is_tick_eventful) {
            self.step(None);
        }
    }

    fn step(&self, node: Option<usize>) {
        let mut position = self.position.lock();
        let Some(phase) = position.phase.as_ref().filter(|_| !self.has_struck()) else { return };
        let name = format!("{phase}.{}", position.next_number);
        position.next_number += 1;
        match &self.fault {
            None => {
                let unsynced = self.volumes().iter().map(|it| it.unsynced_logs()).collect();
                position.steps.push(Step { name, node, unsynced });
            }
            Some((step, fault)) if *step == name => self.strike(fault),
            Some(_) => {}
        }
    }

    fn strike(&self, fault: &Fault) {
        let volumes = self.volumes();
        match fault {
            // A host can only be crashed between two ticks, so its disk stops first.
            Fault::PowerCut { nodes, .. } => {
                nodes.iter().for_each(|node| volumes[*node].disk.fail_in(1, InjectedFault::Crash));
            }
            Fault::FullDisk { node, left: FreeSpace::Reserve } => {
                volumes[*node].fill(RESERVE_LEFT_BYTES);
            }
            Fault::FullDisk { node, left: FreeSpace::Nothing } => volumes[*node].fill(0),
        }
        self.has_struck.send_replace(true);
    }

    pub(super) fn has_struck(&self) -> bool {
        *self.has_struck.borrow()
    }

    /// Waits for the fault, which never comes in the run that finds the steps.
    pub(super) async fn struck(&self) {
        let _ = self.has_struck.subscribe().wait_for(|it| *it).await;
    }

    pub(super) async fn finished(&self) {
        let _ = self.has_finished.subscribe().wait_for(|it| *it).await;
    }

    pub(super) fn take_steps(&self) -> Vec<Step> {
        std::mem::take(&mut self.position.lock().steps)
    }
}
