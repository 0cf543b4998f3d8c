//! Verdicts about three brokers, of which node 3 is the active controller.

use super::PathCondition::*;
use super::*;

fn update(arbiter: &mut NetworkArbiter, at: u64, paths: &[(i32, i32, PathCondition)]) -> Vec<i32> {
    arbiter.update(MonotonicTime(at), &reports(MonotonicTime(at), paths));
    arbiter.holds().iter().map(|hold| hold.broker.0).collect()
}

fn reports(heartbeat_at: MonotonicTime, paths: &[(i32, i32, PathCondition)]) -> NetworkReports {
    let faults = paths.iter().map(|&(from, to, condition)| PathFault {
        from: NodeId(from),
        to: NodeId(to),
        condition,
        heartbeat_at,
    });
    NetworkReports { controller: NodeId(3), broker_count: 3, faults: faults.collect() }
}

#[test]
fn a_doubtful_or_recovering_path_prolongs_a_hold_but_starts_none() {
    for mild in [Doubtful, Recovering] {
        let (mut arbiter, mut at) = (NetworkArbiter::default(), 0);
        let held = [mild, mild, Broken, Broken, mild, mild].map(|condition| {
            at += 5000;
            update(&mut arbiter, at, &[(2, 1, condition)])
        });
        assert!(held[1].is_empty());
        assert_eq!(held[5], [1]);
    }
}

#[test]
fn a_doubt_about_the_other_paths_delays_a_verdict_but_does_not_prevent_it() {
    let paths = [(2, 1, Broken), (3, 1, Broken), (2, 3, Doubtful)];
    let mut arbiter = NetworkArbiter::default();
    assert_eq!([0, 5000, 6000].map(|at| update(&mut arbiter, at, &paths).len()), [0, 0, 1]);
}

#[test]
fn the_last_running_broker_is_not_blamed_for_frozen_ones() {
    let reports = reports(MonotonicTime(0), &[(1, 2, Broken), (1, 3, Broken)]);
    let mut arbiter = NetworkArbiter::default();
    for at in [3000, 9000] {
        arbiter.update(MonotonicTime(at), &reports);
    }
    assert!(arbiter.holds().is_empty());
}

#[test]
fn a_faulty_controller_has_time_to_resign() {
    let mut arbiter = NetworkArbiter::default();
    let counts = [0, 400, 1400].map(|at| {
        let held = update(&mut arbiter, at, &[(1, 3, Broken), (2, 3, Broken)]);
        (held.len(), arbiter.due_demotions().count())
    });
    assert_eq!(counts, [(1, 0), (1, 0), (1, 1)]);
}

#[test]
fn only_a_fault_moves_a_hold_to_the_other_end_of_a_path() {
    let (mut arbiter, mut at) = (NetworkArbiter::default(), 0);
    let held = [Recovering, Recovering, Doubtful, Doubtful, Broken, Broken].map(|condition| {
        at += 1000;
        update(&mut arbiter, at, &[(1, 2, Broken), (3, 1, condition)])
    });
    assert_eq!(held[1..4].concat(), [2, 2, 2]);
    assert_eq!(held[5], [1]);
}
