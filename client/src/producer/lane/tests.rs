//! The queue of one partition without a broker: which batches are sent when, in which order and
//! under which sequence.

use std::time::Duration;

use milena_protocol::ids::Offset;
use tokio::sync::Semaphore;

use super::*;

const IDENTITY: ProducerIdentity =
    ProducerIdentity { producer_id: ProducerId(7), producer_epoch: ProducerEpoch(0) };

fn options() -> ProducerOptions {
    ProducerOptions { linger: Duration::ZERO, batch_bytes: 1, ..ProducerOptions::default() }
}

/// Creates a queue with `batches` single-record batches.
fn lane(batches: usize) -> PartitionQueue {
    let mut lane = PartitionQueue::default();
    let memory = Arc::new(Semaphore::new(1_000_000));
    for _ in 0..batches {
        let record = NewRecord::new("topic").value("value");
        let permit = Arc::clone(&memory).try_acquire_many_owned(record.cost() as u32).unwrap();
        lane.append(&record, permit, &options());
    }
    lane
}

fn ready(lane: &PartitionQueue) -> bool {
    lane.is_ready(Instant::now() + Duration::from_secs(1), true, &options())
}

/// Takes the next batch, if one may be sent.
fn next(lane: &mut PartitionQueue) -> Option<ProducerBatch> {
    ready(lane).then(|| lane.take(Some(IDENTITY))).flatten()
}

fn sequence(batch: &ProducerBatch) -> i32 {
    batch.sequenced.unwrap().1.0
}

fn delivered() -> Delivered {
    Delivered {
        topic: "topic".into(),
        partition: PartitionIndex(0),
        offset: Offset(0),
        log_append_time: Timestamp::NONE,
    }
}

fn rejected(code: ErrorCode) -> ClientError {
    let refused = Refused::check(code, None).unwrap_err();
    ClientError::Refused { what: "writing".into(), refused }
}

/// Otherwise a new leader that rejects the first batch would accept the second, because it does not
/// know the producer yet. The first batch would then be permanently out of order.
#[test]
fn the_first_batch_of_an_identity_goes_alone() {
    let mut lane = lane(3);
    let first = next(&mut lane).unwrap();
    assert!(next(&mut lane).is_none(), "the broker does not know the producer yet");
    let now = Instant::now();
    assert!(lane.failed(first, rejected(ErrorCode::NOT_LEADER_OR_FOLLOWER), now));
    let first = next(&mut lane).unwrap();
    assert_eq!(sequence(&first), 0);
    lane.acknowledged(first, delivered());
    let (second, third) = (next(&mut lane).unwrap(), next(&mut lane).unwrap());
    assert_eq!((sequence(&second), sequence(&third)), (1, 2));
}

#[test]
fn retries_preserve_the_order_of_batches() {
    let mut lane = lane(4);
    let first = next(&mut lane).unwrap();
    lane.acknowledged(first, delivered());
    let (second, third) = (next(&mut lane).unwrap(), next(&mut lane).unwrap());
    let now = Instant::now();
    assert!(lane.failed(second, rejected(ErrorCode::NOT_ENOUGH_REPLICAS), now));
    assert!(!ready(&lane), "the third batch is still in flight");
    assert!(lane.failed(third, rejected(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER), now));
    let again: Vec<i32> =
        std::iter::from_fn(|| next(&mut lane)).map(|batch| sequence(&batch)).collect();
    assert_eq!(again, [1, 2, 3]);
}

/// Sequences restart after a lost batch, which would otherwise leave a permanent gap.
#[test]
fn after_a_loss_the_count_restarts() {
    let mut lane = lane(3);
    let first = next(&mut lane).unwrap();
    lane.acknowledged(first, delivered());
    let second = next(&mut lane).unwrap();
    assert!(!lane.failed(second, rejected(ErrorCode::MESSAGE_TOO_LARGE), Instant::now()));
    assert_eq!(lane.identity(Some(IDENTITY)), None, "the identity has a gap here");
    let new = ProducerIdentity { producer_id: ProducerId(8), ..IDENTITY };
    assert_eq!(lane.identity(Some(new)), Some(new));
    let third = lane.take(Some(new)).unwrap();
    assert_eq!(third.sequenced, Some((new, Sequence(0))));
}

/// The identity after [`IDENTITY`].
const NEXT: ProducerIdentity = ProducerIdentity { producer_id: ProducerId(8), ..IDENTITY };

fn lost() -> ClientError {
    ClientError::Disconnected { address: "broker".into(), why: "it was closed".into() }
}

