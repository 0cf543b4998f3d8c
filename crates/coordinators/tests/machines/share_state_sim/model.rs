//! The state of a share partition with one entry for each offset.

use std::collections::BTreeMap;

use milena_coordinators::share::state::{DeliveryState, StateBatch};
use milena_protocol::ids::Offset;
use milena_seeds::Rng;

/// All offsets are below it.
const END: u64 = 40;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model(BTreeMap<i64, (i16, DeliveryState)>);

impl Model {
    pub fn of(batches: &[StateBatch]) -> Self {
        let mut model = Self::default();
        for batch in batches {
            for offset in batch.first.0..=batch.last.0 {
                let before = model.0.insert(offset, (batch.delivery_count, batch.state));
                assert_eq!(before, None, "{batches:?} overlap");
            }
        }
        model
    }

    /// The higher count wins, then the higher state.
    pub fn merge(&mut self, batches: &[StateBatch]) {
        for batch in batches {
            for offset in batch.first.0..=batch.last.0 {
                let new = (batch.delivery_count, batch.state);
                let known = self.0.entry(offset).or_insert(new);
                *known = new.max(*known);
            }
        }
    }

    pub fn start_at(&mut self, start: Option<Offset>) {
        self.0.retain(|offset, _| start.is_none_or(|start| *offset >= start.0));
    }
}

/// Generates up to eight batches, in any order, which may overlap.
pub fn random_batches(rng: &mut Rng) -> Vec<StateBatch> {
    let states = [DeliveryState::Available, DeliveryState::Acknowledged, DeliveryState::Archived];
    let mut batches: Vec<StateBatch> = Vec::new();
    for _ in 0..rng.below(9) {
        let first = rng.below(END);
        let last = rng.within(first, (first + 8).min(END - 1));
        batches.push(StateBatch {
            first: Offset(first as i64),
            last: Offset(last as i64),
            state: *rng.pick(&states).unwrap(),
            delivery_count: rng.within(1, 3) as i16,
            failed_at: None,
        });
    }
    if rng.chance(700) {
        batches.sort_by_key(|batch| batch.first);
        batches.dedup_by(|next, before| next.first <= before.last);
    }
    batches
}
