//! Tests of which responses the consumer uses, without a broker.

use milena_protocol::api::metadata::{
    MetadataBroker, MetadataPartition, MetadataResponse, MetadataTopic,
};
use milena_protocol::ids::Uuid;

use super::*;
use crate::client::ClientOptions;
use crate::consumer::TimestampKind;

const P0: PartitionIndex = PartitionIndex(0);

fn consumer() -> Consumer {
    let client = Client::unconnected(ClientOptions::new("127.0.0.1:1"));
    Consumer::new(&client, ConsumerOptions::default())
}

/// Returns the partition that the consumer would fetch now.
fn wanted(consumer: &Consumer) -> FetchTarget {
    let (key, assigned) = consumer.partitions.iter().next().unwrap();
    FetchTarget {
        key: key.clone(),
        topic_id: Uuid::ZERO,
        offset: assigned.fetched.unwrap(),
        epoch: LeaderEpoch::NONE,
        last_epoch: LeaderEpoch::NONE,
        generation: assigned.generation,
    }
}

/// Builds a leader's response with one record.
fn respond(node_id: i32, wanted: &FetchTarget) -> FetchOutcome {
    let record = ConsumedRecord {
        topic: Arc::clone(&wanted.key.0),
        partition: wanted.key.1,
        offset: wanted.offset,
        leader_epoch: LeaderEpoch::NONE,
        timestamp: Timestamp::NONE,
        timestamp_kind: TimestampKind::Created,
        key: None,
        value: None,
        headers: Vec::new(),
    };
    let ends = Ends {
        log_start_offset: Offset::ZERO,
        high_watermark: Offset(1000),
        last_stable_offset: Offset(1000),
    };
    let partition = FetchedPartition {
        records: vec![record],
        next: wanted.offset.plus(1),
        last_epoch: None,
        diverges_at: None,
        ends,
        transactional: Vec::new(),
    };
    FetchOutcome { node_id: NodeId(node_id), outcome: Ok(vec![(wanted.clone(), Ok(partition))]) }
}

fn offsets(consumer: &Consumer) -> Vec<i64> {
    consumer.ready.iter().map(|record| record.offset.0).collect()
}

#[test]
fn a_response_for_an_earlier_assignment_is_ignored() {
    let mut consumer = consumer();
    consumer.assign("t", P0, Start::Offset(Offset(5)));
    let old = wanted(&consumer);
    consumer.unassign("t", P0);
    consumer.assign("t", P0, Start::Offset(Offset(90)));
    consumer.handle_fetch(respond(1, &old)).unwrap();
    assert_eq!(offsets(&consumer), [0; 0]);
    assert_eq!(consumer.position("t", P0), Some(Offset(90)));
    // Not even at the same offset: the topic may have been created again.
    consumer.unassign("t", P0);
    consumer.assign("t", P0, Start::Offset(Offset(5)));
    consumer.handle_fetch(respond(1, &old)).unwrap();
    assert_eq!(offsets(&consumer), [0; 0]);
}

/// Records are not duplicated if both the old and the new leader respond.
#[test]
fn of_two_responses_for_one_position_the_first_is_used() {
    let mut consumer = consumer();
    consumer.assign("t", P0, Start::Offset(Offset(5)));
    let requested = wanted(&consumer);
    consumer.handle_fetch(respond(1, &requested)).unwrap();
    consumer.handle_fetch(respond(2, &requested)).unwrap();
    assert_eq!(offsets(&consumer), [5]);
    consumer.handle_fetch(respond(2, &wanted(&consumer))).unwrap();
    assert_eq!(offsets(&consumer), [5, 6]);
}

/// Creates a consumer that knows a topic whose partitions have these leaders. No broker runs.
fn with_leaders(leaders: &[i32]) -> Consumer {
    let consumer = consumer();
    let partition = |(index, leader): (i32, &i32)| MetadataPartition {
        partition_index: PartitionIndex(index),
        leader_id: NodeId(*leader),
        ..Default::default()
    };
    let topic = MetadataTopic {
        name: Some("t".into()),
        partitions: (0..).zip(leaders).map(partition).collect(),
        ..Default::default()
    };
    let broker = |id: &i32| MetadataBroker {
        node_id: NodeId(*id),
        host: "127.0.0.1".into(),
        port: 1,
        ..Default::default()
    };
    let brokers = leaders.iter().filter(|id| **id >= 0).map(broker).collect();
    let response = MetadataResponse { brokers, topics: vec![topic], ..Default::default() };
    consumer.client.learn(&response, false);
    consumer
}

fn assigned(consumer: &Consumer, partition: i32) -> &AssignedPartition {
    &consumer.partitions[&(Arc::from("t"), PartitionIndex(partition))]
}

#[tokio::test]
async fn a_partition_without_leader_holds_up_no_other() {
    let mut consumer = with_leaders(&[1, -1, 2]);
    for partition in 0..3 {
        consumer.assign("t", PartitionIndex(partition), Start::Offset(Offset(partition.into())));
    }
    consumer.send_requests();
    assert_eq!(consumer.leaders_in_flight, BTreeSet::from([NodeId(1), NodeId(2)]));
    assert!(consumer.is_refreshing && assigned(&consumer, 1).is_stale);
    // The first partition is retried while the others continue without a pause.
    let requested = FetchTarget {
        key: (Arc::from("t"), P0),
        topic_id: Uuid::ZERO,
        offset: Offset(0),
        epoch: LeaderEpoch::NONE,
        last_epoch: LeaderEpoch::NONE,
        generation: assigned(&consumer, 0).generation,
    };
    consumer.handle_fetch(respond(1, &requested)).unwrap();
    assert!(!consumer.leaders_in_flight.contains(&NodeId(1)));
    consumer.send_requests();
    assert!(
        consumer.leaders_in_flight.contains(&NodeId(1)),
        "the leader is fetched from again at once"
    );
}