/// Creates a queue whose first batch is acknowledged and whose other batches were sent but got no
/// response.
fn on_no_response(batches: usize) -> PartitionQueue {
    let mut lane = lane(batches);
    let first = next(&mut lane).unwrap();
    lane.acknowledged(first, delivered());
    let sent: Vec<ProducerBatch> = std::iter::from_fn(|| next(&mut lane)).collect();
    for batch in sent {
        assert!(lane.failed(batch, lost(), Instant::now()));
    }
    lane
}

/// Expires the first batch as if its delivery timeout had passed.
fn expire_front(lane: &mut PartitionQueue) {
    let options = options();
    let began = Instant::now() - options.delivery_timeout;
    lane.queue.front_mut().unwrap().began = began;
    lane.expire(Instant::now(), &options);
}

/// A batch whose response was lost must not be written again under a new producer id when the batch
/// before it is given up.
#[test]
fn a_possibly_written_batch_keeps_its_sequence_until_the_broker_responds() {
    let mut lane = on_no_response(4);
    lane.append(
        &NewRecord::new("topic"),
        Arc::new(Semaphore::new(100)).try_acquire_many_owned(100).unwrap(),
        &options(),
    );
    expire_front(&mut lane);
    let third = next(&mut lane).unwrap();
    let fourth = next(&mut lane).unwrap();
    assert_eq!(third.sequenced, Some((IDENTITY, Sequence(2))));
    assert_eq!(fourth.sequenced, Some((IDENTITY, Sequence(3))));
    assert!(
        next(&mut lane).is_none(),
        "the fifth batch was never sent, so it waits for the new identity"
    );
    // The broker already has the third batch.
    assert_eq!(third.judge(ErrorCode::DUPLICATE_SEQUENCE_NUMBER, None), Ok(()));
    lane.acknowledged(third, delivered());
    assert!(next(&mut lane).is_none(), "the outcome of the fourth batch is unknown");
    lane.acknowledged(fourth, delivered());
    assert_eq!(lane.identity(Some(IDENTITY)), None, "the identity is abandoned now");
    let fifth = lane.take(Some(NEXT)).unwrap();
    assert_eq!(fifth.sequenced, Some((NEXT, Sequence(0))));
}

#[test]
fn batches_after_a_missing_one_are_resent_in_order_under_a_new_identity() {
    let mut lane = on_no_response(4);
    expire_front(&mut lane);
    let (third, fourth) = (next(&mut lane).unwrap(), next(&mut lane).unwrap());
    let now = Instant::now();
    let missing = || rejected(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert!(lane.failed(third, missing(), now));
    assert!(next(&mut lane).is_none(), "the fourth batch is in flight");
    assert!(lane.failed(fourth, lost(), now));
    assert_eq!(lane.identity(None), Some(IDENTITY), "the fourth batch may be written");
    let (third, fourth) = (next(&mut lane).unwrap(), next(&mut lane).unwrap());
    assert_eq!((sequence(&third), sequence(&fourth)), (2, 3));
    assert!(lane.failed(third, missing(), now));
    assert!(lane.failed(fourth, missing(), now));
    assert_eq!(lane.identity(Some(IDENTITY)), None);
    let third = lane.take(Some(NEXT)).unwrap();
    assert_eq!(third.sequenced, Some((NEXT, Sequence(0))));
    lane.acknowledged(third, delivered());
    assert_eq!(lane.take(Some(NEXT)).unwrap().sequenced, Some((NEXT, Sequence(1))));
}

/// A rejection by one leader does not prove that the previous leader did not write the batch.
#[test]
fn a_rejection_says_nothing_of_earlier_attempts() {
    let mut lane = on_no_response(3);
    expire_front(&mut lane);
    let third = next(&mut lane).unwrap();
    let now = Instant::now();
    assert!(lane.failed(third, rejected(ErrorCode::NOT_LEADER_OR_FOLLOWER), now));
    assert_eq!(lane.identity(Some(NEXT)), Some(IDENTITY));
    let third = next(&mut lane).unwrap();
    assert_eq!(third.sequenced, Some((IDENTITY, Sequence(2))));
    assert!(lane.failed(third, rejected(ErrorCode::REQUEST_TIMED_OUT), now), "it was appended");
    assert_eq!(next(&mut lane).unwrap().sequenced, Some((IDENTITY, Sequence(2))));
}

/// A queue whose batches all timed out must not wait for a response that will never come.
#[test]
fn an_uncertain_batch_that_expires_holds_nothing_up() {
    let mut lane = on_no_response(3);
    expire_front(&mut lane);
    assert_eq!(lane.identity(Some(NEXT)), Some(IDENTITY));
    expire_front(&mut lane);
    assert_eq!(lane.identity(Some(NEXT)), Some(NEXT));
    assert!(lane.unsettled.is_empty() && !lane.has_more());
}

#[test]
fn a_lost_batch_does_not_delay_one_that_was_never_sent() {
    let mut lane = lane(2);
    expire_front(&mut lane);
    let second = next(&mut lane).unwrap();
    assert_eq!(second.sequenced, Some((IDENTITY, Sequence(0))));
}

/// Creates a queue with one batch of `records` records and another with a single record.
fn wide_lane(records: usize) -> (PartitionQueue, Vec<Delivery>) {
    let options = ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() };
    let memory = Arc::new(Semaphore::new(1_000_000));
    let mut lane = PartitionQueue::default();
    let mut deliveries = Vec::new();
    for number in 0..=records {
        let record = NewRecord::new("topic").value(format!("value {number}"));
        let permit = Arc::clone(&memory).try_acquire_many_owned(record.cost() as u32).unwrap();
        if number == records {
            lane.begin_batch(&options);
        }
        deliveries.push(lane.append(&record, permit, &options).0);
    }
    (lane, deliveries)
}

