//! The checker must find each anomaly of a queue in the smallest history that shows it.
//!
//! The topic has one record, value 7 at offset 3 of key 0. A delivery is written as the member, its
//! times (`requested`, `received`, `reported`, `responded`), the delivery count, and the
//! acknowledgement: `+` for accepted, `<` for released, `-` for rejected, `.` for none, followed by
//! `?` if it got no response.

use milena_nemesis::history::check::anomaly::Anomaly;
use milena_nemesis::history::check::facts::HistoryIndex;
use milena_nemesis::history::check::queue::QueueVerdict;
use milena_nemesis::history::operation::{
    ClientAction, ClientOperation, ClientProcess, HistoryInstant, Offset, OperationOutcome,
    PartitionKey, PolledRecord, RecordValue, SentRecord,
};
use milena_nemesis::history::queue::{DeadLetter, QueueHistory, RecordDelivery, RecordFate};

const RECORD: PolledRecord = PolledRecord(PartitionKey(0), Offset(3), RecordValue(7));

fn delivery(text: &str) -> RecordDelivery {
    let words: Vec<&str> = text.split_whitespace().collect();
    let at = |index: usize| HistoryInstant(words[index].parse().unwrap());
    RecordDelivery {
        member: ClientProcess(words[0].parse().unwrap()),
        record: RECORD,
        count: words[5].parse().unwrap(),
        requested: at(1),
        received: at(2),
        fate: match &words[6][..1] {
            "+" => RecordFate::Accept,
            "<" => RecordFate::Release,
            "-" => RecordFate::Reject,
            _ => RecordFate::Silence,
        },
        reported: at(3),
        responded: at(4),
        outcome: if words[6].ends_with('?') {
            OperationOutcome::Info
        } else {
            OperationOutcome::Ok
        },
    }
}

fn sent() -> Vec<ClientOperation> {
    let PolledRecord(key, offset, value) = RECORD;
    vec![ClientOperation {
        process: ClientProcess(9),
        invoked: HistoryInstant(0),
        completed: None,
        outcome: OperationOutcome::Ok,
        action: ClientAction::Send(SentRecord { key, value, offset: Some(offset) }),
    }]
}

/// Checks a queue with these deliveries and `letters` dead letters for the record.
#[track_caller]
fn shows(deliveries: &[&str], letters: usize, expected: &[Anomaly]) {
    let queue = QueueHistory {
        deliveries: deliveries.iter().map(|text| delivery(text)).collect(),
        letters: vec![DeadLetter(RECORD.0, RECORD.1); letters],
    };
    let verdict = QueueVerdict::of(&HistoryIndex::of(&sent()), &queue);
    let found: Vec<Anomaly> = verdict.findings.iter().map(|(anomaly, _)| anomaly).collect();
    assert_eq!(found, expected, "{verdict}");
    assert_eq!(verdict.is_good(), expected.is_empty());
}

#[test]
fn what_a_queue_may_do_passes() {
    shows(&["1 10 11 12 13 1 +"], 0, &[]);
    shows(&["1 10 11 12 13 1 <", "2 12 14 15 16 2 +"], 0, &[]);
    shows(&["1 10 11 12 13 1 -"], 1, &[]);
    // The response to the first acceptance was lost, and perhaps the acceptance too.
    shows(&["1 10 11 12 13 1 +?"], 0, &[]);
    shows(&["1 10 11 12 13 1 +?", "2 14 15 16 17 2 +"], 0, &[]);
    // After a failure, a dead letter may be written again.
    shows(&["1 10 11 12 13 1 -"], 2, &[]);
    // The first member died while holding the record.
    shows(&["1 10 11 11 11 1 .?", "2 12 13 14 15 2 +"], 0, &[]);
}

#[test]
fn a_lost_record_is_found() {
    shows(&[], 0, &[Anomaly::UnfinishedRecord]);
    shows(&["1 10 11 12 13 1 -"], 0, &[Anomaly::UnfinishedRecord]);
    shows(&["1 10 11 12 13 5 <"], 0, &[Anomaly::UnfinishedRecord]);
}

#[test]
fn a_record_that_is_done_twice_is_found() {
    let twice = ["1 10 11 12 13 1 +", "2 14 15 16 17 2 +"];
    shows(&twice, 0, &[Anomaly::AcceptedTwice, Anomaly::DeliveredWhenDone]);
    shows(&["1 10 11 12 13 1 +"], 1, &[Anomaly::AcceptedWithLetter]);
    let late = ["1 10 11 12 13 1 -", "2 14 15 16 17 2 <"];
    shows(&late, 1, &[Anomaly::DeliveredWhenDone]);
}

#[test]
fn a_record_with_two_holders_is_found() {
    shows(&["1 10 11 15 16 1 +", "2 12 13 14 15 2 <?"], 0, &[Anomaly::HeldByTwo]);
    // The first member's lock had expired, and the broker reported that.
    shows(&["1 10 11 15 16 1 +?", "2 12 13 14 15 2 +"], 0, &[]);
}

/// If the count fell, a poison record would be delivered for ever.
#[test]
fn a_delivery_count_that_falls_is_found() {
    let falls = ["1 10 11 12 13 3 <", "2 14 15 16 17 2 +"];
    shows(&falls, 0, &[Anomaly::FallingDeliveryCount]);
    // The leader failed before it stored the second delivery.
    let forgotten = ["1 10 11 12 13 1 <", "2 14 15 16 17 2 <?", "3 18 19 20 21 2 +"];
    shows(&forgotten, 0, &[]);
}
