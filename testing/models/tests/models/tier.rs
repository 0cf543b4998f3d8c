//! Explores tiered storage in every state that two replicas and a store can reach.

use milena_models::check::check;
use milena_models::runs::{ExplorationSize, tiers, wrong_tiers};
use milena_seeds::quick_or_long;

#[test]
fn the_rules_hold() {
    for tier in tiers(quick_or_long(ExplorationSize::Quick, ExplorationSize::Small)) {
        let report = check(tier, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

#[test]
fn every_wrong_rule_has_a_counterexample() {
    for tier in wrong_tiers() {
        let report = check(tier, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}
