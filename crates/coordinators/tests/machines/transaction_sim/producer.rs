//! Producers: their next requests, and their reaction to responses.

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::error_code::ErrorCode;
use milena_seeds::Rng;

use crate::transaction_sim::partition::TransactionUid;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProducerAction {
    /// Initializes, with the epoch of an earlier producer or as a new one.
    Init(Option<ProducerIdentity>),
    /// Adds a partition and then writes to it.
    Add(i32),
    Write(i32),
    End(bool),
    Rest,
}

#[derive(Clone, Debug)]
pub struct SimulatedProducer {
    /// The index of its transactional id.
    pub id: usize,
    /// Whether it uses transaction version 2.
    pub is_v2: bool,
    pub producer: Option<ProducerIdentity>,
    /// The action whose response it awaits, and the number of that attempt.
    pub act: ProducerAction,
    pub attempt: u64,
    /// Its transaction, and the partitions that it will still add.
    pub uid: TransactionUid,
    partitions: Vec<i32>,
    pub is_dead: bool,
    /// Whether it starts no further transaction.
    pub is_last: bool,
}

impl SimulatedProducer {
    pub fn new(id: usize, is_v2: bool) -> Self {
        Self {
            id,
            is_v2,
            producer: None,
            act: ProducerAction::Init(None),
            attempt: 0,
            uid: 0,
            partitions: Vec::new(),
            is_dead: false,
            is_last: false,
        }
    }

    pub fn begin(&mut self, rng: &mut Rng, uid: TransactionUid, partition_count: usize) {
        if self.is_last {
            self.act = ProducerAction::Rest;
            return;
        }
        self.uid = uid;
        let count = partition_count as u64;
        self.partitions = (0..rng.within(1, count + 1)).map(|_| rng.below(count) as i32).collect();
        if self.is_v2 && rng.chance(100) {
            self.partitions.clear();
        }
        self.proceed(rng);
    }

    /// Continues with the next partition, or ends the transaction.
    pub fn proceed(&mut self, rng: &mut Rng) {
        self.act = match self.partitions.pop() {
            Some(partition) => ProducerAction::Add(partition),
            // An empty transaction cannot be committed.
            None => ProducerAction::End(rng.chance(600) && self.has_written()),
        };
    }

    fn has_written(&self) -> bool {
        matches!(self.act, ProducerAction::Write(_))
    }

    /// Handles an error response. Returns true to retry the request.
    pub fn rejected(&mut self, code: ErrorCode, rng: &mut Rng) -> bool {
        if code.is_retriable() {
            return true;
        }
        let own = self.producer.filter(|_| rng.chance(500));
        // An epoch that was rejected in its own InitProducerId is lost.
        let own = if matches!(self.act, ProducerAction::Init(_)) { None } else { own };
        self.act = if self.is_last { ProducerAction::Rest } else { ProducerAction::Init(own) };
        false
    }
}
