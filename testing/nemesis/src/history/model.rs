//! Generates histories of a correct log, with transactions, consumers that restart, and operations
//! of unknown outcome. The checker must find nothing in them, however long they are.

use milena_seeds::Rng;

use super::operation::{
    ClientAction, ClientOperation, ClientProcess, HistoryInstant, Offset, OperationOutcome,
    PartitionKey, PolledRecord, RecordValue, SentRecord, TransactionStep,
};

const KEYS: u32 = 6;
const WRITERS: u32 = 4;
const READERS: u32 = 3;
/// The transactional client.
const TRANSACTIONS: ClientProcess = ClientProcess(WRITERS);
/// The first consumer. Consumers that restart get later numbers.
const FIRST_READER: u32 = WRITERS + 1;
/// The maximum number of records per key that one poll returns.
const MAX_POLL: usize = 50;
/// How many records before the end a consumer restarts.
const BEHIND: usize = 500;

/// Generates a correct history of this many operations, followed by the final read.
pub fn history(seed: u64, operations: usize) -> Vec<ClientOperation> {
    let mut world = HistoryGenerator {
        random: Rng::from_state(seed),
        logs: vec![Vec::new(); KEYS as usize],
        next_value: 0,
        history: Vec::with_capacity(operations + 100),
        readers: (0..READERS)
            .map(|at| ModelReader::new(ClientProcess(FIRST_READER + at)))
            .collect(),
        next_process: FIRST_READER + READERS,
    };
    while world.history.len() < operations {
        match world.random.below(20) {
            0 => world.transaction(),
            1..4 => world.poll(),
            4 if world.random.one_in(50) => world.restart_reader(),
            _ => world.send(),
        }
    }
    world.read_to_the_end();
    world.history
}

struct HistoryGenerator {
    random: Rng,
    /// The values of each key by offset; none for control records and aborted ones.
    logs: Vec<Vec<Option<RecordValue>>>,
    next_value: u64,
    history: Vec<ClientOperation>,
    readers: Vec<ModelReader>,
    next_process: u32,
}

struct ModelReader {
    process: ClientProcess,
    positions: Vec<usize>,
}

impl ModelReader {
    fn new(process: ClientProcess) -> Self {
        Self { process, positions: vec![0; KEYS as usize] }
    }
}

impl HistoryGenerator {
    fn add(&mut self, process: ClientProcess, outcome: OperationOutcome, action: ClientAction) {
        let at = self.history.len() as u64 * 1_000;
        let (invoked, completed) = (HistoryInstant(at), Some(HistoryInstant(at + 500)));
        self.history.push(ClientOperation { process, invoked, completed, outcome, action });
    }

    fn append(&mut self, is_visible: bool) -> SentRecord {
        let value = RecordValue(self.next_value);
        self.next_value += 1;
        let key = self.random.index(KEYS as usize);
        let log = &mut self.logs[key];
        log.push(is_visible.then_some(value));
        let offset = i64::try_from(log.len() - 1).unwrap_or(i64::MAX);
        SentRecord {
            key: PartitionKey(u32::try_from(key).unwrap_or(0)),
            value,
            offset: Some(Offset(offset)),
        }
    }

    fn send(&mut self) {
        let process =
            ClientProcess(u32::try_from(self.random.below(u64::from(WRITERS))).unwrap_or(0));
        let (outcome, is_there) = match self.random.below(100) {
            0 => (OperationOutcome::Fail, false),
            1 => (OperationOutcome::Info, false),
            2 => (OperationOutcome::Info, true),
            _ => (OperationOutcome::Ok, true),
        };
        let mut send = self.append(is_there);
        if outcome != OperationOutcome::Ok {
            send.offset = None;
        }
        self.add(process, outcome, ClientAction::Send(send));
    }

    fn transaction(&mut self) {
        let (outcome, is_there) = match self.random.below(10) {
            0 => (OperationOutcome::Fail, false),
            1 => (OperationOutcome::Info, true),
            2 => (OperationOutcome::Info, false),
            _ => (OperationOutcome::Ok, true),
        };
        let count = 1 + self.random.below(4);
        let sends: Vec<SentRecord> = (0..count).map(|_| self.append(is_there)).collect();
        for send in &sends {
            // The transaction marker. A second one for the same key does no harm.
            self.logs[send.key.0 as usize].push(None);
        }
        let steps = sends.into_iter().map(TransactionStep::Send).collect();
        self.add(TRANSACTIONS, outcome, ClientAction::Transaction(steps));
    }

    fn poll(&mut self) {
        let reader = self.random.index(self.readers.len());
        self.poll_with(reader);
    }

    fn poll_with(&mut self, reader: usize) -> usize {
        let mut records = Vec::new();
        let reader = &mut self.readers[reader];
        for (key, log) in (0..).zip(&self.logs) {
            let position = &mut reader.positions[key as usize];
            for (offset, value) in log.iter().enumerate().skip(*position).take(MAX_POLL) {
                *position = offset + 1;
                let offset = Offset(i64::try_from(offset).unwrap_or(i64::MAX));
                records.extend(value.map(|value| PolledRecord(PartitionKey(key), offset, value)));
            }
        }
        let (process, count) = (reader.process, records.len());
        self.add(process, OperationOutcome::Ok, ClientAction::Poll(records));
        count
    }

    fn restart_reader(&mut self) {
        let reader = self.random.index(self.readers.len());
        self.readers[reader] = ModelReader::new(ClientProcess(self.next_process));
        for (position, log) in self.readers[reader].positions.iter_mut().zip(&self.logs) {
            *position = log.len().saturating_sub(BEHIND);
        }
        let process = self.readers[reader].process;
        self.next_process += 1;
        self.add(
            process,
            OperationOutcome::Ok,
            ClientAction::Assign((0..KEYS).map(PartitionKey).collect()),
        );
    }

    fn read_to_the_end(&mut self) {
        self.readers.push(ModelReader::new(ClientProcess(self.next_process)));
        let reader = self.readers.len() - 1;
        let is_behind = |world: &Self| {
            let ends = world.logs.iter().map(Vec::len);
            ends.zip(&world.readers[reader].positions).any(|(end, position)| end != *position)
        };
        while is_behind(self) {
            self.poll_with(reader);
        }
    }
}
