//! A transactional client, which reads and writes, and aborts some of its transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::consumer::BaseConsumer;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{
    BaseRecord, DeliveryResult, NoCustomPartitioner, Producer, ProducerContext, ThreadedProducer,
};

use super::consumer::{Start, assigned, record};
use super::payload;
use super::producer::known_offset;
use super::settings::{ClientSettings, TOPIC};
use crate::history::operation::{
    ClientAction, Offset, OperationOutcome, PartitionKey, RecordValue, SentRecord, TransactionStep,
};
use crate::history::recorder::{ClientRecorder, HistoryRecorder};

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

/// Runs transactions back to back until `is_over` is set.
pub fn run(
    settings: &ClientSettings,
    history: &HistoryRecorder,
    mut random: Rng,
    is_over: &AtomicBool,
) -> KafkaResult<()> {
    let name = format!("nemesis-{}", random.below(u64::MAX));
    while !is_over.load(Ordering::Relaxed) {
        let Some(mut client) = TransactionalClient::new(settings, history, &name)? else {
            continue;
        };
        while !is_over.load(Ordering::Relaxed)
            && client.transact(&mut random) == ClientHealth::Usable
        {
            std::thread::sleep(PAUSE * settings.slowdown);
        }
    }
    Ok(())
}

/// Whether the client can continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientHealth {
    Usable,
    MustRecreate,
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

struct TransactionalClient {
    producer: ThreadedProducer<OffsetCollector>,
    consumer: BaseConsumer,
    recorder: ClientRecorder,
    partitions: u32,
    size: usize,
    next: u64,
}

impl TransactionalClient {
    /// Creates the client. Returns `None` if the coordinator did not respond in time.
    fn new(
        settings: &ClientSettings,
        history: &HistoryRecorder,
        name: &str,
    ) -> KafkaResult<Option<Self>> {
        let producer: ThreadedProducer<OffsetCollector> = settings
            .producer()
            .set("transactional.id", name)
            .set("message.timeout.ms", "30000")
            .set("transaction.timeout.ms", "60000")
            .create_with_context(OffsetCollector)?;
        if producer.init_transactions(CALL).is_err() {
            return Ok(None);
        }
        let mut recorder = history.client_recorder();
        let consumer = assigned(settings, "nemesis-mover", Start::BeforeEnd(100))?;
        let invoked = recorder.invoke();
        let keys = (0..settings.partitions).map(PartitionKey).collect();
        recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Assign(keys));
        let (partitions, size) = (settings.partitions, settings.size);
        let next = u64::from(recorder.process().0) << 32;
        Ok(Some(Self { producer, consumer, recorder, partitions, size, next }))
    }

    fn transact(&mut self, random: &mut Rng) -> ClientHealth {
        let invoked = self.recorder.invoke();
        if self.producer.begin_transaction().is_err() {
            return ClientHealth::MustRecreate;
        }
        let offsets = DeliveredOffsets::default();
        let mut steps = Vec::new();
        let mut is_complete = true;
        for _ in 0..=random.below(4) {
            if random.one_in(2) {
                steps.push(TransactionStep::Poll(self.read()));
            } else {
                let send = self.send(random, &offsets);
                is_complete &= send.is_some();
                steps.extend(send.map(TransactionStep::Send));
            }
        }
        let is_wanted = is_complete && !random.one_in(ABORTED_IN);
        let outcome = if is_wanted { self.commit() } else { self.abort() };
        let offsets = offsets.lock();
        let mut sent = 0;
        for step in &mut steps {
            if let TransactionStep::Send(send) = step {
                send.offset = offsets.get(sent).copied().flatten();
                sent += 1;
            }
        }
        drop(offsets);
        self.recorder.complete(invoked, outcome, ClientAction::Transaction(steps));
        if outcome == OperationOutcome::Info {
            ClientHealth::MustRecreate
        } else {
            ClientHealth::Usable
        }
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
        let key =
            PartitionKey(u32::try_from(random.below(u64::from(self.partitions))).unwrap_or(0));
        let number = {
            let mut offsets = offsets.lock();
            offsets.push(None);
            offsets.len() - 1
        };
        let opaque = Box::new((Arc::clone(offsets), number));
        let payload = payload::bytes(value, self.size);
        let record = BaseRecord::<(), [u8], _>::with_opaque_to(TOPIC, opaque)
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
        match call() {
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
