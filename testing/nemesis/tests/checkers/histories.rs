//! The checker must find each anomaly in the smallest history that shows it, and nothing in correct
//! histories that look odd.
//!
//! Notation: a line is a client, an outcome and an action. `0=7@3` is value 7 of key 0 at offset 3;
//! in a transaction `!` marks a send and `?` a read.

use milena_nemesis::history::check::anomaly::Anomaly;
use milena_nemesis::history::check::facts::HistoryIndex;
use milena_nemesis::history::check::lost::unread_by;
use milena_nemesis::history::check::verdict::HistoryVerdict;
use milena_nemesis::history::operation::{
    ClientAction, ClientOperation, ClientProcess, HistoryInstant, Offset, OperationOutcome,
    PartitionKey, PolledRecord, RecordValue, SentRecord, TransactionStep,
};

const THREE_SENDS: &[&str] = &["0 ok send 0=1@0", "0 ok send 0=2@1", "0 ok send 0=3@2"];

fn send(text: &str) -> SentRecord {
    let (key, rest) = text.split_once('=').unwrap();
    let (value, offset) = match rest.split_once('@') {
        Some((value, offset)) => (value, Some(Offset(offset.parse().unwrap()))),
        None => (rest, None),
    };
    SentRecord {
        key: PartitionKey(key.parse().unwrap()),
        value: RecordValue(value.parse().unwrap()),
        offset,
    }
}

fn record(text: &str) -> PolledRecord {
    let SentRecord { key, value, offset } = send(text);
    PolledRecord(key, offset.unwrap(), value)
}

fn step(text: &str) -> TransactionStep {
    match text.split_at(1) {
        ("!", rest) => TransactionStep::Send(send(rest)),
        (_, rest) => TransactionStep::Poll(vec![record(rest)]),
    }
}

fn operation(at: u64, line: &str) -> ClientOperation {
    let words: Vec<&str> = line.split_whitespace().collect();
    ClientOperation {
        process: ClientProcess(words[0].parse().unwrap()),
        invoked: HistoryInstant(at),
        completed: None,
        outcome: match words[1] {
            "ok" => OperationOutcome::Ok,
            "fail" => OperationOutcome::Fail,
            _ => OperationOutcome::Info,
        },
        action: match words[2] {
            "send" => ClientAction::Send(send(words[3])),
            "poll" => ClientAction::Poll(words[3..].iter().map(|word| record(word)).collect()),
            "txn" => ClientAction::Transaction(words[3..].iter().map(|word| step(word)).collect()),
            _ => ClientAction::Subscribe,
        },
    }
}

#[track_caller]
fn shows(lines: &[&str], expected: &[(Anomaly, u64)]) {
    let history: Vec<ClientOperation> =
        (0..).zip(lines).map(|(at, line)| operation(at, line)).collect();
    let verdict = HistoryVerdict::of(&history);
    let found: Vec<(Anomaly, u64)> =
        verdict.findings.iter().map(|(anomaly, found)| (anomaly, found.count)).collect();
    assert_eq!(found, expected, "{verdict}");
    assert_eq!(verdict.is_good(), expected.iter().all(|(anomaly, _)| !anomaly.is_violation()));
}

/// Models two leaders that accept records at the same time.
#[test]
fn two_values_at_one_offset_are_found() {
    let lines = ["0 ok send 0=1@0", "1 ok send 0=2@0", "2 ok poll 0=1@0", "3 ok poll 0=2@0"];
    shows(&lines, &[(Anomaly::InconsistentOffsets, 1)]);
}

/// Two consumers see different values at an offset, although neither send was acknowledged.
#[test]
fn two_readings_of_one_offset_are_found() {
    let lines = ["0 info send 0=1", "0 info send 0=2", "2 ok poll 0=1@0", "3 ok poll 0=2@0"];
    shows(&lines, &[(Anomaly::InconsistentOffsets, 1)]);
}

/// Models a retry that is appended a second time.
#[test]
fn a_value_at_two_offsets_is_found() {
    shows(&["0 ok send 0=1@0", "2 ok poll 0=1@0 0=1@1"], &[(Anomaly::Duplicate, 1)]);
}

/// Models an acknowledgement with a wrong offset.
#[test]
fn a_value_elsewhere_than_acknowledged_is_found() {
    shows(&["0 ok send 0=1@0", "2 ok poll 0=1@1"], &[(Anomaly::Duplicate, 1)]);
}

