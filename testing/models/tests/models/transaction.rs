//! Explores the rules of transactions in every state that two producers, two partitions and a
//! coordinator can reach.

use milena_models::check::check;
use milena_models::runs::{ExplorationSize, transactions, wrong_transactions};
use milena_seeds::quick_or_long;

/// No transaction is partially committed or blocks its partitions for ever.
#[test]
fn the_rules_hold() {
    for transactions in transactions(quick_or_long(ExplorationSize::Quick, ExplorationSize::Small))
    {
        let report = check(transactions, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

#[test]
fn every_wrong_rule_has_a_counterexample() {
    for transactions in wrong_transactions() {
        let report = check(transactions, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}
