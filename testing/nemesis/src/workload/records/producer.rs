//! An idempotent producer that sends at a steady rate, even during faults.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{
    BaseRecord, DeliveryResult, NoCustomPartitioner, Producer, ProducerContext, PurgeConfig,
    ThreadedProducer,
};

use super::payload;
use super::topic::RecordTopic;
use crate::error::RunResult;
use crate::history::operation::{
    self, ClientAction, Offset, OperationOutcome, PartitionKey, RecordValue,
};
use crate::history::recorder::ClientRecorder;
use crate::workload::progress::Counter;

/// The time between two batches of sends.
const PAUSE: Duration = Duration::from_millis(5);
/// How long the last sends may take: longer than the client's own timeout.
const LAST: Duration = Duration::from_secs(125);

/// Sends `rate` records per second until `is_over` is set, then waits for the acknowledgements.
pub fn run(topic: &RecordTopic, rate: u64, sent: &Counter, is_over: &AtomicBool) -> RunResult {
    let mut sender = RecordSender::new(topic, sent)?;
    let began = Instant::now();
    let mut done = 0;
    while !is_over.load(Ordering::Relaxed) {
        let due = began.elapsed().as_micros() * u128::from(rate) / 1_000_000;
        while done < due {
            // A record that the full queue rejects is not sent later, which would cause a burst.
            sender.send();
            done += 1;
        }
        if sender.is_broken() {
            sender.finish();
            sender = RecordSender::new(topic, sent)?;
        }
        std::thread::sleep(PAUSE * topic.settings.slowdown);
    }
    sender.finish();
    Ok(())
}

struct PendingSend {
    key: PartitionKey,
    value: RecordValue,
    invoked: operation::HistoryInstant,
}

/// Records the outcome of each send.
struct DeliveryRecorder {
    recorder: Mutex<ClientRecorder>,
    acknowledged: Counter,
}

impl ClientContext for DeliveryRecorder {}

impl ProducerContext<NoCustomPartitioner> for DeliveryRecorder {
    type DeliveryOpaque = Box<PendingSend>;

    fn delivery(&self, result: &DeliveryResult<'_>, pending: Box<PendingSend>) {
        let (outcome, offset) = match result {
            Ok(message) => (OperationOutcome::Ok, known_offset(message.offset())),
            Err((error, _)) => (outcome(error), None),
        };
        self.acknowledged.add(result.is_ok().into());
        let PendingSend { key, value, invoked } = *pending;
        let send = operation::SentRecord { key, value, offset };
        self.recorder.lock().complete(invoked, outcome, ClientAction::Send(send));
    }
}

/// Returns the offset if the broker sent one. It may not for the retry of a record that was already
/// appended.
pub fn known_offset(offset: i64) -> Option<Offset> {
    (offset >= 0).then_some(Offset(offset))
}

/// Maps a delivery error to an outcome. A record that left the queue may have been appended.
fn outcome(error: &KafkaError) -> OperationOutcome {
    match error.rdkafka_error_code() {
        Some(RDKafkaErrorCode::PurgeQueue) => OperationOutcome::Fail,
        _ => OperationOutcome::Info,
    }
}

struct RecordSender<'a> {
    producer: ThreadedProducer<DeliveryRecorder>,
    topic: &'a RecordTopic,
    next: u64,
}

impl<'a> RecordSender<'a> {
    fn new(topic: &'a RecordTopic, sent: &Counter) -> KafkaResult<Self> {
        let recorder = topic.history.client_recorder();
        let next = u64::from(recorder.process().0) << 32;
        let context = DeliveryRecorder { recorder: recorder.into(), acknowledged: sent.clone() };
        Ok(Self { producer: topic.producer().create_with_context(context)?, topic, next })
    }

    fn send(&mut self) {
        let value = RecordValue(self.next);
        let key =
            PartitionKey(u32::try_from(self.next % u64::from(self.topic.partitions)).unwrap_or(0));
        let invoked = self.producer.context().recorder.lock().invoke();
        let payload = payload::bytes(value, self.topic.size);
        let record = BaseRecord::<(), [u8], Box<PendingSend>>::with_opaque_to(
            &self.topic.name,
            Box::new(PendingSend { key, value, invoked }),
        );
        let partition = i32::try_from(key.0).unwrap_or(0);
        // A record that is rejected here was not sent.
        if self.producer.send(record.partition(partition).payload(payload.as_slice())).is_ok() {
            self.next += 1;
        }
    }

    fn is_broken(&self) -> bool {
        self.producer.client().fatal_error().is_some()
    }

    /// Waits for in-flight records, and abandons those that take too long.
    fn finish(&self) {
        if self.producer.flush(LAST).is_err() {
            self.producer.purge(PurgeConfig::default().queue().inflight());
            // Purged records are reported immediately.
            let _ = self.producer.flush(Duration::from_secs(1));
        }
    }
}
