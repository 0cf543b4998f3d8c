//! A share group member, which is replaced after some seconds. Half of the members exit without
//! acknowledging the last records that they acquired.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::client::{Client, ClientOptions};
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions, SharedRecord};
use milena_seeds::Rng;
use tokio::time::{Instant, sleep};

use super::GROUP;
use crate::history::operation::{
    HistoryInstant, Offset, OperationOutcome, PartitionKey, PolledRecord,
};
use crate::history::queue::{QueueRecorder, RecordDelivery, RecordFate};
use crate::history::recorder::{ClientRecorder, HistoryRecorder};
use crate::workload::payload;
use crate::workload::settings::{ClientSettings, TOPIC};

/// How long one poll waits.
const POLL: Duration = Duration::from_millis(100);
/// The pause before the next member starts after an error.
const PAUSE: Duration = Duration::from_millis(100);
/// The maximum lifetime of a member, in seconds.
const MAX_LIFE: u64 = 30;
/// The maximum processing time for the records of one poll, in milliseconds.
const MAX_WORK: u64 = 20;
/// The maximum number of records per poll.
const MAX_RECORDS: usize = 100;
/// One in this many records is rejected by each member that gets it.
const REJECTED_IN: u64 = 100;
/// One in this many records is always released, until the broker gives up on it.
const POISONED_IN: u64 = 100;
/// One in this many deliveries is released for another reason.
const RELEASED_IN: u64 = 20;

/// Runs one member after the other until `is_over` returns true.
pub async fn run(
    settings: &ClientSettings,
    history: &HistoryRecorder,
    queue: &QueueRecorder,
    mut random: Rng,
    is_over: impl Fn() -> bool,
) {
    while !is_over() {
        let Ok(client) = Client::connect(ClientOptions::new(&settings.bootstrap)).await else {
            sleep(PAUSE).await;
            continue;
        };
        let options = ShareOptions {
            max_wait: POLL,
            max_poll_records: MAX_RECORDS,
            ..ShareOptions::new(GROUP)
        };
        let recorder = history.client_recorder();
        let requested = history.now();
        let mut member = QueueMember {
            consumer: ShareConsumer::join(&client, [TOPIC], options),
            recorder,
            random: random.fork(),
            history,
            queue,
            requested,
        };
        let end = Instant::now() + Duration::from_secs(1 + random.below(MAX_LIFE));
        let mut outcome = Ok(());
        while outcome.is_ok() && Instant::now() < end && !is_over() {
            outcome = member.work().await;
        }
        if outcome.is_err() {
            sleep(PAUSE).await;
        } else if random.one_in(2) {
            // Closing can only fail as a flush does, and everything was flushed already.
            let _ = member.consumer.close().await;
        } else {
            member.die().await;
        }
    }
}

struct QueueMember<'a> {
    consumer: ShareConsumer,
    recorder: ClientRecorder,
    random: Rng,
    history: &'a HistoryRecorder,
    queue: &'a QueueRecorder,
    /// When the last poll started. The next poll may return records fetched at any time since then.
    requested: HistoryInstant,
}

impl QueueMember<'_> {
    /// Acquires records and acknowledges them.
    async fn work(&mut self) -> Result<(), ClientError> {
        let (records, requested, received) = self.take().await?;
        if records.is_empty() {
            return Ok(());
        }
        sleep(Duration::from_millis(self.random.below(MAX_WORK))).await;
        let reported = self.history.now();
        let mut fates = Vec::with_capacity(records.len());
        for record in &records {
            let (fate, word) = self.fate(record);
            self.consumer.acknowledge(record, word);
            fates.push(fate);
        }
        let flushed = self.consumer.flush().await;
        let responded = self.history.now();
        let outcome = if flushed.is_ok() { OperationOutcome::Ok } else { OperationOutcome::Info };
        let member = self.recorder.process();
        self.queue.record(records.iter().zip(fates).map(|(record, fate)| RecordDelivery {
            member,
            record: polled(record),
            count: record.delivery_count,
            requested,
            received,
            fate,
            reported,
            responded,
            outcome,
        }));
        Ok(())
    }

    /// Acquires records and exits without acknowledging them.
    async fn die(mut self) {
        let Ok((records, requested, received)) = self.take().await else { return };
        let member = self.recorder.process();
        self.queue.record(records.iter().map(|record| RecordDelivery {
            member,
            record: polled(record),
            count: record.delivery_count,
            requested,
            received,
            fate: RecordFate::Silence,
            reported: received,
            responded: received,
            outcome: OperationOutcome::Info,
        }));
    }

    /// Polls once. Returns the records, the earliest time at which they can have been fetched, and
    /// the current time.
    async fn take(
        &mut self,
    ) -> Result<(Vec<SharedRecord>, HistoryInstant, HistoryInstant), ClientError> {
        let requested = std::mem::replace(&mut self.requested, self.history.now());
        let records = match self.consumer.poll(POLL).await {
            // The consumer retries on its own.
            Err(error) if error.is_retriable() => Vec::new(),
            polled => polled?,
        };
        Ok((records, requested, self.history.now()))
    }

    /// Decides how to acknowledge a record. All members treat some records alike.
    fn fate(&mut self, record: &SharedRecord) -> (RecordFate, Acknowledgement) {
        // Values are sequential, with a per-producer number in the high bits.
        let value = Rng::from_state(payload::value(record.value.as_deref()).0).draw();
        if value.checked_rem(REJECTED_IN) == Some(0) {
            (RecordFate::Reject, Acknowledgement::Reject)
        } else if value.checked_rem(POISONED_IN) == Some(1)
            || (record.delivery_count == 1 && self.random.one_in(RELEASED_IN))
        {
            (RecordFate::Release, Acknowledgement::Release)
        } else {
            (RecordFate::Accept, Acknowledgement::Accept)
        }
    }
}

fn polled(record: &SharedRecord) -> PolledRecord {
    let key = PartitionKey(u32::try_from(record.partition.0).unwrap_or(u32::MAX));
    PolledRecord(key, Offset(record.offset.0), payload::value(record.value.as_deref()))
}
