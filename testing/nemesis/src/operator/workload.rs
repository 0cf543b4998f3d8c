//! Writes records and transactions, and notes their outcomes in the models of their topics.

use bytes::Bytes;
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::ids::{ProducerEpoch, ProducerId, Sequence, Timestamp};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_seeds::Rng;

use super::model::{Outcome, Record, TopicModel};
use super::plan::{COMPACTED, PLAIN, TOPICS, TRANSACTIONAL};
use super::responses::succeeded;
use super::session::{ATTEMPT_TIMEOUT, Session, TIMEOUT, retry};
use super::site::{Failure, Transcript};

const TRANSACTIONAL_IDS: [&str; 2] = ["first", "second"];
const KEYS: u64 = 4;

#[derive(Clone, Copy, Debug)]
struct Producer {
    id: ProducerId,
    epoch: ProducerEpoch,
    /// The next sequence number for each topic.
    sequences: [i32; TOPICS.len()],
}

#[derive(Clone, Copy, Debug)]
enum ProducerState {
    New,
    Ready(Producer),
    /// It has given up on a transaction, which stays open until its next InitProducerId.
    Failed,
}

pub(super) struct Workload {
    pub(super) models: Vec<TopicModel>,
    producers: [ProducerState; TRANSACTIONAL_IDS.len()],
    value_count: u64,
    rng: Rng,
    transcript: Transcript,
}

impl Workload {
    pub(super) fn new(rng: Rng, retention_ms: Option<i64>, transcript: Transcript) -> Self {
        let model = |it| TopicModel::new(it == COMPACTED, retention_ms.filter(|_| it == PLAIN));
        let models = (0..TOPICS.len()).map(model).collect();
        Self { models, producers: [ProducerState::New; 2], value_count: 0, rng, transcript }
    }

    /// Forgets the producers of a cluster that has been replaced.
    pub(super) fn forget_producers(&mut self) {
        self.producers.fill(ProducerState::New);
    }

    /// Writes to a topic, and takes a step in a transaction if the topic has those.
    pub(super) async fn write(&mut self, session: &Session, topic: usize) -> Result<(), Failure> {
        if topic != TRANSACTIONAL {
            self.write_plain(session, topic).await?;
        }
        if topic == TRANSACTIONAL || (topic == COMPACTED && self.rng.one_in(2)) {
            let producer = self.rng.index(TRANSACTIONAL_IDS.len());
            self.write_in_transaction(session, producer, topic).await?;
            if self.rng.chance(650) {
                let commits = !self.rng.one_in(3);
                self.end_transaction(session, producer, commits).await;
            }
        }
        Ok(())
    }

    /// Commits a transaction whose marker follows the start of one that stays open.
    pub(super) async fn interleave(&mut self, session: &Session) -> Result<(), Failure> {
        self.end_transaction(session, 1, true).await;
        for producer in [0, 0, 1] {
            self.write_in_transaction(session, producer, COMPACTED).await?;
        }
        self.end_transaction(session, 0, true).await;
        Ok(())
    }

    /// Leaves no transaction open.
    pub(super) async fn settle(&mut self, session: &Session) -> Result<(), Failure> {
        for (producer, id) in TRANSACTIONAL_IDS.into_iter().enumerate() {
            let commits = !self.rng.one_in(3);
            self.end_transaction(session, producer, commits).await;
            if matches!(self.producers[producer], ProducerState::Failed) {
                let fresh = retry(TIMEOUT, async || init_producer(session, id).await).await?;
                self.producers[producer] = ProducerState::Ready(fresh);
            }
        }
        Ok(())
    }

    /// Returns whether a batch was acknowledged. Every attempt has other values.
    pub(super) async fn write_plain(
        &mut self,
        session: &Session,
        topic: usize,
    ) -> Result<bool, Failure> {
        let attempt = async || {
            let records = self.new_records(topic);
            let batch = encode(&records, BatchOptions::default())?;
            match session.produce(TOPICS[topic], None, batch).await {
                Ok(offset) => Ok((offset, records)),
                Err(error) => {
                    self.models[topic].allow(records);
                    Err(error)
                }
            }
        };
        let Ok((offset, records)) = retry(ATTEMPT_TIMEOUT, attempt).await else { return Ok(false) };
        self.acknowledge(topic, offset, records, None).map(|()| true)
    }

    /// Writes to a copy of the node, and returns the records. Without a `key_prefix`, its
    /// compaction would remove the original's values.
    pub(super) async fn write_to_copy(
        &mut self,
        copy: &Session,
        topic: usize,
        key_prefix: &str,
    ) -> Vec<Record> {
        let mut records = self.new_records(topic);
        records.iter_mut().for_each(|record| record.key.insert_str(0, key_prefix));
        if let Ok(batch) = encode(&records, BatchOptions::default()) {
            let result = copy.produce(TOPICS[topic], None, batch).await;
            let (name, count) = (TOPICS[topic], records.len());
            self.transcript.note(format_args!("  copy of {name}: {count} at {result:?}"));
        }
        records
    }

