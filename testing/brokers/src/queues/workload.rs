//! Producers, workers and a reader of the target topic, which run while nodes and links fail.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::producer::{Producer, ProducerOptions};
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions, SharedRecord};
use milena_protocol::record::Compression;
use milena_seeds::Rng;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::ledger::Ledger;
use super::queue::{Queue, check_not_early, wall_ms};
use crate::history::RunHistory;
use crate::progress::{REST, RunPhase, RunProgress};

const TARGET: &str = "due-jobs";
const WORKERS: usize = 4;
const KEYS: u64 = 20;
const LONGEST_DELAY_MS: u64 = 8_000;
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after the faults within which all records must be finished and copied.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Workload {
    pub(super) queue: Queue,
    pub(super) progress: RunProgress,
    pub(super) history: RunHistory,
    pub(super) ledger: RefCell<Ledger>,
}

impl Workload {
    /// Begins the period of faults, and returns once the queue is empty after it.
    pub(super) async fn run(self: Rc<Self>, mut rng: Rng) -> turmoil::Result {
        self.queue.create(Some(TARGET)).await?;
        // No record may run out of attempts, since clients could not tell that from a loss.
        self.queue.configure("share.delivery.count.limit", "25").await?;
        self.queue.configure("share.record.lock.duration.ms", "2000").await?;
        self.queue.configure("milena.share.retry.backoff.max.ms", "1000").await?;
        self.queue.configure("milena.share.retry.backoff.ms", ["0", "200"][rng.index(2)]).await?;
        let mut consumers = JoinSet::new();
        consumers.spawn_local(Rc::clone(&self).read_target());
        for worker in 0..WORKERS {
            consumers.spawn_local(Rc::clone(&self).work(worker, rng.fork()));
        }
        self.progress.advance_to(RunPhase::Faulty);
        let course = async {
            tokio::join!(self.produce(false, rng.fork()), self.produce(true, rng.fork()));
            self.drain().await
        };
        tokio::select! {
            Some(violation) = consumers.join_next() => Ok(violation??),
            outcome = course => outcome,
        }
    }

    async fn produce(&self, is_transactional: bool, mut rng: Rng) {
        while let Err(error) = self.run_producer(is_transactional, &mut rng).await {
            self.history.note(None, format_args!("a producer restarts: {error}"));
            sleep(REST).await;
        }
    }

    async fn run_producer(&self, is_transactional: bool, rng: &mut Rng) -> Result<(), ClientError> {
        use Compression::{Gzip, Lz4, Snappy, Zstd};
        let options = ProducerOptions {
            compression: [Compression::None, Gzip, Snappy, Lz4, Zstd][rng.index(5)],
            transactional_id: is_transactional.then(|| self.queue.name.clone()),
            delivery_timeout: PRODUCE_TIMEOUT,
            request_timeout: PRODUCE_TIMEOUT / 2,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(self.queue.client.clone(), options);
        if is_transactional {
            producer.init_transactions().await?;
        }
        while self.progress.phase() == RunPhase::Faulty {
            sleep(Duration::from_millis(rng.below(1_500))).await;
            if is_transactional {
                producer.begin_transaction()?;
            }
            let (mut sent, mut offsets) = (Vec::new(), Vec::new());
            for _ in 0..rng.within(1, 16) {
                // One of the keys is empty.
                let key = (!rng.one_in(10)).then(|| "k".repeat(rng.below(KEYS) as usize));
                let due_at = rng.one_in(8).then(|| wall_ms() + rng.below(LONGEST_DELAY_MS));
                let id = rng.draw().to_string();
                let record =
                    self.queue.record(key.as_deref(), due_at, &id.repeat(1 + rng.index(9)));
                sent.push(producer.send(record.header("id", id)).await?);
            }
            for delivery in sent {
                offsets.push(delivery.wait().await?.offset);
            }
            if is_transactional && rng.one_in(3) {
                producer.abort_transaction().await?;
                continue;
            } else if is_transactional {
                producer.commit_transaction().await?;
            }
            self.ledger.borrow_mut().committed.extend(offsets);
        }
        Ok(())
    }

    /// Returns only a violation. The worker often closes or dies with records, and starts again.
    async fn work(self: Rc<Self>, worker: usize, mut rng: Rng) -> Result<(), String> {
        let Queue { client, name } = &self.queue;
        loop {
            let options = ShareOptions {
                max_poll_records: [1, 5, 500][rng.index(3)],
                max_bytes: [1, 1_500, 1 << 20][rng.index(3)],
                ..ShareOptions::new(name)
            };
            let mut member = ShareConsumer::join(client, [name.as_str()], options);
            loop {
                let records = match member.poll(REST * 2).await {
                    Ok(records) => records,
                    Err(error @ ClientError::Unreadable { .. }) => {
                        return Err(format!("content: {error}"));
                    }
                    Err(error) => {
                        self.history.note(None, format_args!("worker {worker} fails: {error}"));
                        break;
                    }
                };
                records.iter().try_for_each(|record| self.note_delivery(worker, record))?;
                sleep(Duration::from_millis(rng.below(60))).await;
                if rng.one_in(30) {
                    break;
                }
                records.iter().for_each(|record| self.process(&mut member, record, &mut rng));
            }
            match rng.one_in(2) {
                // After an error, its records are delivered again.
                true => drop(member.close().await),
                false => drop(member),
            }
            sleep(REST).await;
        }
    }

    fn note_delivery(&self, worker: usize, record: &SharedRecord) -> Result<(), String> {
        let (offset, count) = (record.offset, record.delivery_count);
        self.history.note(None, format_args!("worker {worker} gets {offset}, attempt {count}"));
        self.ledger.borrow_mut().deliveries.push(record.record.clone());
        check_not_early(record)
    }

    fn process(&self, member: &mut ShareConsumer, record: &SharedRecord, rng: &mut Rng) {
        let outcome = match rng.below(40) {
            // Its lock expires.
            0 => return,
            1..6 => return member.acknowledge(record, Acknowledgement::Release),
            6..9 => Acknowledgement::Reject,
            _ => Acknowledgement::Accept,
        };
        self.history.note(None, format_args!("{outcome:?} {}", record.offset));
        self.ledger.borrow_mut().finish(record.offset);
        member.acknowledge(record, outcome);
    }

    /// Returns only a violation.
    async fn read_target(self: Rc<Self>) -> Result<(), String> {
        loop {
            let mut reader = self.queue.reader(TARGET);
            while let Ok(copies) = reader.poll(REST * 2).await {
                copies.iter().try_for_each(check_not_early)?;
                self.ledger.borrow_mut().copies.extend(copies);
            }
            sleep(REST).await;
        }
    }

    async fn drain(&self) -> turmoil::Result {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        loop {
            sleep(REST * 10).await;
            match self.check().await {
                Err(_) if Instant::now() < deadline => {}
                outcome => return outcome,
            }
        }
    }

    async fn check(&self) -> turmoil::Result {
        let log = self.queue.read_all(&self.queue.name).await?;
        let positions = self.queue.admin().share_group_offsets(&self.queue.name).await?;
        let ledger = self.ledger.borrow();
        ledger.check_complete(&log)?;
        ledger.check_deliveries(&log)?;
        if !positions.values().map(|position| position.lag).eq([Some(0)]) {
            return Err(format!("lag: all records are finished, but {positions:?}").into());
        }
        let counts = [log.len(), ledger.deliveries.len(), ledger.copies.len()];
        self.history.note(None, format_args!("records, deliveries and copies: {counts:?}"));
        Ok(())
    }
}
