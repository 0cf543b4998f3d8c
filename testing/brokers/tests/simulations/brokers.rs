//! Runs the simulation of three brokers, and tests its checkers.

use std::process::Command;

use milena_brokers::check::{schemas_keep_their_ids, znode_is_linearizable};
use milena_brokers::history::{ClientObservations, Registration, ZnodeOperation};
use milena_seeds::simulation::{Coverage, campaign};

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

/// Returns the events between the first restart and the end of the faults.
#[cfg(feature = "long")]
fn events_between_faults(seed: u64) -> String {
    let transcript = crate::command::transcript(&mut simulation(seed));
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

#[test]
fn wrong_histories_of_the_znode_are_rejected() {
    let operation = |preceding_count, expected_version, version, zxid, data: &str| ZnodeOperation {
        preceding_count,
        expected_version,
        version,
        zxid,
        data: data.into(),
    };
    let after_write = |next| znode_is_linearizable(&[operation(0, Some(0), 1, 10, "a"), next]);
    assert_eq!(after_write(operation(1, Some(1), 2, 11, "ab")), Ok(()));
    assert_eq!(after_write(operation(0, None, 0, 9, "")), Ok(()), "a concurrent read");
    for (next, expected) in [
        (operation(0, Some(0), 1, 11, "b"), "wins twice"),
        (operation(1, Some(1), 3, 11, "ab"), "another version"),
        (operation(1, None, 0, 11, ""), "version goes back"),
        (operation(1, None, 1, 9, "a"), "zxid goes back"),
        (operation(1, None, 1, 11, "b"), "is lost"),
    ] {
        assert!(after_write(next).unwrap_err().0.contains(expected), "{expected}");
    }
}

#[test]
fn wrong_histories_of_schemas_are_rejected() {
    let check = |second: (u32, &str), found: Option<&str>| {
        let registration =
            |(id, text): (u32, &str)| Registration { id, text: text.into(), is_kept: true };
        schemas_keep_their_ids(&ClientObservations {
            registrations: vec![registration((1, "a")), registration(second)],
            schema_lookups: vec![(1, found.map(str::to_owned))],
            ..ClientObservations::default()
        })
    };
    assert_eq!(check((2, "b"), Some("a")), Ok(()));
    for (second, found, expected) in [
        ((1, "b"), Some("a"), "two schemas"),
        ((2, "a"), Some("a"), "two ids"),
        ((2, "b"), Some("b"), "not served"),
        ((2, "b"), None, "not served"),
    ] {
        assert!(check(second, found).unwrap_err().0.contains(expected), "{expected}");
    }
}
