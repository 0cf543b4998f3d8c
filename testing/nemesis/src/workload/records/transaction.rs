//! A transactional client, which reads and writes, and aborts some of its transactions.
//!
//! It can also commit each transaction's number as an offset of a group. That offset then decides
//! an unknown outcome, as in an exactly-once application, and the records must agree with it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{
    BaseRecord, DeliveryResult, NoCustomPartitioner, Producer, ProducerContext, ThreadedProducer,
};
use rdkafka::{ClientContext, TopicPartitionList};

use super::consumer::{near_end, record};
use super::payload;
use super::producer::known_offset;
use super::topic::RecordTopic;
use crate::error::RunResult;
use crate::history::operation::{
    ClientAction, ClientOperation, Offset, OperationOutcome, PartitionKey, RecordValue, SentRecord,
    TransactionStep,
};
use crate::history::recorder::{ClientRecorder, ENDING_TRANSACTIONS};
use crate::workload::progress::Counter;

/// The pause between two transactions.
const PAUSE: Duration = Duration::from_millis(20);
/// How long one call may take.
const CALL: Duration = Duration::from_secs(10);
/// How long the client retries a commit or an abort.
const TIMEOUT: Duration = Duration::from_secs(90);
/// One in this many transactions is aborted.
const ABORTED_IN: u64 = 8;
/// The maximum number of records that one transaction reads.
const MAX_READ: usize = 20;
/// After this many transactions, a new client takes over the transactional id.
const TRANSACTIONS_PER_CLIENT: usize = 200;

/// Runs transactions back to back until `is_over` is set and the last one has ended.
pub fn run(
    topic: &RecordTopic,
    commits_offsets: bool,
    mut random: Rng,
    commits: &Counter,
    is_over: &AtomicBool,
) -> RunResult {
    let name = format!("{}-{}", topic.name, random.draw());
    let (mut attempted, mut committed) = (0, 0);
    let mut undecided: Option<ClientOperation> = None;
    loop {
        let Some(mut client) = TransactionalClient::new(topic, &name)? else {
            std::thread::sleep(PAUSE);
            continue;
        };
        if commits_offsets {
            let Some(stored) = client.committed_number() else { continue };
            match &mut undecided {
                Some(last) if stored == attempted => last.outcome = OperationOutcome::Ok,
                Some(last) if stored == committed => last.outcome = OperationOutcome::Fail,
                None if stored == committed => {}
                _ => topic.report(format!("{name} has offset {stored}, but committed {committed}")),
            }
            committed = stored;
        }
        undecided.take().into_iter().for_each(|operation| topic.history.record(operation));
        if is_over.load(Ordering::Relaxed) {
            return Ok(());
        }
        for _ in (0..TRANSACTIONS_PER_CLIENT).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            attempted += 1;
            let operation = client.transact(&mut random, commits_offsets.then_some(attempted));
            if operation.outcome == OperationOutcome::Info {
                undecided = Some(operation);
                break;
            }
            if operation.outcome == OperationOutcome::Ok {
                committed = attempted;
                commits.add(1);
            }
            topic.history.record(operation);
            std::thread::sleep(PAUSE * topic.settings.slowdown);
        }
    }
}

/// The offsets of the records of one transaction, by their number in it.
type DeliveredOffsets = Arc<Mutex<Vec<Option<Offset>>>>;

/// Stores the offset of each record in the list of its transaction.
struct OffsetCollector;

impl ClientContext for OffsetCollector {}

impl ProducerContext<NoCustomPartitioner> for OffsetCollector {
    type DeliveryOpaque = Box<(DeliveredOffsets, usize)>;

    fn delivery(&self, result: &DeliveryResult<'_>, send: Box<(DeliveredOffsets, usize)>) {
        if let (Ok(message), Some(offset)) = (result, send.0.lock().get_mut(send.1)) {
            *offset = known_offset(message.offset());
        }
    }
}

struct TransactionalClient<'a> {
    producer: ThreadedProducer<OffsetCollector>,
    consumer: BaseConsumer,
    recorder: ClientRecorder,
    topic: &'a RecordTopic,
    next: u64,
}

impl<'a> TransactionalClient<'a> {
    /// Creates the client. Returns `None` if the coordinator did not respond in time.
    fn new(topic: &'a RecordTopic, name: &str) -> KafkaResult<Option<Self>> {
        let producer: ThreadedProducer<OffsetCollector> = topic
            .producer()
            .set("transactional.id", name)
            .set("message.timeout.ms", "30000")
            .set("transaction.timeout.ms", "60000")
            .create_with_context(OffsetCollector)?;
        if producer.init_transactions(CALL).is_err() {
            return Ok(None);
        }
        let (recorder, consumer) = (topic.history.client_recorder(), near_end(topic, name, 100)?);
        let next = u64::from(recorder.process().0) << 32;
        Ok(Some(Self { producer, consumer, recorder, topic, next }))
    }

    fn as_offsets(&self, number: i64) -> Option<TopicPartitionList> {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(&self.topic.name, 0, rdkafka::Offset::Offset(number)).ok()?;
        Some(list)
    }

