//! Cuts the power and fills disks at every step of an operation.

use std::collections::BTreeSet;

use milena_brokers::steps::BUGS;
use milena_seeds::quick_or_long;

use crate::command::{simulator, transcript};

/// Patterns of cases, each with the share of them that runs. The quick tests take the first.
const SAMPLES: [(&str, &str); 3] = [
    ("transactions-v2-continues-1-node-journaled", "100"),
    ("deletion-1-node-unsynced", "15"),
    ("*", "50"),
];

/// Patterns of cases that once failed, besides the examples of the planted bugs.
const REGRESSIONS: [&str; 6] = [
    "transactions-v2-restarts-1-node-synced/commit-3.*/cut/1/keeps-milena-written-marks",
    "transactions-v2-restarts-1-node-unsynced/offsets-2.0/cut/1/keeps-milena-written-marks",
    // One of the two leaders needs a coordinator on another node to restore its marker.
    "transactions-v2-restarts-1-replica-unsynced/write-a-2.0/cut/2+3/keeps-nothing",
    // The only replica that stays is elected, and has to compare the logs first.
    "shrink-3-replicas-unsynced/request.3/cut/1+2+3/keeps-nothing",
    "shrink-3-replicas-buffered/request.2/cut/1+2+3/keeps-__cluster_metadata-0",
    "missed-deletion-3-replicas-buffered/delete.1/cut/1+2+3/keeps-__cluster_metadata-0+a-0",
];

#[test]
fn no_fault_at_any_step_loses_a_synced_record_or_exposes_an_uncommitted_one() {
    for (pattern, one_in) in SAMPLES.into_iter().take(quick_or_long(1, SAMPLES.len())) {
        transcript(&mut simulator(&["steps", pattern, one_in]));
    }
}

#[test]
fn cases_that_failed_hold() {
    for pattern in REGRESSIONS {
        transcript(&mut simulator(&["steps", pattern]));
    }
}

/// Each of these cases fails if one rule of the product is broken.
#[test]
fn the_examples_of_the_planted_bugs_pass_without_them() {
    for example in BTreeSet::from_iter(BUGS.iter().map(|bug| bug.example)) {
        let subcommand = if example.contains('*') { "steps" } else { "step" };
        transcript(&mut simulator(&[subcommand, example]));
    }
}
