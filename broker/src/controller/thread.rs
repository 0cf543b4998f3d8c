//! The thread that steps the driver. Queued events are handled in batches that share one sync.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use milena_cluster::quorum::QuorumInput;
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::NoOpRecord;
use milena_runtime::system::simulated_waits::{self, DiskWork};
use milena_runtime::system::tasks;
use tokio::sync::mpsc::UnboundedReceiver;

use super::driver::ControllerDriver;
use super::error::FatalError;
use super::handle::{ControllerEvent, ControllerHandle};
use super::work_queue::{self, WorkReceiver};

/// The maximum number of events that share one sync.
const MAX_BATCH: usize = 256;
/// A thread that handled no events for this long has stalled, on the disk or with its whole
/// process.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);

/// Measures how long the thread handled no events.
#[derive(Clone, Copy, Debug, Default)]
struct StallDetector {
    /// How long the last batch took.
    last_batch: Duration,
    /// When the thread was due to check its queue again, with or without events.
    next_look: MonotonicTime,
}

impl StallDetector {
    /// Returns how long the thread handled no events before `now`, if that exceeds the threshold.
    fn stall(&self, now: MonotonicTime) -> Option<Duration> {
        let stall = self.last_batch + now.since(self.next_look);
        Some(stall).filter(|stall| *stall >= STALL_THRESHOLD)
    }
}

impl ControllerDriver {
    pub fn spawn(mut self, node: NodeId) -> std::io::Result<ControllerHandle> {
        let events = self.events.take().expect("a driver is started once");
        let handle = ControllerHandle {
            inbox: self.inbox(),
            node,
            view: self.quorum.watch(),
            meter: self.quorum.meter().clone(),
            detector: self.detector.clone(),
            disks: self.disks.clone(),
            network: Arc::default(),
            log: Some(self.quorum.store.log.reader()),
        };
        match events {
            WorkReceiver::Thread(events) => {
                let run = move || {
                    let result = self.run(&events);
                    self.end_process_on_error(result);
                };
                std::thread::Builder::new().name("controller".into()).spawn(run)?;
            }
            WorkReceiver::Task(mut events) => drop(tasks::spawn(async move {
                let result = self.run_as_task(&mut events).await;
                self.end_process_on_error(result);
                // The simulated process ends as a whole: until then nothing may see that the driver
                // and its channels are gone.
                std::future::pending::<()>().await;
            })),
        }
        Ok(handle)
    }

    /// Terminates the process after an error. The next start recovers from disk.
    fn end_process_on_error(&self, result: Result<(), FatalError>) {
        if let Err(error) = result {
            error!(
                path = %self.quorum.store.log.path().display(),
                %error,
                "the metadata log cannot be used, so the node exits; fix the cause or replace the \
                 disk, then restart the node (docs/operate/disk-failures.md)"
            );
            (self.environment.end)();
        }
    }

    fn run(&mut self, events: &Receiver<ControllerEvent>) -> Result<(), FatalError> {
        self.quorum.may_block = true;
        let disks = self.disks.clone();
        let mut stalls = StallDetector::default();
        while !self.is_stopped {
            let first = match events.recv_timeout(self.idle_time()) {
                Err(RecvTimeoutError::Disconnected) => break,
                received => received.ok(),
            };
            let _wait = disks.metadata_work.begin();
            self.process_batch(&mut first.into_iter().chain(events.try_iter()), &mut stalls)?;
        }
        Ok(())
    }

    async fn run_as_task(
        &mut self,
        events: &mut UnboundedReceiver<ControllerEvent>,
    ) -> Result<(), FatalError> {
        let mut stalls = StallDetector::default();
        while !self.is_stopped {
            let first = match work_queue::recv_timeout(events, self.idle_time()).await {
                Err(RecvTimeoutError::Disconnected) => break,
                received => received.ok(),
            };
            let more = std::iter::from_fn(|| events.try_recv().ok());
            let end_offset = self.quorum.member.log_end_offset();
            self.process_batch(&mut first.into_iter().chain(more), &mut stalls)?;
            if self.quorum.member.log_end_offset() != end_offset {
                simulated_waits::wait(DiskWork::MetadataSync).await;
            }
        }
        Ok(())
    }

