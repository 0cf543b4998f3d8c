//! A thread that samples a node's sections, and keeps the runtime going while one is blocked.
//!
//! Tokio's idle workers sleep until a running one wakes them. If the only running worker blocks,
//! no thread polls the sockets or the timers. A new task wakes a worker, which takes that over.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use super::sections::NodeSections;
use crate::system::stranded_tasks;

pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// After this many samples without a section, the thread sleeps until the next one.
const QUIET_SAMPLES: u32 = 3;
/// How often requests that wait for a stalled directory check their condition, in samples.
const RECHECK_SAMPLES: u32 = 20;

/// Starts or resumes the sampling. Call it after a section has been recorded.
#[inline]
pub(super) fn ensure_sampling(node: &Arc<NodeSections>) {
    if !node.is_sampled.load(Ordering::SeqCst) {
        resume(node);
    }
}

#[cold]
fn resume(node: &Arc<NodeSections>) {
    node.is_sampled.store(true, Ordering::SeqCst);
    let monitor = node.monitor.get_or_init(|| {
        let node = Arc::downgrade(node);
        let started = thread::Builder::new().name("disk-gate".to_owned()).spawn(move || run(&node));
        let started = started.inspect_err(|error| {
            warn!(%error, "cannot start a thread, so a slow disk may delay unrelated requests");
        });
        Some(started.ok()?.thread().clone())
    });
    if let Some(monitor) = monitor {
        monitor.unpark();
    }
}

fn run(node: &Weak<NodeSections>) {
    let (mut samples, mut quiet_count) = (Samples::default(), 0);
    loop {
        thread::sleep(SAMPLE_INTERVAL);
        let Some(node) = node.upgrade() else { return };
        // Before the last sample: a section is either in that sample, or resumes the sampling.
        let may_rest = quiet_count + 1 >= QUIET_SAMPLES;
        if may_rest {
            node.is_sampled.store(false, Ordering::SeqCst);
        }
        if samples.take(&node) {
            quiet_count = 0;
        } else if may_rest {
            drop(node);
            thread::park();
        } else {
            quiet_count += 1;
        }
    }
}

/// What the previous sample has found.
#[derive(Default)]
struct Samples {
    /// Each slot's value, and in how many earlier samples it was the same.
    slots: Vec<(u64, u32)>,
    /// The number of sections that have started without a worker.
    thread_sections: u64,
    /// The age of the oldest section of each directory.
    ages: Vec<Option<u32>>,
    count: u32,
}

impl Samples {
    /// Publishes the age of each directory's oldest section. Returns whether any section has run
    /// since the previous sample.
    fn take(&mut self, node: &NodeSections) -> bool {
        self.count = self.count.wrapping_add(1);
        let (ages, mut started) = (&mut self.ages, 0);
        ages.clear();
        for (count, age) in node.directories.iter().map(|directory| directory.sample()) {
            started += count;
            ages.push(age);
        }
        let mut is_active = std::mem::replace(&mut self.thread_sections, started) != started;
        if let Some(workers) = node.workers.get() {
            self.slots.resize(workers.slots.len(), (0, 0));
            let (mut is_taken, mut has_blocked) = (false, false);
            for (slot, (known, age)) in workers.slots.iter().zip(&mut self.slots) {
                let (word, directory) = slot.sample();
                *age = if word == *known { age.saturating_add(1) } else { 0 };
                is_active |= std::mem::replace(known, word) != word;
                if let Some(directory) = directory {
                    ages[directory] = ages[directory].max(Some(*age));
                    is_taken = true;
                    // Repeated, since a section that was only slow may block later.
                    has_blocked |= age.is_power_of_two();
                }
            }
            if has_blocked {
                stranded_tasks::wake_all();
            }
            if is_taken {
                stranded_tasks::spawn_empty(&workers.runtime);
            }
        }
        for (directory, age) in node.directories.iter().zip(ages) {
            is_active |= age.is_some();
            let age = age.unwrap_or(0);
            let has_ended = directory.stalled_samples.swap(age, Ordering::SeqCst) > age;
            if has_ended || self.count.is_multiple_of(RECHECK_SAMPLES) {
                directory.wake_requests();
            }
        }
        is_active
    }
}
