//! A transaction coordinator with a log in memory, and short forms of requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_cluster::coordinator::{
    CoordinatorMachine, CoordinatorOutput, CoordinatorOutputs, CoordinatorRecord, ProducerIdentity,
    RequestTicket,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::transaction::{
    DeferrableRequest, MarkerOutcome, MarkerReport, ProducerRequest, TransactionCoordinator,
    TransactionEffect, TransactionMarkers, TransactionMetadata, TransactionRequest,
    TransactionResponse, TransactionSettings, TransactionState,
};
use milena_protocol::api::add_offsets_to_txn::AddOffsetsToTxnRequest;
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp,
};
use milena_protocol::partition::TopicPartition;

use crate::gate::Gate;
use crate::replay::record_at;

pub const ID: &str = "txn-1";
pub const FIRST: i64 = 4000;
pub const BEGIN: u64 = 1_700_000_000_000;
pub const TIMEOUT: Duration = Duration::from_secs(5);
pub const TIMEOUT_MS: i32 = 60_000;

pub struct TransactionFixture {
    pub machine: TransactionCoordinator,
    pub log: Vec<CoordinatorRecord>,
    pub settings: TransactionSettings,
    /// Milliseconds since the start of the test.
    pub now: u64,
    pub epoch: i32,
    pub is_read_only: bool,
    pub responses: BTreeMap<RequestTicket, TransactionResponse>,
    /// Markers that were requested and are not reported yet.
    pub markers: Vec<TransactionMarkers>,
    pub appends: usize,
    pub gate: Gate,
    tickets: u64,
    producer_ids: i64,
}

impl TransactionFixture {
    pub fn new() -> Self {
        Self::with(Vec::new(), TransactionSettings::default())
    }

    /// A coordinator, and the producer that holds [`ID`] in it.
    pub fn initialized() -> (Self, ProducerIdentity) {
        let mut node = Self::new();
        let holder = node.begin();
        (node, holder)
    }

    /// The same, with an open transaction on partition 0.
    pub fn opened() -> (Self, ProducerIdentity) {
        let (mut node, holder) = Self::initialized();
        node.open(holder, 0);
        (node, holder)
    }

    pub fn with(log: Vec<CoordinatorRecord>, settings: TransactionSettings) -> Self {
        let mut node = Self {
            machine: TransactionCoordinator::new(settings.clone(), LeaderEpoch(0)),
            log,
            settings,
            now: 0,
            epoch: 0,
            is_read_only: false,
            responses: BTreeMap::new(),
            markers: Vec::new(),
            appends: 0,
            gate: Gate::Open,
            tickets: 0,
            producer_ids: FIRST,
        };
        node.restart();
        node
    }

    /// Starts the next leader epoch with the content of the log.
    pub fn restart(&mut self) {
        self.restart_after_loss(None);
    }

    /// The same for a log that has lost the records at an offset.
    pub fn restart_after_loss(&mut self, lost: Option<Offset>) {
        self.epoch += 1;
        self.markers.clear();
        self.machine = TransactionCoordinator::new(self.settings.clone(), LeaderEpoch(self.epoch));
        for offset in 0..self.log.len() {
            self.replay(offset);
        }
        if let Some(offset) = lost {
            self.machine.replay_loss(offset);
        }
        let mut outputs = Vec::new();
        self.machine.on_loaded(self.clock(), &mut outputs);
        self.execute(outputs);
    }

    fn replay(&mut self, offset: usize) {
        let record = &self.log[offset];
        self.machine.replay(record_at(Offset(offset as i64), record));
    }

    fn clock(&self) -> ClockReading {
        let wall = Timestamp(BEGIN.wrapping_add(self.now) as i64);
        ClockReading { instant: MonotonicTime(self.now.wrapping_add(7_000)), wall }
    }

    fn execute(&mut self, outputs: CoordinatorOutputs<TransactionCoordinator>) {
        let mut is_rejected = false;
        for output in outputs {
            match output {
                CoordinatorOutput::Append(_) if self.is_read_only => is_rejected = true,
                CoordinatorOutput::Append(append) => {
                    self.appends += 1;
                    for record in append.records {
                        self.log.push(record);
                        self.replay(self.log.len() - 1);
                    }
                }
                CoordinatorOutput::Reply(ticket, response) if !is_rejected => {
                    assert_eq!(self.responses.insert(ticket, response), None, "{ticket:?}");
                }
                CoordinatorOutput::Effect(TransactionEffect::WriteMarkers(markers))
                    if !is_rejected =>
                {
                    self.markers.push(markers);
                }
                CoordinatorOutput::Reply(..) | CoordinatorOutput::Effect(_) => {}
            }
        }
        self.machine.check_invariants();
    }

    /// Lets time pass and handles everything that becomes due.
    pub fn pass(&mut self, span: Duration) {
        let until = self.now + span.as_millis() as u64;
        while let Some(MonotonicTime(due)) = self.machine.deadline()
            && due <= 7_000 + until
        {
            self.now = self.now.max(due - 7_000);
            let mut outputs = Vec::new();
            self.machine.tick(self.clock(), &mut outputs);
            self.execute(outputs);
        }
        self.now = until;
    }

    pub fn request(&mut self, request: TransactionRequest) -> RequestTicket {
        self.tickets += 1;
        let ticket = RequestTicket(self.tickets);
        let mut outputs = Vec::new();
        self.machine.handle_within(self.clock(), ticket, request, &self.gate, &mut outputs);
        self.execute(outputs);
        ticket
    }

    pub fn first_producer_id(&mut self, id: i64) {
        self.producer_ids = id;
    }