#[tokio::test]
async fn an_oversized_batch_is_split_and_keeps_its_order_and_sequences() {
    let (mut lane, deliveries) = wide_lane(4);
    lane.is_known = true;
    lane.identity = Some(IDENTITY);
    let (large, behind) = (next(&mut lane).unwrap(), next(&mut lane).unwrap());
    let now = Instant::now();
    assert!(lane.failed(large, rejected(ErrorCode::MESSAGE_TOO_LARGE), now));
    assert!(!ready(&lane), "one batch is in flight");
    assert!(lane.failed(behind, rejected(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER), now));
    assert!(lane.queue.iter().is_sorted_by_key(|batch| batch.order));
    let sent: Vec<ProducerBatch> = std::iter::from_fn(|| next(&mut lane)).collect();
    let reported = |batch: &ProducerBatch| (sequence(batch), batch.builder.record_count());
    assert_eq!(sent.iter().map(reported).collect::<Vec<_>>(), [(0, 2), (2, 2), (4, 1)]);
    let outcomes: Vec<_> = lane.unsettled.values().cloned().collect();
    for (batch, offset) in sent.into_iter().zip([100, 200, 300]) {
        lane.acknowledged(batch, Delivered { offset: Offset(offset), ..delivered() });
    }
    for outcome in outcomes {
        outcome.wait_settled().await;
    }
    let mut offsets = Vec::new();
    for delivery in deliveries {
        offsets.push(delivery.wait().await.unwrap().offset.0);
    }
    assert_eq!(offsets, [100, 101, 200, 201, 300]);
}

#[tokio::test]
async fn an_oversized_record_fails_alone() {
    let (mut lane, deliveries) = wide_lane(2);
    let large = lane.take(Some(IDENTITY)).unwrap();
    let now = Instant::now();
    assert!(lane.failed(large, rejected(ErrorCode::MESSAGE_TOO_LARGE), now));
    let first = next(&mut lane).unwrap();
    assert_eq!(first.builder.record_count(), 1);
    assert!(!lane.failed(first, rejected(ErrorCode::MESSAGE_TOO_LARGE), now));
    for sequence in [0, 1] {
        let batch = lane.take(Some(NEXT)).unwrap();
        assert_eq!(batch.sequenced, Some((NEXT, Sequence(sequence))));
        lane.acknowledged(batch, delivered());
    }
    let mut worked = Vec::new();
    for delivery in deliveries {
        worked.push(delivery.wait().await.is_ok());
    }
    assert_eq!(worked, [false, true, true]);
}

#[test]
fn a_timeout_error_says_that_the_broker_is_unreachable() {
    let mut lane = lane(1);
    let outcome = Delivery { outcome: Arc::clone(&lane.queue[0].outcome), index: 0 };
    let why = ("10.0.0.1:9092".to_owned(), "connection refused".to_owned());
    lane.hinder(&ClientError::Unreachable { tried: vec![why] });
    expire_front(&mut lane);
    let mut waiting = std::pin::pin!(outcome.wait());
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    let std::task::Poll::Ready(Err(error)) = waiting.as_mut().poll(&mut context) else {
        panic!("it is given up");
    };
    assert!(error.to_string().contains("connection refused"), "{error}");
}