    /// Returns the group's offset, 0 if it has none, and `None` if the request fails.
    fn committed_number(&self) -> Option<i64> {
        let list = self.consumer.committed_offsets(self.as_offsets(0)?, CALL).ok()?;
        let position = list.find_partition(&self.topic.name, 0)?;
        position.error().ok()?;
        Some(position.offset().to_raw()?.max(0))
    }

    /// Uses a thread, because librdkafka ignores the timeout while it looks for a coordinator.
    fn send_number(&self, number: i64) -> Option<()> {
        let (offsets, group) = (self.as_offsets(number)?, self.consumer.group_metadata()?);
        let (producer, (sender, result)) = (self.producer.clone(), mpsc::channel());
        std::thread::spawn(move || {
            sender.send(producer.send_offsets_to_transaction(&offsets, &group, CALL).ok())
        });
        result.recv_timeout(CALL * 2).ok()?
    }

    /// The client is unusable after an unknown outcome.
    fn transact(&mut self, random: &mut Rng, number: Option<i64>) -> ClientOperation {
        let invoked = self.recorder.invoke();
        let offsets = DeliveredOffsets::default();
        let mut steps = Vec::new();
        let mut is_complete = self.producer.begin_transaction().is_ok();
        for _ in 0..=random.below(4) {
            if random.one_in(2) {
                steps.push(TransactionStep::Poll(self.read()));
            } else {
                let send = self.send(random, &offsets);
                is_complete &= send.is_some();
                steps.extend(send.map(TransactionStep::Send));
            }
        }
        let outcome = if number.is_some_and(|number| self.send_number(number).is_none()) {
            OperationOutcome::Info
        } else if is_complete && !random.one_in(ABORTED_IN) {
            self.commit()
        } else {
            // An abort discards unsent records, which no reader could then see by mistake.
            let _ = self.producer.flush(CALL);
            self.abort()
        };
        let offsets = offsets.lock();
        let mut sent = 0;
        for step in &mut steps {
            if let TransactionStep::Send(send) = step {
                send.offset = offsets.get(sent).copied().flatten();
                sent += 1;
            }
        }
        let (process, completed) = (self.recorder.process(), Some(self.topic.history.now()));
        let action = ClientAction::Transaction(steps);
        ClientOperation { process, invoked, completed, outcome, action }
    }

    fn read(&self) -> Vec<crate::history::operation::PolledRecord> {
        let mut records = Vec::new();
        while records.len() < MAX_READ {
            match self.consumer.poll(Duration::ZERO) {
                Some(Ok(message)) => records.push(record(&message)),
                _ => break,
            }
        }
        records
    }

    fn send(&mut self, random: &mut Rng, offsets: &DeliveredOffsets) -> Option<SentRecord> {
        let value = RecordValue(self.next);
        self.next += 1;
        let key = PartitionKey(
            u32::try_from(random.below(u64::from(self.topic.partitions))).unwrap_or(0),
        );
        let number = {
            let mut offsets = offsets.lock();
            offsets.push(None);
            offsets.len() - 1
        };
        let opaque = Box::new((Arc::clone(offsets), number));
        let payload = payload::bytes(value, self.topic.size);
        let record = BaseRecord::<(), [u8], _>::with_opaque_to(&self.topic.name, opaque)
            .partition(i32::try_from(key.0).unwrap_or(0))
            .payload(payload.as_slice());
        if self.producer.send(record).is_err() {
            offsets.lock().pop();
            return None;
        }
        Some(SentRecord { key, value, offset: None })
    }

    fn commit(&self) -> OperationOutcome {
        match retry_until_deadline(|| self.producer.commit_transaction(CALL)) {
            TransactionEnd::Done => OperationOutcome::Ok,
            TransactionEnd::MustAbort => self.abort(),
            TransactionEnd::Unknown => OperationOutcome::Info,
        }
    }

    fn abort(&self) -> OperationOutcome {
        match retry_until_deadline(|| self.producer.abort_transaction(CALL)) {
            TransactionEnd::Done => OperationOutcome::Fail,
            TransactionEnd::MustAbort | TransactionEnd::Unknown => OperationOutcome::Info,
        }
    }
}

/// The result of trying to end a transaction.
enum TransactionEnd {
    Done,
    MustAbort,
    Unknown,
}

/// Returns whether the call may be retried. After a timeout, a retry continues the first call.
fn may_retry(error: &RDKafkaError) -> bool {
    error.is_retriable() || error.code() == RDKafkaErrorCode::OperationTimedOut
}

/// Retries a call for as long as the client allows it.
fn retry_until_deadline(call: impl Fn() -> KafkaResult<()>) -> TransactionEnd {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        ENDING_TRANSACTIONS.fetch_add(1, Ordering::Relaxed);
        let result = call();
        ENDING_TRANSACTIONS.fetch_sub(1, Ordering::Relaxed);
        match result {
            Ok(()) => return TransactionEnd::Done,
            Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => {
                return TransactionEnd::MustAbort;
            }
            Err(KafkaError::Transaction(error))
                if may_retry(&error) && Instant::now() < deadline => {}
            Err(_) => return TransactionEnd::Unknown,
        }
    }
}