    /// Sends a request, and again with a producer id if one is needed. The response may come later.
    pub fn ask(&mut self, version: i16, ask: ProducerRequest) -> RequestTicket {
        let requested =
            DeferrableRequest { version, max_wait: TIMEOUT, fresh_producer_id: None, ask };
        let ticket = self.request(TransactionRequest::Producer(requested.clone()));
        if self.responses.get(&ticket) != Some(&TransactionResponse::NeedsProducerId) {
            return ticket;
        }
        let fresh_producer_id = Some(ProducerId(self.producer_ids));
        self.producer_ids += 1;
        self.request(TransactionRequest::Producer(DeferrableRequest {
            fresh_producer_id,
            ..requested
        }))
    }

    /// Summarises the response to a request as the producer or the error code.
    pub fn on_response(&self, ticket: RequestTicket) -> Option<ProducerResult> {
        Some(match self.responses.get(&ticket)? {
            TransactionResponse::InitProducerId(response) => {
                reported(response.error_code, response.producer_id, response.producer_epoch)
            }
            TransactionResponse::EndTransaction(response) => {
                reported(response.error_code, response.producer_id, response.producer_epoch)
            }
            TransactionResponse::AddOffsets(response) => Err(response.error_code),
            TransactionResponse::AddPartitions(response) => {
                let results = response.topic_results.iter();
                let all = results.flat_map(|topic| &topic.results_by_partition);
                let codes: BTreeSet<ErrorCode> =
                    all.map(|partition| partition.partition_error_code).collect();
                assert_eq!(codes.len(), 1, "{response:?}");
                Err(*codes.first().unwrap())
            }
            other => panic!("{other:?} has no short form"),
        })
    }

    pub fn immediate_response(&mut self, version: i16, ask: ProducerRequest) -> ProducerResult {
        let ticket = self.ask(version, ask);
        self.on_response(ticket).expect("the answer comes at once")
    }

    pub fn known(&self) -> &TransactionMetadata {
        self.machine.transaction(ID).expect("the id is known")
    }

    pub fn state(&self) -> TransactionState {
        self.known().state
    }

    pub fn begin(&mut self) -> ProducerIdentity {
        self.immediate_response(5, init(None)).expect("a producer")
    }

    /// Initializes the producer repeatedly, until it has this epoch.
    pub fn begin_at(&mut self, epoch: i16) -> ProducerIdentity {
        std::iter::repeat_with(|| self.begin()).find(|holder| holder.epoch.0 >= epoch).unwrap()
    }

    /// Starts a transaction with version 2 and one partition.
    pub fn open(&mut self, producer: ProducerIdentity, partition: i32) {
        assert_eq!(self.immediate_response(5, add(producer, &[partition])), Err(ErrorCode::NONE));
    }

    /// Starts and ends a transaction on partition 0 without increasing the epoch.
    pub fn decide_with_version_1(&mut self, producer: ProducerIdentity, is_commit: bool) {
        self.immediate_response(3, add(producer, &[0])).unwrap_err();
        self.immediate_response(4, end(producer, is_commit)).unwrap();
    }

    pub fn write_markers(&mut self) {
        for markers in std::mem::take(&mut self.markers) {
            self.report(&markers, MarkerOutcome::Written);
        }
    }

    pub fn report(&mut self, markers: &TransactionMarkers, outcome: MarkerOutcome) {
        let outcomes = markers.partitions.iter().map(|partition| (partition.clone(), outcome));
        self.request(TransactionRequest::Report(MarkerReport {
            transactional_id: markers.transactional_id.clone(),
            attempt: markers.attempt,
            outcomes: outcomes.collect(),
        }));
    }
}

pub type ProducerResult = Result<ProducerIdentity, ErrorCode>;

fn reported(code: ErrorCode, id: ProducerId, epoch: ProducerEpoch) -> ProducerResult {
    if code == ErrorCode::NONE { Ok(ProducerIdentity { id, epoch }) } else { Err(code) }
}

pub fn producer(id: i64, epoch: i16) -> ProducerIdentity {
    ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

pub fn init_with(expected: Option<ProducerIdentity>, timeout_ms: i32) -> ProducerRequest {
    let expected = expected.unwrap_or(producer(-1, -1));
    ProducerRequest::InitProducerId(InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: timeout_ms,
        producer_id: expected.id,
        producer_epoch: expected.epoch,
    })
}

pub fn init(expected: Option<ProducerIdentity>) -> ProducerRequest {
    init_with(expected, TIMEOUT_MS)
}

fn topics(partitions: &[i32]) -> Vec<AddPartitionsToTxnTopic> {
    let partitions = partitions.iter().map(|partition| PartitionIndex(*partition)).collect();
    vec![AddPartitionsToTxnTopic { name: "t".into(), partitions }]
}

pub fn add(producer: ProducerIdentity, partitions: &[i32]) -> ProducerRequest {
    ProducerRequest::AddPartitions(AddPartitionsToTxnTransaction {
        transactional_id: ID.into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only: false,
        topics: topics(partitions),
    })
}

pub fn verify(producer: ProducerIdentity, partitions: &[i32]) -> ProducerRequest {
    ProducerRequest::AddPartitions(AddPartitionsToTxnTransaction {
        transactional_id: ID.into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only: true,
        topics: topics(partitions),
    })
}

pub fn add_offsets(producer: ProducerIdentity, partition: i32) -> ProducerRequest {
    ProducerRequest::AddOffsets {
        request: AddOffsetsToTxnRequest {
            transactional_id: ID.into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            group_id: "group".into(),
        },
        offsets_partition: PartitionIndex(partition),
    }
}

pub fn end(producer: ProducerIdentity, committed: bool) -> ProducerRequest {
    ProducerRequest::EndTransaction(EndTxnRequest {
        transactional_id: ID.into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        committed,
    })
}

pub fn partition(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition { topic: topic.into(), partition: PartitionIndex(partition) }
}
