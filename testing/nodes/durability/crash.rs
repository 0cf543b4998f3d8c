//! A broker process that is killed at any moment loses no acknowledged record.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use milena_harness::process::broker::{
    Broker, batch, create, create_request, delete_topic, delete_topics_request, fetch,
    fetch_request, idempotent, list, new_topic, produce, produce_request, records_of, unkeyed,
    until, until_some,
};
use milena_harness::process::{Connection, Process, moment};
use milena_protocol::api::create_topics::CreateTopicsRequest;
use milena_protocol::api::delete_topics::DeleteTopicsRequest;
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::patch;
use milena_protocol::record::run::Batches;
use milena_seeds::{Rng, quick_or_long};

/// Files are deleted at once, so that a kill can come between any two of them.
const SETTINGS: &[&str] = &["log.segment.delete.delay.ms=0"];

/// Also checks that a deleted topic does not come back.
#[test]
fn kill_9_loses_nothing_that_was_acknowledged() {
    let directory = tempfile::tempdir().unwrap();
    let mut expected = 0;
    for round in 0..5 {
        let process = Process::start(directory.path(), &[]);
        let mut connection = process.connect();
        if round == 0 {
            assert!(create(&mut connection, "kept", 3, &[("retention.ms", "-1")]).is_none());
            assert!(create(&mut connection, "gone", 1, &[]).is_none());
        }
        if round == 1 {
            assert!(delete_topic(&mut connection, "gone").is_none());
        }
        assert_eq!(list(&mut connection, "kept", -1, 11).offset, Offset(expected));
        for _ in 0..20 {
            let response = produce(&mut connection, "kept", idempotent(7, 0, expected as i32), -1);
            assert_eq!(response.base_offset, Offset(expected), "{response:?}");
            expected += 1;
        }
        // A retry after the restart is recognised as a duplicate.
        let again = produce(&mut connection, "kept", idempotent(7, 0, expected as i32 - 1), -1);
        assert_eq!(again.base_offset, Offset(expected - 1));
        let gone = list(&mut connection, "gone", -1, 11).error_code;
        assert_eq!(gone.is_none(), round == 0);
        process.kill();
    }
}

/// A broker with thousands of partitions serves clients before it has opened every log. If a topic
/// is deleted before its logs are open, their files are still removed.
#[test]
fn many_logs_are_opened_while_the_broker_serves() {
    let mut broker = Broker::start(SETTINGS);
    assert_eq!(create(&mut broker.connection, "many", 3_000, &[]), ErrorCode::NONE);
    assert_eq!(broker.create("one", &[]), ErrorCode::NONE);
    assert_eq!(broker.produce("one", batch(&[1])).error_code, ErrorCode::NONE);
    let mut broker = broker.restart(SETTINGS);
    assert_eq!(broker.delete_topic("many"), ErrorCode::NONE);
    let response = until_some("the log is open", || {
        let response = broker.produce("one", batch(&[2]));
        (response.error_code != ErrorCode::NOT_LEADER_OR_FOLLOWER).then_some(response)
    });
    assert_eq!((response.error_code, response.base_offset), (ErrorCode::NONE, Offset(1)));
    until("the deleted logs are gone", || {
        let entries = std::fs::read_dir(broker.directory.path()).unwrap();
        let mut names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        !names.any(|name| name.starts_with("many-"))
    });
}

/// The topics that the rounds create and delete again and again.
const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Three records of this size fill a segment.
const VALUE_BYTES: usize = 300_000;

/// The expected state of a topic.
#[derive(Clone, Copy, Debug)]
struct TopicHistory {
    /// The number of acknowledged records.
    acknowledged: i64,
    /// The number of records sent.
    sent: i64,
    /// Whether it may be missing, because the response to its creation or deletion did not arrive.
    is_in_doubt: bool,
}