    /// Runs due work, handles the events, then syncs once for all of them.
    fn process_batch(
        &mut self,
        events: &mut dyn Iterator<Item = ControllerEvent>,
        stalls: &mut StallDetector,
    ) -> Result<(), FatalError> {
        let began = self.quorum.now().instant;
        if let Some(stall) = stalls.stall(began) {
            // Heartbeats, fetches and responses from the stall are still in the queue.
            if let Some(duties) = &mut self.duties {
                let stalled_ms = stall.as_millis();
                warn!(stalled_ms, "the controller thread was delayed");
                duties.extend_sessions(began, stall);
            }
            self.step(QuorumInput::Stalled)?;
        }
        self.tick()?;
        let mut count = 0;
        for event in events.take(MAX_BATCH) {
            self.handle(event)?;
            count += 1;
        }
        // A full batch may have left heartbeats in the queue.
        if count < MAX_BATCH {
            self.fence_expired_brokers()?;
        }
        self.check_leaders()?;
        self.remove_expired()?;
        self.append_if_idle()?;
        self.commit_if_due()?;
        self.snapshot_if_due()?;
        let ended = self.quorum.now().instant;
        *stalls = StallDetector {
            last_batch: ended.since(began),
            next_look: ended.plus(self.idle_time()),
        };
        Ok(())
    }

    fn handle(&mut self, event: ControllerEvent) -> Result<(), FatalError> {
        match event {
            ControllerEvent::Decide(job, timing) => self.run_job(job, timing),
            ControllerEvent::Upgrade(level, reply) => self.upgrade_kraft_version(level, reply),
            ControllerEvent::QuorumRequest(request, reply) => self.on_request(request, reply),
            ControllerEvent::Answered(envelope) => self.on_response(envelope),
            ControllerEvent::ReadCommitted(reply) => {
                // The task may have stopped waiting.
                let _ = reply.send(self.image().clone());
                Ok(())
            }
            ControllerEvent::ReplaceDamagedMetadata => {
                self.quorum.store.is_damaged.set(true);
                Ok(())
            }
            ControllerEvent::Stop => {
                self.is_stopped = true;
                Ok(())
            }
            ControllerEvent::Located(voter, endpoints) => {
                self.step(QuorumInput::Located(voter, endpoints)).map(drop)
            }
            ControllerEvent::Resign => self.step(QuorumInput::Resign).map(drop),
            ControllerEvent::Unanswered(node, correlation) => {
                self.step(QuorumInput::Unanswered(node, correlation)).map(drop)
            }
            ControllerEvent::Arriving(node, correlation) => {
                self.step(QuorumInput::Arriving(node, correlation)).map(drop)
            }
            ControllerEvent::ProcessEnded(node) => self.step(QuorumInput::Gone(node)).map(drop),
            ControllerEvent::BrokerUnresponsive(broker) => self.demote_broker(broker),
        }
    }

    fn demote_broker(&mut self, broker: NodeId) -> Result<(), FatalError> {
        let Some(duties) = &mut self.duties else { return Ok(()) };
        duties.sessions.mark_unresponsive(broker);
        let partitions = self.decide(|controller| controller.demote_broker(broker))?;
        if partitions > 0 {
            warn!(
                broker = broker.0,
                partitions,
                "demoted: the broker does not respond, so its partitions continue without it; it \
                 rejoins their ISRs once it has caught up"
            );
        }
        Ok(())
    }

    fn fence_expired_brokers(&mut self) -> Result<(), FatalError> {
        while let Some(duties) = &self.duties {
            let now = self.quorum.now().instant;
            let Some(records) = duties.fence_next(now, self.controller()) else { break };
            self.propose(records)?;
        }
        Ok(())
    }

    fn append_if_idle(&mut self) -> Result<(), FatalError> {
        let (end_offset, now) = (self.quorum.member.log_end_offset(), self.quorum.now().instant);
        let duties = self.duties.as_mut();
        if duties.is_some_and(|duties| duties.needs_empty_record(end_offset, now)) {
            self.propose(vec![NoOpRecord::default().into()])?;
        }
        Ok(())
    }

    fn check_leaders(&mut self) -> Result<(), FatalError> {
        let now = self.quorum.now().instant;
        let Some(duties) = &mut self.duties else { return Ok(()) };
        let records = duties.check_leaders(now, self.quorum.store.controller());
        self.propose(records)
    }

    fn remove_expired(&mut self) -> Result<(), FatalError> {
        let now = self.quorum.now();
        let Some(duties) = &mut self.duties else { return Ok(()) };
        let controller = self.quorum.store.controller();
        let mut records = duties.remove_expired_tokens(now.instant, &self.token_clock, controller);
        records.extend(duties.remove_expired_settings(now.instant, controller));
        self.propose(records)
    }
}
