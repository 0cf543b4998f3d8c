//! Explores the rules of a partition's replicas in every state that a few of them can reach.

use milena_models::check::check;
use milena_models::runs::{ExplorationSize, replications, wrong_replications};
use milena_seeds::quick_or_long;

/// No acknowledged record is lost, and no consumer reads a record that is lost later.
#[test]
fn the_rules_hold() {
    for replication in replications(quick_or_long(ExplorationSize::Quick, ExplorationSize::Small)) {
        let report = check(replication, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

#[test]
fn every_wrong_rule_has_a_counterexample() {
    for replication in wrong_replications() {
        let report = check(replication, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}