#[test]
fn a_value_that_was_never_sent_is_found() {
    shows(&["2 ok poll 0=1@0"], &[(Anomaly::Phantom, 1)]);
    shows(
        &["0 ok send 1=1@0", "2 ok poll 0=1@0"],
        &[(Anomaly::Duplicate, 1), (Anomaly::Phantom, 1)],
    );
}

#[test]
fn an_acknowledged_value_that_is_missing_is_lost() {
    let lines = ["0 ok send 0=1@0", "0 ok send 0=2@1", "2 ok poll 0=2@1"];
    shows(&lines, &[(Anomaly::LostWrite, 1)]);
}

/// Models the loss of a log's tail.
#[test]
fn an_acknowledged_value_after_all_reads_is_unseen() {
    let lines = ["0 ok send 0=1@0", "0 ok send 0=2@1", "2 ok poll 0=1@0"];
    shows(&lines, &[(Anomaly::Unseen, 1)]);
    shows(&["0 ok send 0=1"], &[(Anomaly::Unseen, 1)]);
}

#[test]
fn a_transaction_that_was_read_in_part_must_be_complete() {
    let lines = ["0 info txn !0=1@0 !1=2@0", "0 ok send 1=3@2", "2 ok poll 0=1@0 1=3@2"];
    shows(&lines, &[(Anomaly::LostWrite, 1)]);
}

/// Covers both rejected and aborted records.
#[test]
fn a_read_of_a_failed_value_is_found() {
    shows(&["0 fail send 0=1", "2 ok poll 0=1@0"], &[(Anomaly::AbortedRead, 1)]);
    shows(&["0 fail txn !0=1@0", "2 ok poll 0=1@0"], &[(Anomaly::AbortedRead, 1)]);
}

#[test]
fn a_transaction_that_reads_its_own_records_is_found() {
    shows(&["0 ok txn !0=1@0 ?0=1@0"], &[(Anomaly::PrecommittedRead, 1)]);
}

/// A skip is an anomaly even if another consumer reads the records.
#[test]
fn a_skip_between_polls_is_found() {
    let polls = ["1 ok poll 0=1@0 0=2@1 0=3@2", "2 ok poll 0=1@0", "2 ok poll 0=3@2"];
    shows(&[THREE_SENDS, &polls].concat(), &[(Anomaly::PollSkip, 1)]);
}

#[test]
fn a_client_may_go_on_after_the_reads_of_an_aborted_transaction() {
    let polls = ["2 ok poll 0=1@0", "2 fail txn ?0=2@1", "2 ok poll 0=3@2"];
    shows(&[THREE_SENDS, &polls].concat(), &[]);
}

#[test]
fn a_skip_within_a_poll_is_found() {
    let polls = ["1 ok poll 0=1@0 0=2@1 0=3@2", "2 ok poll 0=1@0 0=3@2"];
    shows(&[THREE_SENDS, &polls].concat(), &[(Anomaly::InternalPollSkip, 1)]);
}

#[test]
fn a_step_back_between_polls_is_found() {
    let lines = ["0 ok send 0=1@0", "0 ok send 0=2@1", "2 ok poll 0=1@0 0=2@1", "2 ok poll 0=1@0"];
    shows(&lines, &[(Anomaly::NonmonotonicPoll, 1)]);
}

#[test]
fn a_step_back_within_a_poll_is_found() {
    let lines = ["0 ok send 0=1@0", "0 ok send 0=2@1", "2 ok poll 0=2@1 0=1@0"];
    shows(&lines, &[(Anomaly::InternalNonmonotonicPoll, 1)]);
}

#[test]
fn a_client_that_subscribes_again_may_read_from_anywhere() {
    let polls = ["2 ok poll 0=1@0 0=2@1 0=3@2", "2 ok subscribe", "2 ok poll 0=1@0"];
    shows(&[THREE_SENDS, &polls].concat(), &[]);
}

#[test]
fn a_later_send_before_an_earlier_one_is_found() {
    let lines = ["0 ok send 0=1@1", "0 ok send 0=2@0", "2 ok poll 0=2@0 0=1@1"];
    shows(&lines, &[(Anomaly::NonmonotonicSend, 1)]);
}

