//! Reports to the health check that requests keep waiting for memory, or that little is left.

use std::sync::Arc;

use milena_reports::format::size::format_bytes;
use milena_reports::health::ProblemKind;
use milena_runtime::limits::memory_budget::MemoryBudget;
use milena_runtime::telemetry::problems::{Failure, ProblemBoard, ProblemSource};

pub(super) struct MemoryPressure {
    problems: Arc<ProblemSource>,
    heap: Arc<ProblemSource>,
    /// The budget's count at the previous sample.
    waits: u64,
}

impl MemoryPressure {
    pub(super) fn new(board: &ProblemBoard) -> Self {
        let source = |name| board.source(ProblemKind::MemoryPressure, name);
        Self { problems: source("request memory"), heap: source("memory"), waits: 0 }
    }

    /// Also notices what no budget counts.
    pub(super) fn sample_heap(&self, heap_bytes: usize, node_bytes: usize) {
        let failure = (heap_bytes >= node_bytes / 4 * 3).then(|| {
            let size = format_bytes(node_bytes as i64);
            Failure::new(&format!("the process holds over three quarters of its {size}"))
        });
        self.heap.report(failure.map(Failure::permanent).into_iter().collect());
    }

    pub(super) fn sample(&mut self, budget: &MemoryBudget) {
        let before = std::mem::replace(&mut self.waits, budget.waits());
        let failure = (self.waits > before || budget.waiting() > 0).then(|| {
            let bytes = budget.limit_bytes();
            Failure::new(&format!("requests wait because their {bytes} bytes are used up"))
        });
        self.problems.report(failure.into_iter().collect());
    }
}

#[cfg(test)]
mod tests {
    use milena_runtime::limits::memory_budget::MemoryReservation;

    use super::*;

    #[tokio::test]
    async fn a_heap_near_the_limit_is_a_problem_at_once() {
        let board = ProblemBoard::default();
        let pressure = MemoryPressure::new(&board);
        let counts = [191, 192, 100].map(|heap_mib| {
            pressure.sample_heap(heap_mib << 20, 256 << 20);
            board.current().len()
        });
        assert_eq!(counts, [0, 1, 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_lasting_waits_are_a_problem() {
        let (board, budget) = (ProblemBoard::default(), MemoryBudget::new(1));
        let (mut pressure, mut counts) = (MemoryPressure::new(&board), Vec::new());
        for bytes in [2, 2, 2, 2, 1] {
            MemoryReservation::new(&budget).resize(bytes).await;
            pressure.sample(&budget);
            counts.push(board.current().len());
        }
        assert_eq!(counts, [0, 0, 0, 1, 0]);
    }
}
