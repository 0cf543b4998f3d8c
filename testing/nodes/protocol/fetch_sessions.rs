//! Incremental fetch sessions, against a real broker process over a raw socket.

use milena_harness::process::Connection;
use milena_harness::process::broker::{
    Broker, batch, create, fetch_partition, fetch_request, records_of,
};
use milena_protocol::api::fetch::{FetchForgottenTopic, FetchRequest, FetchResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

/// A client with a fetch session.
struct FetchSession {
    connection: Connection,
    id: i32,
    epoch: i32,
}

impl FetchSession {
    /// Opens a session on partitions of `t`, from their beginning.
    fn open(broker: &Broker, partitions: &[i32]) -> (Self, FetchResponse) {
        let mut connection = broker.process.connect();
        let mut request = FetchRequest { session_epoch: 0, ..fetch_request("t", 0, 0) };
        request.topics[0].partitions = partitions.iter().map(|p| fetch_partition(*p, 0)).collect();
        let response = connection.ask(&request, 12);
        assert!(response.error_code.is_none() && response.session_id != 0);
        (Self { connection, id: response.session_id, epoch: 0 }, response)
    }

    /// Builds the next request, which moves partition 0 to an offset.
    fn request(&mut self, offset: i64, max_wait_ms: i32) -> FetchRequest {
        self.epoch += 1;
        let (session_id, session_epoch) = (self.id, self.epoch);
        FetchRequest { session_id, session_epoch, ..fetch_request("t", offset, max_wait_ms) }
    }

    /// Sends the next request, with new offsets for some partitions. Returns the partitions in the
    /// response.
    fn next(&mut self, changed: &[(i32, i64)]) -> Vec<(i32, ErrorCode, usize)> {
        let mut request = self.request(0, 0);
        request.topics[0].partitions =
            changed.iter().map(|(p, offset)| fetch_partition(*p, *offset)).collect();
        if changed.is_empty() {
            request.topics.clear();
        }
        let response = self.connection.ask(&request, 12);
        assert_eq!((response.error_code, response.session_id), (ErrorCode::NONE, self.id));
        let reported = response.responses.iter().flat_map(|topic| &topic.partitions);
        reported.map(|p| (p.partition_index.0, p.error_code, records_of(p).len())).collect()
    }
}

const NONE: ErrorCode = ErrorCode::NONE;

#[test]
fn a_session_reports_only_what_is_new() {
    let mut broker = Broker::start(&[]);
    create(&mut broker.connection, "t", 3, &[]);
    let (mut session, first) = FetchSession::open(&broker, &[0, 1, 2]);
    assert_eq!(first.responses[0].partitions.len(), 3);
    assert_eq!(session.next(&[]), []);
    // New records.
    let bytes = batch(&[1]).len();
    broker.produce("t", batch(&[1]));
    assert_eq!(session.next(&[]), [(0, NONE, bytes)]);
    // They come again until the client moves its offset, and then no more.
    assert_eq!(session.next(&[]), [(0, NONE, bytes)]);
    assert_eq!(session.next(&[(0, 1)]), []);
    // Only the log start offset has changed.
    assert_eq!(broker.delete_records("t", 1).low_watermark, Offset(1));
    assert_eq!(session.next(&[]), [(0, NONE, 0)]);
    assert_eq!(session.next(&[]), []);
}

/// The new high watermark is reported even if the partition's records do not fit in the response.
#[test]
fn a_session_reports_a_high_watermark_that_moved() {
    let mut broker = Broker::with_topic(&[]);
    broker.produce("t", batch(&[1]));
    let (mut session, _) = FetchSession::open(&broker, &[0]);
    assert_eq!(session.next(&[(0, 1)]), []);
    // With a partition limit of 0, there is a change to report but no records fit.
    broker.produce("t", batch(&[1]));
    let request = FetchRequest { max_bytes: 0, ..session.request(2, 0) };
    let response = session.connection.ask(&request, 12);
    let reported = &response.responses[0].partitions[0];
    assert_eq!((reported.high_watermark, records_of(reported).len()), (Offset(2), 0));
    assert_eq!(session.next(&[]), []);
}

#[test]
fn a_session_reports_an_error_until_it_clears_and_then_its_end() {
    let mut broker = Broker::start(&[]);
    create(&mut broker.connection, "t", 2, &[]);
    let (mut session, _) = FetchSession::open(&broker, &[0, 1]);
    let beyond = ErrorCode::OFFSET_OUT_OF_RANGE;
    assert_eq!(session.next(&[(0, 9)]), [(0, beyond, 0)]);
    assert_eq!(session.next(&[]), [(0, beyond, 0)]);
    // The partition is unchanged since before the error, but is reported again.
    assert_eq!(session.next(&[(0, 0)]), [(0, NONE, 0)]);
    assert_eq!(session.next(&[]), []);
}

/// A client that has lost its session must not get records that it does not expect.
#[test]
fn a_session_that_is_not_the_clients_is_rejected() {
    let broker = Broker::with_topic(&[]);
    let (mut session, _) = FetchSession::open(&broker, &[0]);
    let ask = |session: &mut FetchSession, id, epoch, version| {
        let request =
            FetchRequest { session_id: id, session_epoch: epoch, ..fetch_request("t", 0, 0) };
        session.connection.ask(&request, version).error_code
    };
    let (id, unknown) = (session.id, session.id + 1000);
    assert_eq!(ask(&mut session, unknown, 1, 12), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    assert_eq!(ask(&mut session, id, 5, 12), ErrorCode::INVALID_FETCH_SESSION_EPOCH);
    assert_eq!(ask(&mut session, id, 1, 13), ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
    assert_eq!(ask(&mut session, id, 1, 12), NONE);
    // Removing the last partition ends the session.
    let mut request = FetchRequest { session_id: id, session_epoch: 2, ..fetch_request("t", 0, 0) };
    request.topics.clear();
    request.forgotten_topics_data = vec![FetchForgottenTopic {
        topic: "t".into(),
        topic_id: Uuid::ZERO,
        partitions: vec![PartitionIndex(0)],
    }];
    let ended = session.connection.ask(&request, 12);
    assert_eq!((ended.error_code, ended.session_id), (NONE, 0));
    assert_eq!(ask(&mut session, id, 3, 12), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
}

#[test]
fn a_record_in_an_idle_partition_ends_the_wait_of_a_session() {
    let mut broker = Broker::start(&[]);
    create(&mut broker.connection, "t", 3, &[]);
    let (mut session, _) = FetchSession::open(&broker, &[0, 1, 2]);
    for offset in 0..20 {
        // It finds nothing, so the next request skips all partitions.
        let request = session.request(offset, 1);
        let response = session.connection.ask(&request, 12);
        assert_eq!((response.error_code, response.responses), (NONE, Vec::new()));
        let request = FetchRequest { topics: Vec::new(), ..session.request(0, 600_000) };
        session.connection.send(&request, 12);
        broker.produce("t", batch(&[1]));
        let response = session.connection.receive::<FetchRequest>(12);
        let [partition] = &response.responses[0].partitions[..] else { panic!("{response:?}") };
        assert_eq!(partition.high_watermark, Offset(offset + 1));
        assert_eq!(records_of(partition).len(), batch(&[1]).len());
    }
}

#[test]
fn a_session_reads_a_recreated_topic_instead_of_the_deleted_one() {
    let mut broker = Broker::with_topic(&[]);
    broker.produce("t", batch(&[1]));
    let (mut session, _) = FetchSession::open(&broker, &[0]);
    assert_eq!(broker.delete_topic("t"), NONE);
    create(&mut broker.connection, "t", 1, &[]);
    broker.produce("t", batch(&[1, 2, 3]));
    assert_eq!(session.next(&[]), [(0, NONE, batch(&[1, 2, 3]).len())]);
}
