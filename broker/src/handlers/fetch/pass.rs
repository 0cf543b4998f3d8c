//! One pass over the active partitions of a fetch, and the threads that it runs on.

use std::ops::ControlFlow;

use bytes::BytesMut;
use milena_cluster::time::MonotonicTime;
use milena_runtime::system::disk_gate::DiskGate;
use milena_storage::LogOffsets;

use super::read::{Inspected, ReadScope, ReadThread};
use super::throttled::ResponseBudget;
use super::*;

/// The most visits in one section of a disk gate, which must not look like a stall.
const SECTION_VISITS: usize = 64;

/// The state of a pass.
pub(super) struct ReadPass {
    pub(super) session: Box<FetchSession>,
    pub(super) results: ReadResults,
    /// The size of their records.
    pub(super) bytes: usize,
    /// Whether the leader records its follower's progress, which it does once per request.
    records_progress: bool,
    /// Whether a partition with nothing to report becomes idle, and gets no result.
    skips_idle: bool,
    /// The position of the next slot among the active ones.
    next: usize,
    left: ResponseBudget,
    /// The buffer that small reads share.
    copies: BytesMut,
}

impl ReadPass {
    fn next_slot(&self) -> Option<&FetchSlot> {
        self.session.active().get(self.next).map(|id| self.session.slot(*id))
    }

    fn next_partition(&self) -> Option<&Partition> {
        self.next_slot()?.partition.as_deref().ok()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.next == self.session.active().len()
    }

    /// Drops the results, which would hold memory outside every budget during a wait.
    pub(super) fn discard(self) -> Box<FetchSession> {
        self.session
    }
}

impl FetchOperation<'_> {
    /// Visits the active partitions in order, up to the first whose records are not in memory.
    pub(super) fn begin_pass(&self, mut session: Box<FetchSession>, is_first: bool) -> ReadPass {
        let skips_idle = session.is_incremental() && self.limits.may_wait;
        if skips_idle {
            session.watch_active();
        }
        let mut pass = ReadPass {
            left: ResponseBudget::new(self.limits.max_bytes, self.throttle_allowance(&session)),
            session,
            results: Vec::new(),
            bytes: 0,
            records_progress: is_first && self.is_follower(),
            skips_idle,
            next: 0,
            copies: BytesMut::new(),
        };
        // A follower discards the response to a request that only reports its offsets.
        pass.left.is_first =
            self.limits.max_bytes > 0 || self.limits.may_wait || !self.is_follower();
        let (gates, now) = (self.broker.replicas.shared().gates(), self.fetch_time(&pass));
        let mut continues = true;
        while continues && let Some(slot) = pass.next_slot() {
            continues = match self.section_for(slot, pass.records_progress, gates) {
                Some(gate) => gate.run(|| self.visit_run(&mut pass, gate, now)),
                None => self.visit_next(&mut pass, ReadThread::Reactor, now),
            };
        }
        pass
    }

    /// Visits the remaining partitions on threads of their data directories, so that a disk that
    /// hangs holds no other threads. Returns `None` if the broker is shutting down.
    pub(super) async fn complete_pass(&self, mut pass: ReadPass) -> Option<ReadPass> {
        while let Some(cold) = pass.next_partition() {
            let (gate, thread) = (cold.gate().clone(), ReadThread::Blocking(cold.directory_id()));
            let Self { limits, fetcher, access, .. } = *self;
            let (broker, context, rack) =
                (Arc::clone(self.broker), self.context.clone(), self.rack.clone());
            let read = gate.spawn(move || {
                let (broker, context) = (&broker, &context);
                let operation = FetchOperation { broker, context, limits, fetcher, access, rack };
                loop {
                    let now = operation.fetch_time(&pass);
                    if !operation.visit_next(&mut pass, thread, now) {
                        return pass;
                    }
                }
            });
            pass = read.await.ok()?;
        }
        Some(pass)
    }

    /// The time at which to record a follower's progress, if this pass does that.
    fn fetch_time(&self, pass: &ReadPass) -> Option<MonotonicTime> {
        pass.records_progress.then(|| self.broker.replicas.shared().clock().now())
    }

    /// Returns the gate at which a run of visits begins, if this one is going to read or to commit.
    /// Idle fetches must not wake the gates' monitor. At a troubled gate, each read decides alone.
    fn section_for<'a>(
        &self,
        slot: &FetchSlot,
        records_progress: bool,
        gates: &'a [DiskGate],
    ) -> Option<&'a DiskGate> {
        let (partition, from) = (slot.partition.as_ref().ok()?, slot.params.fetch_offset);
        let offsets = partition.reader().offsets();
        let uses_disk = from < self.read_end(partition, offsets)
            || records_progress && from > offsets.high_watermark;
        let own = uses_disk.then(|| partition.gate())?;
        // The partition's reference would keep the session borrowed.
        let gate = gates.iter().find(|gate| std::ptr::eq(*gate, own))?;
        (!gate.is_stalled() && !gate.is_crowded()).then_some(gate)
    }

    /// Visits the next partitions of one directory. Returns false if the pass cannot continue.
    fn visit_run(&self, pass: &mut ReadPass, gate: &DiskGate, now: Option<MonotonicTime>) -> bool {
        for _ in 0..SECTION_VISITS {
            if !self.visit_next(pass, ReadThread::Reactor, now) {
                return false;
            }
            if !pass.next_partition().is_some_and(|next| std::ptr::eq(next.gate(), gate)) {
                break;
            }
        }
        true
    }

    /// Visits one partition. Returns false if none is left, or this thread may not wait for it.
    #[inline(never)]
    fn visit_next(
        &self,
        pass: &mut ReadPass,
        thread: ReadThread,
        now: Option<MonotonicTime>,
    ) -> bool {
        let Some(&id) = pass.session.active().get(pass.next) else { return false };
        match self.inspect(pass.session.slot(id), now) {
            ControlFlow::Break(found) => pass.results.push((id, *found)),
            ControlFlow::Continue(inspected) => {
                pass.session.set_in_sync(id, inspected.is_in_sync);
                let LogOffsets { high_watermark, log_start_offset, .. } = inspected.offsets;
                let is_idle = inspected.may_idle
                    && pass.skips_idle
                    && pass.session.mark_idle(id, SentOffsets { high_watermark, log_start_offset });
                if !is_idle && !self.add_result(pass, id, inspected, thread) {
                    return false;
                }
            }
        }
        pass.next += 1;
        true
    }

    /// Reads a partition into a new result. Returns false if this thread may not wait for it.
    #[inline(always)]
    fn add_result(
        &self,
        pass: &mut ReadPass,
        id: SlotId,
        inspected: Inspected,
        thread: ReadThread,
    ) -> bool {
        let ReadPass { session, results, left, copies, .. } = pass;
        let FetchSlot { partition, params, .. } = session.slot(id);
        let partition = partition.as_deref().expect("an inspected slot has a partition");
        results.reserve(session.active().len() - pass.next);
        let (_, found) =
            results.push_mut((id, self.without_records(partition, params, inspected.offsets)));
        found.may_idle = inspected.may_idle;
        if inspected.is_caught_up {
            return true;
        }
        self.read(
            partition,
            (params, inspected.offsets),
            &mut ReadScope { left, copies, thread },
            found,
        );
        if found.is_on_disk {
            results.pop();
            return false;
        }
        pass.bytes += found.records.len();
        left.spend(found);
        true
    }
}