    async fn write_in_transaction(
        &mut self,
        session: &Session,
        index: usize,
        topic: usize,
    ) -> Result<(), Failure> {
        let id = TRANSACTIONAL_IDS[index];
        let producer = match self.producers[index] {
            ProducerState::Ready(producer) => Ok(producer),
            _ => retry(ATTEMPT_TIMEOUT, async || init_producer(session, id).await).await,
        };
        let Ok(mut producer) = producer else { return Ok(()) };
        let records = self.new_records(topic);
        let options = BatchOptions {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            base_sequence: Sequence(producer.sequences[topic]),
            is_transactional: true,
            ..BatchOptions::default()
        };
        let batch = encode(&records, options)?;
        let attempt = async || session.produce(TOPICS[topic], Some(id), batch.clone()).await;
        let Ok(offset) = retry(ATTEMPT_TIMEOUT, attempt).await else {
            self.give_up(index, Outcome::Aborted);
            return Ok(());
        };
        producer.sequences[topic] += records.len() as i32;
        self.producers[index] = ProducerState::Ready(producer);
        self.acknowledge(topic, offset, records, Some(index))
    }

    async fn end_transaction(&mut self, session: &Session, index: usize, committed: bool) {
        let ProducerState::Ready(producer) = self.producers[index] else { return };
        if producer.sequences.iter().all(|sequence| *sequence == 0) {
            return;
        }
        let (id, producer_id) = (TRANSACTIONAL_IDS[index], producer.id);
        let (transactional_id, producer_epoch) = (id.into(), producer.epoch);
        let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed };
        let attempt = async || {
            let (_, connection) = session.admin.client().transaction_coordinator(id).await?;
            let response = connection.ask(&request).await?;
            succeeded("EndTxn", response.error_code).map(|()| response)
        };
        let Ok(response) = retry(ATTEMPT_TIMEOUT, attempt).await else {
            return self
                .give_up(index, if committed { Outcome::InDoubt } else { Outcome::Aborted });
        };
        let (id, epoch) = (response.producer_id, response.producer_epoch);
        self.producers[index] = ProducerState::Ready(Producer { id, epoch, sequences: [0; 3] });
        for (name, model) in TOPICS.into_iter().zip(&mut self.models) {
            if !model.has_transaction(index) {
                continue;
            }
            let end = model.offsets().end;
            let outcome = match committed {
                true => Outcome::Committed(session.find_marker(name, end, producer_id).await),
                false => Outcome::Aborted,
            };
            self.transcript.note(format_args!("  {name}: producer {index} ends: {outcome:?}"));
            model.end_transaction(index, outcome);
        }
    }

    fn give_up(&mut self, index: usize, outcome: Outcome) {
        self.transcript.note(format_args!("  producer {index} gives up: {outcome:?}"));
        self.producers[index] = ProducerState::Failed;
        self.models.iter_mut().for_each(|model| model.end_transaction(index, outcome));
    }

    fn acknowledge(
        &mut self,
        topic: usize,
        base_offset: i64,
        records: Vec<Record>,
        producer: Option<usize>,
    ) -> Result<(), Failure> {
        let name = TOPICS[topic];
        for (offset, record) in (base_offset..).zip(records) {
            let outcome = producer.map_or(Outcome::Committed(Some(offset)), Outcome::Open);
            self.transcript.note(format_args!("  {name}@{offset}: {record}, {outcome:?}"));
            let noted = self.models[topic].acknowledge(offset, record, outcome);
            noted.map_err(|violation| format!("{name}: {violation}"))?;
        }
        Ok(())
    }

    fn new_records(&mut self, topic: usize) -> Vec<Record> {
        let count = self.rng.within(1, 3);
        let record = |_| {
            self.value_count += 1;
            let is_tombstone = topic == COMPACTED && self.rng.one_in(8);
            let value = (!is_tombstone).then(|| format!("v{}", self.value_count));
            Record {
                key: format!("k{}", self.rng.below(KEYS)),
                value,
                timestamp: (self.transcript.now)(),
            }
        };
        (0..count).map(record).collect()
    }
}

async fn init_producer(session: &Session, id: &str) -> Result<Producer, Failure> {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    let (_, connection) = session.admin.client().transaction_coordinator(id).await?;
    let response = connection.ask(&request).await?;
    succeeded("InitProducerId", response.error_code)?;
    Ok(Producer { id: response.producer_id, epoch: response.producer_epoch, sequences: [0; 3] })
}

fn encode(records: &[Record], options: BatchOptions) -> Result<Bytes, Failure> {
    let mut builder = BatchBuilder::new(options);
    for Record { key, value, timestamp } in records {
        let value = value.as_ref().map(String::as_bytes);
        builder.append(Timestamp(*timestamp), Some(key.as_bytes()), value, &[]);
    }
    Ok(builder.build()?)
}