#[tokio::test]
async fn start_offsets_take_one_request_per_leader() {
    let mut consumer = with_leaders(&[1, 1, 2, -1]);
    for partition in 0..4 {
        consumer.assign("t", PartitionIndex(partition), Start::End);
    }
    consumer.send_requests();
    // One for each leader, and one to find the missing leader.
    assert_eq!(consumer.tasks.len(), 3);
    consumer.send_requests();
    assert_eq!(consumer.tasks.len(), 3, "no request is repeated");
    let found = [0, 1].map(|partition| {
        let generation = assigned(&consumer, partition).generation;
        let key = (Arc::from("t"), PartitionIndex(partition));
        let sought = StartLookup { key, start: Start::End, epoch: LeaderEpoch::NONE, generation };
        let rejected = Refused { code: ErrorCode::NOT_LEADER_OR_FOLLOWER, message: None };
        let outcome =
            if partition == 0 { Ok(Offset(9)) } else { Err(rejected.of("offsets".to_owned())) };
        (sought, outcome)
    });
    consumer.apply_starts(found.into()).unwrap();
    assert_eq!(consumer.position("t", P0), Some(Offset(9)));
    assert!(assigned(&consumer, 1).is_stale && !assigned(&consumer, 2).is_stale);
    consumer.send_requests();
    assert_eq!(consumer.leaders_in_flight, BTreeSet::from([NodeId(1)]));
}

#[tokio::test(start_paused = true)]
async fn a_start_offset_without_a_leader_is_an_error() {
    let mut consumer = with_leaders(&[-1]);
    consumer.assign("t", P0, Start::Beginning);
    consumer.send_requests();
    assert!(consumer.take_start_timeout().is_none());
    let timeout = consumer.client.options().patience;
    tokio::time::advance(timeout).await;
    let reported = consumer.take_start_timeout().unwrap().to_string();
    assert!(reported.contains("partition 0 of topic t"), "{reported}");
    assert!(consumer.take_start_timeout().is_none(), "the error is returned once");
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_stays_unreadable_is_reported_as_a_stall() {
    let mut consumer = with_leaders(&[-1]);
    consumer.assign("t", P0, Start::Offset(Offset(7)));
    consumer.send_requests();
    assert!(consumer.take_stall().is_none());
    tokio::time::advance(consumer.client.options().patience).await;
    let reported = consumer.take_stall().unwrap().to_string();
    assert!(reported.contains("offset 7 of t-0"), "{reported}");
    assert!(consumer.take_stall().is_none(), "it is reported once per period");
}

/// Returns a consumer that has returned offsets 5 and 6 and fetched 7, and the result of a response
/// that says that the leader's log diverges at `end`.
fn diverge(reset: Reset, end: i64) -> (Consumer, Result<(), ClientError>) {
    let mut consumer = consumer();
    consumer.options.reset = reset;
    consumer.assign("t", P0, Start::Offset(Offset(5)));
    for offset in 5..8 {
        consumer.handle_fetch(respond(1, &wanted(&consumer))).unwrap();
        if offset == 6 {
            consumer.drain_ready();
        }
    }
    let mut response = respond(1, &wanted(&consumer));
    let partition = response.outcome.as_mut().unwrap()[0].1.as_mut().unwrap();
    partition.diverges_at = Some(Offset(end));
    let result = consumer.handle_fetch(response);
    (consumer, result)
}

#[test]
fn reading_resumes_where_the_leaders_log_diverges() {
    for (end, position, ready) in [(6, 6, vec![]), (7, 7, vec![]), (9, 7, vec![7])] {
        let (consumer, result) = diverge(Reset::End, end);
        result.unwrap();
        assert_eq!(consumer.position("t", P0), Some(Offset(position)), "at {end}");
        assert_eq!((wanted(&consumer).offset.0, offsets(&consumer)), (end.min(8), ready));
    }
}

#[test]
fn the_loss_of_returned_records_is_an_error_without_a_reset_policy() {
    let code = |end| diverge(Reset::Fail, end).1.err().and_then(|error| error.code());
    assert_eq!([6, 7].map(code), [Some(ErrorCode::OFFSET_OUT_OF_RANGE), None]);
}

#[test]
fn the_beginning_is_looked_up_again_if_retention_moves_it_before_the_first_fetch() {
    let is_error = |has_fetched: bool| {
        let mut consumer = consumer();
        consumer.options.reset = Reset::Fail;
        consumer.assign("t", P0, Start::Beginning);
        consumer.partitions.values_mut().for_each(|it| it.fetched = Some(Offset(5)));
        if has_fetched {
            consumer.handle_fetch(respond(1, &wanted(&consumer))).unwrap();
        }
        let error = Refused { code: ErrorCode::OFFSET_OUT_OF_RANGE, message: None }.of("a fetch");
        consumer.recover_partition(&wanted(&consumer), error).is_some()
    };
    assert_eq!([false, true].map(is_error), [false, true]);
}
