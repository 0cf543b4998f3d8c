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
    for (defect, expected) in [
        (Defect::Server(PlantedBug::ReadsWithoutLease), world::BELIEVES_IN_ENDED_SESSION),
        (Defect::Server(PlantedBug::SyncWithoutRound), client::STALE_AFTER_SYNC),
        (Defect::Server(PlantedBug::ReadsUncommitted), client::UNCOMMITTED_READ),
        (Defect::Server(PlantedBug::SessionClockNeverStops), client::LIVE_SESSION_EXPIRED),
        (Defect::Server(PlantedBug::EventsAfterResponse), client::CHANGE_BEFORE_EVENT),
        (Defect::Server(PlantedBug::MissedEventsNotReplayed), client::CHANGE_BEFORE_EVENT),
        (Defect::NoGraceAfterFailover, world::BELIEVES_IN_ENDED_SESSION),
        (Defect::DeletesLogAtSnapshotStart, world::REPLAY_FAILS),
    ] {
        let is_found = (0..400).any(|seed| World::new(seed, Some(defect)).run() == Err(expected));
        assert!(is_found, "{defect:?} never caused: {expected}");
    }
}
