//! Simulates the threads of a Kafka Streams application with lost, duplicated and late messages,
//! processes that restart with and without their state, new releases of the application, changing
//! topics, and a coordinator that dies. No task runs twice, and at the end all of them run.
//!
//! A seed determines the whole run: `STREAMS_GROUP_SEEDS=N` runs that many, `STREAMS_GROUP_SEED=S`
//! shows one.

mod application;
mod bugs;
mod checks;
mod cluster;
mod host;
mod thread;

use milena_coordinators::group::GroupCoordinator;
use milena_seeds::simulation::{self, Outcome, quietly};

use self::cluster::StreamsSimulation;
use self::host::StreamsHost;

const SEEDS: u64 = 100;

fn run<H: StreamsHost>(seed: u64, is_traced: bool) -> Outcome {
    let mut world = StreamsSimulation::<H>::new(seed, is_traced);
    let violation = quietly(|| world.run()).err();
    (world.report(), violation)
}

#[test]
fn every_task_has_one_owner_in_the_end_and_never_two() {
    let expected = [
        "answer lost",
        "append refused",
        "coordinator died",
        "died",
        "fell silent",
        "fenced",
        "forgotten",
        "healed",
        "late messages",
        "left",
        "left for a while",
        "log compacted",
        "name taken",
        "records lost",
        "released",
        "request doubled",
        "request lost",
        "restarted",
        "restarted without state",
        "standbys changed",
        "stuck",
        "ticked",
        "topics changed",
        "topics created",
        "waited for others to stop",
    ];
    simulation::holds("STREAMS_GROUP", SEEDS, run::<GroupCoordinator>, &expected);
}

#[test]
fn a_seed_of_streams_groups_gives_the_same_run_again() {
    simulation::repeats(run::<GroupCoordinator>);
}

fn found<H: StreamsHost>(name: &str) -> bool {
    simulation::finds("STREAMS_GROUP", name, run::<H>)
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_of_streams_groups_are_found() {
    use host::PlantedGroup;
    let found = [
        found::<PlantedGroup<bugs::ForgetsOwners>>("a task is given away too early"),
        found::<PlantedGroup<bugs::ForgetsProcesses>>("a process gets a task twice"),
        found::<PlantedGroup<bugs::SilenceRevokes>>("a missing report counts as given up"),
        found::<PlantedGroup<bugs::AnyEpochCatchesUp>>("any epoch catches up"),
        found::<PlantedGroup<bugs::FormerOwnersCommit>>("commits of former owners count"),
        found::<PlantedGroup<bugs::NeverResendsTasks>>("lost answers are not repeated"),
        found::<PlantedGroup<bugs::AnyoneKnowsTheTopology>>("tasks of an unknown topology"),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
