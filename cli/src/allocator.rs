//! The allocator of a process that runs a node. An embedded broker leaves it to its host.

use std::time::Duration;

use milena_runtime::jobs::{Job, JobBoard, JobSpec, Step};
use milena_runtime::limits::memory_plan;
use milena_runtime::system::blocking;

/// Long enough that a steady load rarely faults its pages in again.
const TRIM_INTERVAL: Duration = Duration::from_secs(60);

/// Limits the number of arenas. Call it before any thread starts.
pub fn limit_arenas() {
    milena_storage::limit_allocator_arenas(memory_plan::max_arenas());
}

/// Starts a job that returns free memory, so that a node does not stay at its peak usage.
pub fn spawn_trimming(jobs: &JobBoard) {
    jobs.spawn(JobSpec::auxiliary("memory trimming").delayed(), Box::new(MemoryTrimming));
}

struct MemoryTrimming;

impl Job for MemoryTrimming {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async { Ok(blocking::spawn(milena_storage::trim_allocator_arenas).await?) })
    }

    fn pause(&self) -> Option<Duration> {
        Some(TRIM_INTERVAL)
    }
}
