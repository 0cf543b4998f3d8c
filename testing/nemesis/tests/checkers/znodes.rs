//! The checker of znodes accepts a valid history, and names each violation that is added to it.

use std::time::Duration;

use milena_nemesis::history::znodes::AccessOutcome::{self, Read, Rejected, Unknown, Written};
use milena_nemesis::history::znodes::{RegisterAccess, ZnodeEvent, violations};

fn access(outcome: AccessOutcome, version: i32, value: u64, zxid: i64, at: u64) -> ZnodeEvent {
    let [invoked_at, completed_at] = [at, at + 1].map(Duration::from_secs);
    ZnodeEvent::Access(RegisterAccess { outcome, version, value, zxid, invoked_at, completed_at })
}

fn tenure(token: i64, start: u64) -> ZnodeEvent {
    let [start, end] = [start, start + 2].map(Duration::from_secs);
    ZnodeEvent::Tenure { token, start, end }
}

fn watched_read(version: i32, was_notified: bool) -> ZnodeEvent {
    ZnodeEvent::WatchedRead { watched_version: 1, version, was_notified }
}

fn expiry(at: u64) -> ZnodeEvent {
    let [at, guaranteed_until] = [at, 10].map(Duration::from_secs);
    ZnodeEvent::Expiry { session: 1, at, guaranteed_until }
}

fn valid_history() -> Vec<ZnodeEvent> {
    vec![
        access(Written(1), 1, 100, 10, 2),
        access(Read, 0, 0, 9, 2),
        access(Rejected, 1, 101, 10, 2),
        // A write that timed out may take effect much later.
        access(Unknown, 2, 200, 10, 4),
        access(Read, 1, 100, 10, 6),
        access(Read, 2, 200, 20, 10),
        tenure(5, 1),
        tenure(6, 3),
        watched_read(1, false),
        watched_read(2, true),
        expiry(11),
    ]
}

#[test]
fn a_late_expiry_is_valid_unless_sessions_must_be_kept() {
    assert_eq!(violations(&valid_history(), false), [""; 0]);
    assert!(violations(&valid_history(), true)[0].starts_with("a live session expires"));
}

#[test]
fn each_planted_violation_is_named() {
    let ephemeral = |is_open, exists| ZnodeEvent::Ephemeral { session: 1, is_open, exists };
    for (rule, planted) in [
        ("the version goes back", access(Read, 0, 0, 10, 4)),
        ("the zxid goes back", access(Read, 1, 100, 9, 4)),
        ("the zxid goes back", access(Written(3), 3, 300, 20, 12)),
        ("a version has two values", access(Written(1), 1, 102, 10, 2)),
        ("a version has two values", access(Read, 1, 101, 10, 4)),
        ("a write replaces another version", access(Written(4), 3, 300, 30, 12)),
        ("no write explains a read", access(Read, 3, 300, 30, 12)),
        ("no competing write explains a rejection", access(Rejected, 3, 300, 30, 12)),
        ("no competing write explains a rejection", access(Rejected, 1, 102, 9, 0)),
        ("the fencing token does not grow", tenure(6, 6)),
        ("two clients hold the lock", tenure(7, 4)),
        ("a watch event is missing", watched_read(2, false)),
        ("a watch event has no cause", watched_read(1, true)),
        ("the znode of a live session is gone", ephemeral(true, false)),
        ("a znode outlives its session", ephemeral(false, true)),
        ("a live session expires", expiry(9)),
        ("a session's zxid goes back", ZnodeEvent::Zxid { session: 1, previous: 2, zxid: 1 }),
        ("unexpected response", ZnodeEvent::Unexpected("NoNode".into())),
    ] {
        let found = violations(&[valid_history(), vec![planted]].concat(), false);
        assert!(found.len() == 1 && found[0].starts_with(rule), "{rule}: {found:?}");
    }
}
