//! The outage checker finds long outages, and health checks that pass during one.

use std::ops::Range;
use std::time::Duration;

use milena_nemesis::history::outages::{
    FaultPeriod, HealthSample, Operation, Outage, OutageHistory,
};

const LIMIT: Duration = Duration::from_secs(10);

fn seconds(range: Range<u64>) -> Range<Duration> {
    Duration::from_secs(range.start)..Duration::from_secs(range.end)
}

/// Returns a history in which a link is broken from 100 to 130, and all nodes are down from 200 to
/// 230.
fn history(outages: &[(u64, u64)]) -> OutageHistory {
    let fault = |name: &str, time, may_stop_service| FaultPeriod {
        name: name.into(),
        time: seconds(time),
        may_stop_service,
    };
    let outage =
        |&(from, to)| Outage { partition: 3, operation: Operation::Write, time: seconds(from..to) };
    OutageHistory {
        outages: outages.iter().map(outage).collect(),
        faults: vec![fault("link", 100..130, false), fault("kill-all", 200..230, true)],
        health: Vec::new(),
    }
}

#[test]
fn the_longest_outage_of_each_cause_is_reported() {
    let report = history(&[(1, 3), (99, 109), (120, 122), (140, 144), (200, 235)]).check(LIMIT);
    assert_eq!(report.violations, [""; 0]);
    let expected = r#"{"after link": 4s, "kill-all": 5s, "link": 10s, "no fault": 2s}"#;
    assert_eq!(format!("{:?}", report.longest), expected);
}

#[test]
fn an_outage_above_the_limit_is_found() {
    let expected = "link: an outage of 11.0s exceeds 10s: partition 3 acknowledged no write from \
                    100.0s to 111.0s";
    assert_eq!(history(&[(100, 111)]).check(LIMIT).violations, [expected]);
}

#[test]
fn a_fault_that_stops_the_service_excuses_only_its_own_time() {
    for (outage, count) in [((190, 240), 0), ((200, 241), 1), ((189, 231), 1), ((250, 261), 1)] {
        assert_eq!(history(&[outage]).check(LIMIT).violations.len(), count, "{outage:?}");
    }
}

#[test]
fn health_may_pass_only_at_the_edges_of_an_outage_even_if_that_is_excused() {
    let check = |time, has_passed| {
        let health = vec![HealthSample { time: seconds(time), has_passed }];
        OutageHistory { health, ..history(&[(200, 230)]) }.check(LIMIT).violations.concat()
    };
    assert!(check(205..206, true).starts_with("kill-all: health passed at 205.0s"));
    assert!(check(224..225, true).starts_with("kill-all: health passed at 224.0s"));
    assert_eq!([check(210..211, false), check(204..210, true), check(220..226, true)], [""; 3]);
}

#[test]
fn a_short_outage_is_found_once_its_fault_should_have_settled() {
    for (outage, count) in [((100, 106), 0), ((120, 123), 1), ((129, 135), 0), ((220, 223), 0)] {
        let relapses = history(&[outage]).find_relapses(Duration::from_secs(5));
        assert_eq!(relapses.len(), count, "{outage:?}");
    }
}