/// An action of the client.
#[derive(Clone, Copy, Debug)]
enum ClientAction {
    Create(&'static str),
    Delete(&'static str),
    Produce(&'static str),
}

/// The expected state of a broker that is killed repeatedly.
#[derive(Debug, Default)]
struct CrashHistory {
    topics: BTreeMap<&'static str, TopicHistory>,
}

impl CrashHistory {
    fn choose(&self, random: &mut Rng) -> ClientAction {
        let name = NAMES[random.below(NAMES.len() as u64) as usize];
        match self.topics.contains_key(name) {
            false => ClientAction::Create(name),
            true if random.below(8) == 0 => ClientAction::Delete(name),
            true => ClientAction::Produce(name),
        }
    }

    /// Sends the request of an action.
    fn send(&mut self, connection: &mut Connection, step: ClientAction) {
        match step {
            ClientAction::Create(name) => {
                let known = TopicHistory { acknowledged: 0, sent: 0, is_in_doubt: true };
                self.topics.insert(name, known);
                let configs = [("segment.bytes", "1048576"), ("retention.ms", "-1")];
                connection.send(&create_request([new_topic(name, 1, 1, &configs)]), 7);
            }
            ClientAction::Delete(name) => {
                self.known(name).is_in_doubt = true;
                connection.send(&delete_topics_request(&[name]), 4);
            }
            ClientAction::Produce(name) => {
                let known = self.known(name);
                connection.send(&produce_request(name, numbered(known.sent), -1), 12);
                known.sent += 1;
            }
        }
    }

    /// Receives the response and updates the expected state.
    fn receive(&mut self, connection: &mut Connection, step: ClientAction) {
        match step {
            ClientAction::Create(name) => {
                let response = connection.receive::<CreateTopicsRequest>(7);
                assert!(response.topics[0].error_code.is_none(), "{response:?}");
                self.known(name).is_in_doubt = false;
            }
            ClientAction::Delete(name) => {
                let response = connection.receive::<DeleteTopicsRequest>(4);
                assert!(response.responses[0].error_code.is_none(), "{response:?}");
                self.topics.remove(name);
            }
            ClientAction::Produce(name) => {
                let response = connection.receive::<ProduceRequest>(12);
                let response = &response.responses[0].partition_responses[0];
                let known = self.known(name);
                let expected = (ErrorCode::NONE, Offset(known.acknowledged));
                assert_eq!((response.error_code, response.base_offset), expected, "{name}");
                known.acknowledged += 1;
            }
        }
    }

    fn known(&mut self, name: &str) -> &mut TopicHistory {
        self.topics.get_mut(name).expect("steps are chosen among the topics there are")
    }

    /// Compares the state of the broker with the expected one, and resolves topics in doubt.
    fn check(&mut self, connection: &mut Connection) {
        for name in NAMES {
            let found = list(connection, name, -1, 11);
            let Some(known) = self.topics.get_mut(name) else {
                assert_eq!(found.error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "{name}");
                continue;
            };
            if known.is_in_doubt && found.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                self.topics.remove(name);
                continue;
            }
            assert_eq!(found.error_code, ErrorCode::NONE, "{name}: {known:?}");
            let end = found.offset.0;
            assert!((known.acknowledged..=known.sent).contains(&end), "{name}: {end}, {known:?}");
            *known = TopicHistory { acknowledged: end, sent: end, is_in_doubt: false };
            assert_holds(connection, name, end);
        }
    }
}

/// Builds a batch of one large record that contains its own offset.
fn numbered(offset: i64) -> Bytes {
    let mut value = vec![offset as u8; VALUE_BYTES];
    value[..8].copy_from_slice(&offset.to_be_bytes());
    unkeyed(offset, &value)
}

/// Checks that every record below `end` is complete and at its offset.
fn assert_holds(connection: &mut Connection, name: &str, end: i64) {
    let mut next = 0;
    while next < end {
        let response = &fetch(connection, &fetch_request(name, next, 0));
        assert!(response.error_code.is_none(), "{name} at {next}: {}", response.error_code);
        let before = next;
        for batch in Batches::new(&records_of(response)) {
            let mut expected = numbered(next).to_vec();
            patch::place(&mut expected, Offset(next), batch.leader_epoch());
            assert!(batch.bytes() == expected, "{name} at {next}");
            next += 1;
        }
        assert!(next > before, "{name} has nothing at {next} of {end}");
    }
}

/// A kill during startup, topic creation or deletion, or a segment roll must not lose acknowledged
/// records, bring back a deleted topic, or prevent the next start.
#[test]
fn kills_at_random_moments_lose_nothing() {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    println!("SEED={seed}");
    let mut random = Rng::new(seed);
    let directory = tempfile::tempdir().unwrap();
    let mut history = CrashHistory::default();
    for _ in 0..quick_or_long(4, 25) {
        while random.below(3) == 0 {
            let after = Duration::from_micros(random.below(40_000));
            Process::interrupted(directory.path(), SETTINGS, after);
        }
        let process = Process::start(directory.path(), SETTINGS);
        let mut connection = process.connect();
        history.check(&mut connection);
        for _ in 0..random.below(12) {
            let step = history.choose(&mut random);
            history.send(&mut connection, step);
            history.receive(&mut connection, step);
        }
        let last = history.choose(&mut random);
        history.send(&mut connection, last);
        moment(Duration::from_micros(random.below(3_000)));
        process.kill();
    }
    let process = Process::start(directory.path(), SETTINGS);
    history.check(&mut process.connect());
}
