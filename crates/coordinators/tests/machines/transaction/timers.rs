//! Timeouts of transactions and transactional ids.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::CoordinatorMachine;
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::transaction::TransactionState;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::metadata_record::FeatureLevelRecord;

use crate::transaction::node::{FIRST, ID, TransactionFixture, add, end, init, producer};

const TIMEOUT: Duration = Duration::from_secs(60);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

/// A dead producer must not block read_committed consumers.
#[test]
fn a_transaction_that_takes_too_long_is_aborted_and_its_producer_fenced() {
    let (mut node, holder) = TransactionFixture::opened();
    node.pass(TIMEOUT - Duration::from_millis(1));
    assert_eq!(node.state(), TransactionState::Ongoing);
    node.pass(Duration::from_millis(1));
    assert_eq!(node.state(), TransactionState::PrepareAbort);
    assert_eq!(node.markers[0].producer, producer(FIRST, 1));
    assert!(!node.markers[0].is_commit);
    assert_eq!(node.immediate_response(5, add(holder, &[1])), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(
        node.immediate_response(1, add(holder, &[1])),
        Err(ErrorCode::INVALID_PRODUCER_EPOCH)
    );
    assert_eq!(node.immediate_response(4, end(holder, true)), Err(ErrorCode::PRODUCER_FENCED));
    node.write_markers();
    assert_eq!(node.state(), TransactionState::CompleteAbort);
    // Its producer may continue, with the epoch that fenced it.
    assert_eq!(node.immediate_response(5, init(Some(holder))), Ok(producer(FIRST, 1)));
}

#[test]
fn a_restart_does_not_extend_a_transaction() {
    let (mut node, _) = TransactionFixture::opened();
    node.pass(TIMEOUT / 2);
    node.restart();
    node.pass(TIMEOUT / 2 - Duration::from_millis(1));
    assert_eq!(node.state(), TransactionState::Ongoing);
    node.pass(Duration::from_millis(1));
    assert_eq!(node.state(), TransactionState::PrepareAbort);
    let holder = node.begin_again();
    node.open(holder, 0);
    node.now += 10 * 60_000;
    node.restart();
    node.pass(Duration::ZERO);
    assert_eq!(node.state(), TransactionState::PrepareAbort);
}

/// One rejected append must not leave a transaction open for ever.
#[test]
fn an_abort_that_is_rejected_is_tried_again() {
    let (mut node, _) = TransactionFixture::opened();
    node.is_read_only = true;
    node.pass(TIMEOUT + Duration::from_secs(10));
    assert_eq!(node.state(), TransactionState::Ongoing);
    assert!(node.markers.is_empty());
    node.is_read_only = false;
    node.pass(Duration::from_secs(1));
    assert_eq!(node.state(), TransactionState::PrepareAbort);
    assert_eq!(node.markers[0].producer, producer(FIRST, 1));
}

/// The epoch must not overflow, and no client may receive the last one.
#[test]
fn a_producer_with_the_last_epoch_can_be_fenced() {
    let mut node = TransactionFixture::new();
    let holder = node.begin_at(i16::MAX - 1);
    node.open(holder, 0);
    node.pass(TIMEOUT);
    assert_eq!(node.markers[0].producer, producer(FIRST, i16::MAX));
    let reported = Err(ErrorCode::PRODUCER_FENCED);
    assert_eq!(node.immediate_response(5, end(holder, false)), reported);
    node.write_markers();
    assert_eq!(node.immediate_response(5, end(holder, false)), reported);
    assert_eq!(node.immediate_response(5, end(producer(FIRST, i16::MAX), false)), reported);
    assert_eq!(node.immediate_response(5, init(Some(holder))), Ok(producer(FIRST + 1, 0)));
}

/// Also checks that ids in use do not expire.
#[test]
fn an_unused_id_expires() {
    let mut node = TransactionFixture::new();
    node.begin();
    node.pass(WEEK - Duration::from_secs(1));
    let holder = node.begin();
    node.pass(WEEK - Duration::from_secs(1));
    assert!(node.machine.transaction(ID).is_some());
    node.restart();
    node.pass(Duration::from_secs(3599));
    assert!(node.machine.transaction(ID).is_some(), "the id expires within an hour of a load");
    node.pass(Duration::from_secs(1));
    assert!(node.machine.transaction(ID).is_none());
    assert!(node.log.last().unwrap().value.is_none());
    assert_eq!(node.machine.deadline(), None);
    node.restart();
    assert!(node.machine.transaction(ID).is_none());
    let gone = node.immediate_response(5, add(holder, &[0]));
    assert_eq!(gone, Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    assert_eq!(node.immediate_response(5, init(Some(holder))), Ok(producer(FIRST + 1, 0)));
}

#[test]
fn an_id_expires_only_by_the_trusted_time() {
    let mut node = TransactionFixture::new();
    node.begin();
    node.machine.limit_expiry(Timestamp(0));
    node.pass(WEEK * 2);
    assert!(node.machine.transaction(ID).is_some());
    node.machine.limit_expiry(Timestamp(i64::MAX));
    node.pass(Duration::from_secs(3600));
    assert!(node.machine.transaction(ID).is_none());
}

/// Covers both open and incomplete transactions.
#[test]
fn an_id_with_a_transaction_does_not_expire() {
    let (mut node, _) = TransactionFixture::opened();
    node.pass(WEEK * 2);
    assert_eq!(node.state(), TransactionState::PrepareAbort);
    node.write_markers();
    node.pass(WEEK - Duration::from_secs(1));
    assert_eq!(node.state(), TransactionState::CompleteAbort);
    node.pass(Duration::from_secs(1));
    assert!(node.machine.transaction(ID).is_none());
}

/// A `transaction.version` level that is raised at runtime must take effect.
#[test]
fn under_version_1_the_coordinator_fences_as_well() {
    let mut node = TransactionFixture::new();
    node.machine.on_metadata_update(&at_level(1));
    let holder = node.begin();
    node.open(holder, 0);
    node.pass(TIMEOUT);
    assert_eq!(node.markers[0].producer, producer(FIRST, 1));
    assert_eq!(node.markers[0].transaction_version, 0);
    node.machine.on_metadata_update(&at_level(2));
    node.write_markers();
    let holder = node.begin();
    node.open(holder, 0);
    node.pass(TIMEOUT);
    assert_eq!(node.markers[0].transaction_version, 2);
}

fn at_level(level: i16) -> Arc<MetadataImage> {
    let mut image = MetadataImage::default();
    let record = FeatureLevelRecord { name: "transaction.version".into(), feature_level: level };
    image.replay(Offset(0), LeaderEpoch(1), &record.into()).unwrap();
    Arc::new(image)
}

impl TransactionFixture {
    /// Aborts the open transaction, writes its markers, and initializes the producer again.
    fn begin_again(&mut self) -> milena_cluster::coordinator::ProducerIdentity {
        self.write_markers();
        self.begin()
    }
}
