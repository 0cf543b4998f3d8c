//! The clients of a lane on one cluster: an idempotent producer writes to the input, and a group
//! copies the input to the output in transactions. Each transaction also adds a record to the
//! input, so that a failover can tear it.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use milena_client::consumer::Isolation;
use milena_client::group::{CommittedOffset, GroupMetadata};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::PartitionIndex;
use milena_seeds::Rng;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use super::invariants::{INPUT, OUTPUT};
use super::session::{Session, TIMEOUT};
use crate::history::operation::{
    ClientAction, ClientOperation, Offset, OperationOutcome, PartitionKey, RecordValue, SentRecord,
    TransactionStep,
};
use crate::history::recorder::{ClientRecorder, HistoryRecorder};
use crate::operator::{Failure, retry};

/// How long a client tries one step. It outlasts most faults, so that batches are sent again.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest pause within a transaction.
const OPEN_LIMIT: Duration = Duration::from_secs(1);
const MAX_INPUTS_PER_TRANSACTION: usize = 20;

/// How the last transaction is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Settled,
    /// It may stay open, as if the clients had been killed.
    Abandoned,
}

/// What all clients of a lane share.
#[derive(Debug, Default)]
pub(super) struct LaneHistory {
    pub(super) recorder: HistoryRecorder,
    value_count: Cell<u64>,
}

/// The clients of one cluster, from their start until they are stopped.
pub(super) struct LaneClients {
    clients: Rc<Clients>,
    task: JoinHandle<Result<(), Failure>>,
}

struct Clients {
    session: Session,
    history: Rc<LaneHistory>,
    /// The operations of these clients only.
    recorder: HistoryRecorder,
    ending: Cell<Option<Ending>>,
    stopped: Notify,
}

impl LaneClients {
    pub(super) fn begin(session: &Session, history: &Rc<LaneHistory>, rng: &mut Rng) -> Self {
        let clients = Rc::new(Clients {
            session: session.clone(),
            history: Rc::clone(history),
            recorder: HistoryRecorder::default(),
            ending: Cell::new(None),
            stopped: Notify::new(),
        });
        let (shared, rngs) = (Rc::clone(&clients), (rng.fork(), rng.fork()));
        let run = async move { tokio::join!(shared.produce(rngs.0), shared.copy(rngs.1)).1 };
        Self { clients, task: spawn_local(run) }
    }

    /// Stops the clients, and returns their operations.
    pub(super) async fn finish(self, ending: Ending) -> Result<Vec<ClientOperation>, Failure> {
        self.clients.ending.set(Some(ending));
        self.clients.stopped.notify_waiters();
        self.task.await??;
        let mut operations = self.clients.recorder.take();
        // The processes of a lane's workloads must differ.
        let count = operations.iter().map(|it| it.process.0 + 1).max().unwrap_or(0);
        let lane = &self.clients.history.recorder;
        let processes = Vec::from_iter((0..count).map(|_| lane.client_recorder().process()));
        operations.iter_mut().for_each(|it| it.process = processes[it.process.0 as usize]);
        Ok(operations)
    }
}

async fn bounded<T>(step: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout(STEP_TIMEOUT, step).await?
}

impl Clients {
    /// Pauses for longer the older the clients are, so that a slow cycle adds little load.
    async fn idle(&self, rng: &mut Rng) {
        let stopped = self.stopped.notified();
        if self.is_running() {
            let longest_ms = 200 + self.recorder.now().0 / 2_000_000;
            let _ = timeout(Duration::from_millis(rng.within(10, longest_ms)), stopped).await;
        }
    }

    fn is_running(&self) -> bool {
        self.ending.get().is_none()
    }

    fn new_record(&self, partition: usize) -> SentRecord {
        let value = self.history.value_count.replace(self.history.value_count.get() + 1);
        SentRecord { key: PartitionKey(partition as u32), value: RecordValue(value), offset: None }
    }

    fn encode(&self, record: &SentRecord) -> NewRecord {
        NewRecord::new(Arc::clone(&self.session.name))
            .partition(PartitionIndex(record.key.0 as i32))
            .value(record.value.0.to_be_bytes().to_vec())
    }

    fn new_producer(&self, transactional_id: Option<String>) -> Producer {
        let options = ProducerOptions {
            transactional_id,
            transaction_timeout: TRANSACTION_TIMEOUT,
            ..ProducerOptions::default()
        };
        Producer::new(self.session.admin.client().clone(), options)
    }

