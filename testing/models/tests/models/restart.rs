//! Explores the loss witness in every order of stops, kills, mounts and reboots.

use milena_models::check::check;
use milena_models::runs::{ExplorationSize, restarts, wrong_restarts};
use milena_seeds::quick_or_long;

#[test]
fn the_rules_hold() {
    for model in restarts(quick_or_long(ExplorationSize::Quick, ExplorationSize::Small)) {
        let report = check(model, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

#[test]
fn every_wrong_rule_has_a_counterexample() {
    for model in wrong_restarts() {
        let report = check(model, 1);
        println!("{}: {}", report.design, report.outcome());
        assert!(report.is_as_claimed(), "{report}");
    }
}