/// Models a late retry.
#[test]
fn a_send_of_unknown_outcome_must_be_in_order_too() {
    let lines = ["0 info send 0=1", "0 ok send 0=2@0", "2 ok poll 0=2@0 0=1@1"];
    shows(&lines, &[(Anomaly::NonmonotonicSend, 1)]);
}

#[test]
fn records_of_a_transaction_that_are_out_of_order_are_found() {
    let lines = ["0 ok txn !0=1@1 !0=2@0", "2 ok poll 0=2@0 0=1@1"];
    shows(&lines, &[(Anomaly::InternalNonmonotonicSend, 1)]);
}

/// Kafka allows interleaved records, so they are reported but are not a violation.
#[test]
fn sends_of_others_between_those_of_a_transaction_are_allowed() {
    let lines = ["0 ok txn !0=1@0 !0=2@2", "1 ok send 0=3@1", "2 ok poll 0=1@0 0=3@1 0=2@2"];
    shows(&lines, &[(Anomaly::InternalSendSkip, 1), (Anomaly::WriteCycle, 1)]);
}

/// Two transactions each write before the other.
#[test]
fn a_cycle_of_writes_is_reported() {
    let lines =
        ["0 ok txn !0=1@0 !1=2@1", "1 ok txn !0=3@1 !1=4@0", "2 ok poll 0=1@0 0=3@1 1=4@0 1=2@1"];
    shows(&lines, &[(Anomaly::WriteCycle, 1)]);
}

#[test]
fn a_cycle_of_reads_is_found() {
    let lines = ["0 ok txn !0=1@0 ?1=2@0", "1 ok txn !1=2@0 ?0=1@0"];
    shows(&lines, &[(Anomaly::ReadCycle, 1)]);
}

/// Such a cycle is reported but is not a violation.
#[test]
fn a_cycle_of_reads_and_writes_is_reported() {
    let lines = [
        "0 ok txn !0=1@0 !1=2@0",
        "1 ok txn !0=3@1 !2=4@0",
        "3 ok txn ?2=4@0 !1=5@1",
        "2 ok poll 0=1@0 0=3@1 1=2@0 1=5@1",
    ];
    shows(&lines, &[]);
    let lines = ["0 ok txn !0=1@0 ?2=4@0", "1 ok txn !0=3@1 !2=4@0", "2 ok poll 0=1@0 0=3@1"];
    shows(&lines, &[(Anomaly::MixedCycle, 1)]);
}

/// Holes, unknown outcomes and failed sends are not anomalies.
#[test]
fn a_correct_history_passes() {
    let lines = [
        "0 ok send 0=1@0",
        "0 info send 0=2",
        "0 fail send 0=3",
        "0 ok send 0=4@7",
        "1 ok txn !0=5@8 !1=6@0",
        "1 fail txn !0=7@10",
        "1 info txn !0=8@12",
        "3 ok subscribe",
        "3 ok poll 0=1@0 0=4@7",
        "3 ok poll 1=6@0 0=5@8 0=8@12",
    ];
    shows(&lines, &[]);
    shows(&[], &[]);
}

#[test]
fn one_lost_record_among_many_is_found() {
    let records = (0..25_000).map(|value| format!("{}={value}@{}", value % 6, value / 6));
    let lines: Vec<String> =
        records.flat_map(|it| [format!("0 ok txn !{it}"), format!("1 ok poll {it}")]).collect();
    let mut lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    shows(&lines, &[]);
    lines.retain(|line| *line != "1 ok poll 0=6000@1000");
    shows(&lines, &[(Anomaly::LostWrite, 1), (Anomaly::PollSkip, 1)]);
}

#[test]
fn a_record_that_a_group_skips_between_two_members_is_unread() {
    let polls = ["1 ok poll 0=1@0", "2 ok poll 0=3@2", "3 ok poll 0=1@0 0=2@1 0=3@2"];
    let lines = (0..).zip(THREE_SENDS.iter().chain(&polls));
    let history: Vec<_> = lines.map(|(at, line)| operation(at, line)).collect();
    let facts = HistoryIndex::of(&history);
    assert_eq!(unread_by(&facts, &[1, 2].map(ClientProcess).into()), [record("0=2@1")]);
    assert_eq!(unread_by(&facts, &[ClientProcess(3)].into()), []);
}
