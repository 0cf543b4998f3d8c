//! A node's budget for decompression, which the decoder applies to every caller.
//!
//! Large windows and large records each have a pool. Threads get its memory in the order of their
//! arrival, and one that needs more than the whole pool gets it alone.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use milena_protocol::record::budget::{
    self, DecompressionBudget, MIN_RECORD_LIMIT_BYTES, MemoryUse,
};
use parking_lot::{Condvar, Mutex};

use crate::limits::memory_plan::MemoryPart;
use crate::system::blocking::run_blocking_in_place;
use crate::system::workers::is_node_thread;

/// A thread that holds memory for longer waits for a hung disk, and must not block the others.
const MAX_HOLD: Duration = Duration::from_secs(10);
/// How often a waiting thread looks for such a holder.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

static WINDOWS: LazyLock<Pool> = LazyLock::new(|| Pool::new(MemoryPart::Decompression.bytes()));
static RECORDS: LazyLock<Pool> = LazyLock::new(|| Pool::new(max_record_bytes()));

/// Puts all decompression in this process under the budget.
pub fn install() {
    budget::install(&NodeBudget);
}

/// Returns the largest record of a compressed batch that this node holds in memory.
pub fn max_record_bytes() -> usize {
    MemoryPart::LargeRecords.bytes().max(MIN_RECORD_LIMIT_BYTES)
}

struct NodeBudget;

impl DecompressionBudget for NodeBudget {
    fn max_record_bytes(&self) -> usize {
        max_record_bytes()
    }

    fn reserve(&self, memory_use: MemoryUse, bytes: usize) -> Box<dyn Any + Send + Sync> {
        let pool: &'static Pool = match memory_use {
            MemoryUse::Window => &WINDOWS,
            MemoryUse::Records => &RECORDS,
        };
        Box::new(pool.reserve(bytes))
    }

    fn run_long(&self, work: &mut dyn FnMut()) {
        run_off_workers(work);
    }
}

/// The threads of a program that embeds a broker may not allow a handoff.
fn run_off_workers(work: impl FnOnce()) {
    if is_node_thread() { run_blocking_in_place(work) } else { work() }
}

struct Pool {
    queue: Mutex<PoolQueue>,
    changed: Condvar,
}

impl Pool {
    fn new(limit_bytes: usize) -> Self {
        let queue = PoolQueue { limit_bytes, ..PoolQueue::default() };
        Self { queue: Mutex::new(queue), changed: Condvar::new() }
    }

    fn reserve(&self, bytes: usize) -> PoolGuard<'_> {
        let mut queue = self.queue.lock();
        let ticket = queue.join();
        let is_admitted = queue.admit(ticket, bytes, Instant::now());
        drop(queue);
        if !is_admitted {
            run_off_workers(|| {
                let mut queue = self.queue.lock();
                while !queue.admit(ticket, bytes, Instant::now()) {
                    self.changed.wait_for(&mut queue, CHECK_INTERVAL);
                }
                // The next one may fit too.
                self.changed.notify_all();
            });
        }
        PoolGuard { pool: self, ticket }
    }
}

struct PoolGuard<'p> {
    pool: &'p Pool,
    ticket: u64,
}

impl Drop for PoolGuard<'_> {
    fn drop(&mut self) {
        self.pool.queue.lock().release(self.ticket);
        self.pool.changed.notify_all();
    }
}

#[derive(Default)]
struct PoolQueue {
    limit_bytes: usize,
    last_ticket: u64,
    waiting: VecDeque<u64>,
    holders: Vec<Holder>,
}

struct Holder {
    ticket: u64,
    bytes: usize,
    since: Instant,
}

impl PoolQueue {
    fn join(&mut self) -> u64 {
        self.last_ticket += 1;
        self.waiting.push_back(self.last_ticket);
        self.last_ticket
    }

    /// Gives memory to a waiting ticket if it is the first, and the memory is free.
    fn admit(&mut self, ticket: u64, bytes: usize, now: Instant) -> bool {
        self.holders.retain(|holder| now.duration_since(holder.since) < MAX_HOLD);
        let held_bytes: usize = self.holders.iter().map(|holder| holder.bytes).sum();
        let fits = held_bytes == 0 || held_bytes + bytes <= self.limit_bytes;
        if !fits || self.waiting.front() != Some(&ticket) {
            return false;
        }
        self.waiting.pop_front();
        self.holders.push(Holder { ticket, bytes, since: now });
        true
    }

    fn release(&mut self, ticket: u64) {
        self.holders.retain(|holder| holder.ticket != ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_reservation_runs_alone_and_is_not_overtaken() {
        let (mut queue, now) = (PoolQueue { limit_bytes: 8, ..Default::default() }, Instant::now());
        let [first, oversized, small] = [(); 3].map(|()| queue.join());
        assert!(queue.admit(first, 3, now));
        assert!(!queue.admit(oversized, 32, now));
        assert!(!queue.admit(small, 3, now));
        queue.release(first);
        assert!(queue.admit(oversized, 32, now));
        assert!(!queue.admit(small, 3, now));
        queue.release(oversized);
        assert!(queue.admit(small, 3, now));
    }

    #[test]
    fn a_hung_holder_does_not_block_the_others() {
        let (mut queue, now) = (PoolQueue { limit_bytes: 8, ..Default::default() }, Instant::now());
        let [hung, next] = [(); 2].map(|()| queue.join());
        assert!(queue.admit(hung, 8, now));
        assert!(!queue.admit(next, 8, now + MAX_HOLD / 2));
        assert!(queue.admit(next, 8, now + MAX_HOLD));
    }
}
