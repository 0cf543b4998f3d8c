//! A seeded simulation of real servers and model clients, over a log that only the latest leader
//! can append to. Leaders are killed, frozen, or deposed without noticing; clients pause, lose
//! their connections, and get cut off together with a deposed leader.
//!
//! Every planted bug must violate the property that its mechanism exists for.

mod client;
mod world;

use milena_seeds::simulation::passes;

use super::super::state::PlantedBug;
use world::{Defect, World};

#[test]
fn all_properties_hold_under_faults() {
    passes("ZOOKEEPER", 3000, |seed| World::new(seed, None).run().map_err(str::to_owned));
}

#[test]
fn planted_bugs_are_found() {
    // Each search begins at the seed that has last found the bug.
    for (defect, expected, first) in [
        (Defect::Server(PlantedBug::ReadsWithoutLease), world::BELIEVES_IN_ENDED_SESSION, 76),
        (Defect::Server(PlantedBug::SyncWithoutRound), client::STALE_AFTER_SYNC, 0),
        (Defect::Server(PlantedBug::ReadsUncommitted), client::UNCOMMITTED_READ, 0),
        (Defect::Server(PlantedBug::SessionClockNeverStops), client::LIVE_SESSION_EXPIRED, 0),
        (Defect::Server(PlantedBug::EventsAfterResponse), client::CHANGE_BEFORE_EVENT, 0),
        (Defect::Server(PlantedBug::MissedEventsNotReplayed), client::CHANGE_BEFORE_EVENT, 0),
        (Defect::NoGraceAfterFailover, world::BELIEVES_IN_ENDED_SESSION, 6),
        (Defect::DeletesLogAtSnapshotStart, world::REPLAY_FAILS, 64),
    ] {
        let reveals = |seed: &u64| World::new(*seed, Some(defect)).run() == Err(expected);
        let seed = (first..400).chain(0..first).find(reveals);
        assert!(seed.is_some(), "{defect:?} never caused: {expected}");
        println!("{defect:?} is found by seed {seed:?}");
    }
}
