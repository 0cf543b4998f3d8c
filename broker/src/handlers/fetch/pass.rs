//! One pass over the active partitions of a fetch, and the threads that it runs on.

use bytes::BytesMut;
use milena_cluster::time::MonotonicTime;
use milena_runtime::system::disk_gate::DiskGate;

use super::read::{ReadThread, Visit};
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

    fn add(&mut self, id: SlotId, found: PartitionReadResult) {
        let bytes = found.records.len();
        let aborted_bytes = found.aborted.as_ref().map_or(0, |it| size_of_val(it.as_slice()));
        self.bytes += bytes;
        self.left.bytes = self.left.bytes.saturating_sub(bytes + aborted_bytes);
        self.left.is_first &= bytes == 0;
        if found.is_throttled {
            self.left.throttled_bytes += bytes as u64;
        }
        if self.results.is_empty() {
            self.results = Vec::with_capacity(self.session.active().len() - self.next);
        }
        self.results.push((id, found));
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
        let slot = pass.session.slot(id);
        let mut visit = Visit {
            left: &pass.left,
            copies: &mut pass.copies,
            thread,
            fetched_at: now,
            is_in_sync: slot.is_in_sync,
        };
        let found = match &slot.partition {
            Ok(partition) => self.visit(partition, &slot.params, &mut visit),
            Err(code) => PartitionReadResult::fault(self.downgraded(*code)),
        };
        if found.is_on_disk {
            return false;
        }
        pass.session.set_in_sync(id, visit.is_in_sync);
        if !(found.may_idle && pass.skips_idle && pass.session.mark_idle(id, found.offsets())) {
            pass.add(id, found);
        }
        pass.next += 1;
        true
    }
}
