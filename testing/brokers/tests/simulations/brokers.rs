//! Runs the simulation of three brokers, and tests its checkers.

use std::process::Command;

use milena_seeds::simulation::{Coverage, campaign};

#[cfg(feature = "long")]
use crate::command::{SHAPE, transcript};
use crate::command::{run_seed, simulator};

pub fn simulation(seed: u64) -> Command {
    simulator(&[&seed.to_string()])
}

/// Checks that no acknowledged record is lost, duplicated or moved, that a transactional group
/// copies each record exactly once, and that the cluster recovers after its faults.
#[test]
fn nothing_acknowledged_is_lost_whatever_happens() {
    let holders = ["write buffer", "sync journal"];
    let Coverage { seeds, met } = campaign("BROKERS", 4, &|seed, is_traced| {
        let (mut report, violation) = run_seed(simulation(seed), is_traced);
        for holder in holders {
            let event = format!("crashes with records in its {holder}");
            if report.transcript.iter().any(|line| line.contains(&event)) {
                report.met.insert(holder, 1);
            }
        }
        (report, violation)
    });
    // One seed of a run that starts elsewhere may have no such crash.
    let may_miss_one = !seeds.contains(&0) && seeds.count() < 10;
    assert!(met.len() == holders.len() || may_miss_one, "crashes used only {met:?}");
}

#[cfg(feature = "long")]
#[test]
fn the_production_shape_survives_faults_of_links_directories_and_clocks() {
    let transcript = transcript(simulation(114).env(SHAPE, "production"));
    let directories = [".second/", "moves to directory", "Fill(1, 1)"];
    let others = ["broker-6 serves", "Sever", "Silence", "Jump"];
    for event in directories.into_iter().chain(others) {
        assert!(transcript.contains(event), "the run has no {event}");
    }
}

/// Returns the events between the first restart and the end of the faults.
#[cfg(feature = "long")]
fn events_between_faults(seed: u64) -> String {
    let transcript = transcript(&mut simulation(seed));
    let after_restart = transcript.split_inclusive('\n').skip_while(|it| !it.contains(" Start("));
    after_restart.take_while(|line| !line.contains("no more faults")).collect()
}

/// Some schedules keep a broker down throughout, so that the balancer rightly waits.
#[cfg(feature = "long")]
#[test]
fn replicas_move_and_znodes_change_between_faults() {
    let mut missing = vec!["the balancer has moved", "writes znode", "loses a compare-and-set"];
    for seed in (0..40).filter(|seed| milena_brokers::plan::has_services(*seed)) {
        let events = events_between_faults(seed);
        missing.retain(|event| !events.contains(event));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run has {missing:?}");
}

#[cfg(feature = "long")]
#[test]
fn schemas_are_registered_between_faults() {
    let seed = (0..40).find(|seed| milena_brokers::plan::has_registry(*seed)).unwrap();
    assert!(events_between_faults(seed).contains("registers schema"), "seed {seed}");
}
