//! Explores Ben-Or's consensus in every state that three voters can reach in a few rounds, and
//! measures how many rounds it takes.

use milena_models::check::check;
use milena_models::consensus::{CoinKind, MessageScheduler, mean_rounds};
use milena_models::runs::{ExplorationSize, consensuses, wrong_consensuses};

/// The comparison in `docs/decisions/0007` assumes that this algorithm reaches consensus.
#[test]
fn the_rules_hold() {
    for consensus in consensuses(ExplorationSize::Small) {
        let report = check(consensus, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

#[test]
fn every_wrong_rule_has_a_counterexample() {
    for consensus in wrong_consensuses() {
        let report = check(consensus, 1);
        println!("{report}");
        assert!(report.is_as_claimed(), "{report}");
    }
}

/// Checks the documented effect of the coins: against an adversary, a common coin decides in two
/// rounds, while local coins decide only once all show the same side.
#[test]
fn a_common_coin_decides_in_two_rounds_against_an_adversary() {
    for voters in [3, 5, 7] {
        let common = mean_rounds(voters, CoinKind::Common, MessageScheduler::Adversary, 200);
        assert_eq!(common.longest, 2, "{voters} voters");
        let local = mean_rounds(voters, CoinKind::Local, MessageScheduler::Adversary, 200);
        let alike = f64::from(1u32 << (voters - 1));
        assert!((local.rounds / (1.0 + alike) - 1.0).abs() < 0.3, "{voters} voters: {local:?}");
    }
}
