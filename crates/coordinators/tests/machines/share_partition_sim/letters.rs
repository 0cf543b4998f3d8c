//! Tracks the dead letters that were written and those that are expected.

use std::collections::BTreeSet;

use milena_coordinators::share::partition::DeadLetters;
use milena_coordinators::share::state::DeliveryState;

use crate::share_partition_sim::log::SimulatedLog;
use crate::share_partition_sim::model::{Model, Phase};
use crate::share_partition_sim::store::StateStore;

#[derive(Default)]
pub struct DeadLetterTracker {
    /// The dead letters that the machine has requested to be written.
    pub begun: Option<Vec<DeadLetters>>,
    written: BTreeSet<i64>,
    needed: BTreeSet<i64>,
}

impl DeadLetterTracker {
    pub fn begin(
        &mut self,
        letters: Vec<DeadLetters>,
        model: &Model,
        store: &StateStore,
    ) -> Result<(), String> {
        for DeadLetters { span, delivery_count, .. } in &letters {
            for offset in span.start.0..span.end.0 {
                let entry = model.entry(offset);
                if entry.phase != Phase::Archiving || entry.count != *delivery_count {
                    return Err(format!("a letter is wanted for {offset}, but {entry:?}"));
                }
                match store.state(offset) {
                    Some(DeliveryState::Archiving) => _ = self.needed.insert(offset),
                    // A member finished it, learned that this was not stored, and then rejected it.
                    Some(state) if state.is_over() => {}
                    _ => return Err(format!("{offset} may still come back, and gets a letter")),
                }
            }
        }
        match self.begun.replace(letters) {
            None => Ok(()),
            Some(_) => Err("letters are asked for twice".to_owned()),
        }
    }

    /// Marks the dead letters of records before this offset as written.
    pub fn write(&mut self, letters: &[DeadLetters], end: i64) {
        let offsets = letters.iter().flat_map(|letters| letters.span.start.0..letters.span.end.0);
        self.written.extend(offsets.filter(|offset| *offset < end));
    }

    pub fn is_written(&self, offset: i64) -> bool {
        self.written.contains(&offset)
    }

    /// Drops the expected dead letters, because the group no longer uses a dead-letter queue.
    pub fn waive(&mut self) {
        self.needed.clear();
    }

    /// Checks that a dead-lettered record is never delivered, and that one that needs a dead letter
    /// is not skipped.
    pub fn check(&self, start: i64, log: &SimulatedLog, model: &Model) -> Result<(), String> {
        let lacks = |offset: &&i64| log.is_record(**offset) && !self.written.contains(*offset);
        if let Some(lost) = self.needed.range(..start).find(lacks) {
            return Err(format!("{lost} has no letter, and the start is {start}"));
        }
        let is_waiting =
            |offset: &i64| log.is_record(*offset) && model.entry(*offset).phase == Phase::Archiving;
        if let Some(lost) = (0..start).find(is_waiting) {
            return Err(format!("{lost} waits for its letter, and the start is {start}"));
        }
        let is_back = |offset: &&i64| {
            matches!(model.entry(**offset).phase, Phase::Available | Phase::Acquired { .. })
        };
        match self.written.range(start..).find(is_back) {
            Some(back) => Err(format!("{back} has a letter and is delivered again")),
            None => Ok(()),
        }
    }
}
