//! Keeps the list of a partition's memory current, so that requests can prefetch it.

use std::sync::Arc;

use milena_storage::{Access, Footprint};

use super::super::replica_state::ReplicaState;
use super::Partition;

/// The list is rebuilt after this many appends, because roles, segments and sessions change.
const APPENDS_PER_REFRESH: u8 = 64;
/// It is also rebuilt at each of the first appends, while producers and sessions arrive.
const FIRST_APPENDS: u8 = 3;

impl Partition {
    /// Starts to load what an operation touches in all these partitions, so that their cache misses
    /// overlap. Has no other effect.
    pub fn prefetch_all<'a>(
        partitions: impl Iterator<Item = &'a Arc<Self>> + Clone,
        access: Access,
    ) {
        partitions.clone().for_each(Footprint::prefetch_shared);
        partitions.for_each(|partition| partition.footprint.prefetch(access));
    }

    /// Updates the footprint after an append of `bytes`.
    pub(super) fn update_footprint(&self, state: &mut ReplicaState, bytes: usize) {
        state.log.record_tail(&self.footprint, bytes);
        state.footprint_age += 1;
        if state.footprint_age > FIRST_APPENDS + APPENDS_PER_REFRESH {
            state.footprint_age = FIRST_APPENDS;
        }
        if state.footprint_age > FIRST_APPENDS {
            return;
        }
        let mut recorder = self.footprint.record();
        recorder.add(&*self.reader, Access::ANY);
        recorder.add(self.undecided.cell(), Access::ANY);
        state.log.record_footprint(&mut recorder);
        let Ok(leader) = state.leader() else { return };
        recorder.add(leader.standing().isr.as_slice(), Access::WRITE);
        for (_, progress) in leader.followers() {
            // The map's keys are beside the values.
            let start = std::ptr::from_ref(progress).addr();
            recorder.add_range(start - 64..start + size_of_val(progress), Access::WRITE);
        }
        self.log_end_waiters.record_footprint(&mut recorder, Access::WRITE);
        self.progress.record_footprint(&mut recorder, Access::ANY);
    }
}