    /// Writes to the input. A producer that fails is replaced, as in the other workload.
    async fn produce(&self, mut rng: Rng) {
        while self.is_running() {
            let (producer, mut recorder) =
                (self.new_producer(None), self.recorder.client_recorder());
            let mut outcome = OperationOutcome::Ok;
            while self.is_running() && outcome == OperationOutcome::Ok {
                let (invoked, mut record) = (recorder.invoke(), self.new_record(INPUT));
                let send = async { Ok(producer.send(self.encode(&record)).await?.wait().await?) };
                match bounded(send).await {
                    Ok(delivered) => record.offset = Some(Offset(delivered.offset.0)),
                    Err(_) => outcome = OperationOutcome::Info,
                }
                recorder.complete(invoked, outcome, ClientAction::Send(record));
                self.idle(&mut rng).await;
            }
        }
    }

    async fn init_transactions(&self) -> Result<Producer, Failure> {
        let producer = self.new_producer(Some(self.session.name.to_string()));
        bounded(async { Ok(producer.init_transactions().await?) }).await?;
        Ok(producer)
    }

    async fn copy(&self, mut rng: Rng) -> Result<(), Failure> {
        while self.is_running() {
            if let Ok(producer) = self.init_transactions().await {
                let (mut recorder, mut has_failed) = (self.recorder.client_recorder(), false);
                while self.is_running() && !has_failed {
                    has_failed = self.transact(&producer, &mut recorder, &mut rng).await.is_err();
                    self.idle(&mut rng).await;
                }
            }
            self.idle(&mut rng).await;
        }
        if self.ending.get() == Some(Ending::Settled) {
            retry(TIMEOUT, async || self.init_transactions().await).await?;
        }
        Ok(())
    }

    async fn transact(
        &self,
        producer: &Producer,
        recorder: &mut ClientRecorder,
        rng: &mut Rng,
    ) -> Result<(), Failure> {
        let (invoked, mut records) = (recorder.invoke(), Vec::new());
        let mut outcome = OperationOutcome::Fail;
        let transact = async {
            self.write_transaction(producer, &mut records).await?;
            let _ = timeout(OPEN_LIMIT, self.idle(rng)).await;
            if self.ending.get() == Some(Ending::Abandoned) {
                return Ok(());
            }
            if rng.one_in(5) {
                return Ok(producer.abort_transaction().await?);
            }
            outcome = OperationOutcome::Info;
            producer.commit_transaction().await?;
            outcome = OperationOutcome::Ok;
            Ok(())
        };
        let result = bounded(transact).await;
        let steps = records.into_iter().map(TransactionStep::Send).collect();
        recorder.complete(invoked, outcome, ClientAction::Transaction(steps));
        result
    }

    /// Writes an output for each new input, with the input's value as its key.
    async fn write_transaction(
        &self,
        producer: &Producer,
        records: &mut Vec<SentRecord>,
    ) -> Result<(), Failure> {
        let session = &self.session;
        let mut position = retry(STEP_TIMEOUT, async || session.group_offset().await).await?;
        let input = session.read(INPUT, position.offset.0, Isolation::ReadCommitted).await?;
        producer.begin_transaction()?;
        records.push(self.new_record(INPUT));
        let mut deliveries = vec![producer.send(self.encode(&records[0])).await?];
        for read in input.records.iter().take(MAX_INPUTS_PER_TRANSACTION) {
            let record = self.new_record(OUTPUT);
            records.push(record);
            let output = self.encode(&record).key(read.value.to_be_bytes().to_vec());
            deliveries.push(producer.send(output).await?);
            position =
                CommittedOffset { leader_epoch: read.epoch, ..CommittedOffset::at(read.next()) };
        }
        for (record, delivery) in records.iter_mut().zip(deliveries) {
            record.offset = Some(Offset(delivery.wait().await?.offset.0));
        }
        let key = (Arc::clone(&session.name), PartitionIndex(INPUT as i32));
        let (group, member_id) = (session.name.to_string(), String::new());
        let group = GroupMetadata { group, member_id, epoch: -1, instance_id: None };
        Ok(producer.send_offsets(&[(key, position)].into(), &group).await?)
    }
}
