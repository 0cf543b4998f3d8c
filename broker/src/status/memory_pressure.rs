//! Reports to the health check that requests keep waiting for memory.

use std::sync::Arc;

use milena_reports::health::ProblemKind;
use milena_runtime::limits::memory_budget::MemoryBudget;
use milena_runtime::telemetry::problems::{Failure, ProblemBoard, ProblemSource};

pub(super) struct MemoryPressure {
    problems: Arc<ProblemSource>,
    /// The budget's count at the previous sample.
    waits: u64,
}

impl MemoryPressure {
    pub(super) fn new(board: &ProblemBoard) -> Self {
        Self { problems: board.source(ProblemKind::MemoryPressure, "request memory"), waits: 0 }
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
