//! Drains a queue: members continue without faults until every record is finished.

use std::time::{Duration, Instant};

use milena_seeds::Rng;

use super::{letters, member};
use crate::history::check::facts::HistoryIndex;
use crate::history::check::queue::QueueVerdict;
use crate::history::queue::QueueRecorder;
use crate::history::recorder::HistoryRecorder;
use crate::workload::settings::ClientSettings;

/// How long members work between two checks.
const SHIFT: Duration = Duration::from_secs(5);
/// How long to wait without progress before the remaining records count as lost. A lock lasts 30
/// seconds.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Consumes until all records are finished or progress stops, then checks the queue. All producers
/// must have stopped.
pub async fn run(
    settings: &ClientSettings,
    history: &HistoryRecorder,
    queue: &QueueRecorder,
    facts: &HistoryIndex<'_>,
    mut random: Rng,
) -> Result<QueueVerdict, String> {
    let (mut left, mut moved) = (u64::MAX, Instant::now());
    loop {
        let end = Instant::now() + SHIFT;
        member::run(settings, history, queue, random.fork(), || Instant::now() > end).await;
        let verdict = QueueVerdict::of(facts, &queue.history(letters::read(settings)?));
        if verdict.unfinished() < left {
            (left, moved) = (verdict.unfinished(), Instant::now());
        }
        if left == 0 || moved.elapsed() > TIMEOUT {
            return Ok(verdict);
        }
    }
}
