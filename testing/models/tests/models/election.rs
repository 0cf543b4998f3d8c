//! Explores the rules of the quorum in every state that a few nodes can reach.

use milena_models::check::check;
use milena_models::runs::{ExplorationSize, elections, wrong_elections};
use milena_seeds::quick_or_long;

/// No committed record is lost, and each epoch has at most one leader.
#[test]
fn the_rules_hold() {
    for election in elections(quick_or_long(ExplorationSize::Quick, ExplorationSize::Small)) {
        let report = check(election, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

#[test]
fn every_wrong_rule_has_a_counterexample() {
    for election in wrong_elections() {
        let report = check(election, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}
