//! All clients of a run, each on its own thread.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use milena_seeds::Rng;

use super::compacted::CompactedTable;
use super::foreign::ProducerCommand;
use super::queue::member;
use super::settings::ClientSettings;
use super::{consumer, foreign, group, producer, transaction};
use crate::history::queue::QueueRecorder;
use crate::history::recorder::HistoryRecorder;

#[derive(Clone, Debug)]
pub struct ClientCounts {
    /// Producers with librdkafka.
    pub producers: u64,
    /// Consumers without a group.
    pub readers: u64,
    pub members: u64,
    /// Members of the share group.
    pub share_members: u64,
    pub transactional_clients: u64,
    /// Producer programs that use other clients. One of each is started.
    pub foreign: Vec<ProducerCommand>,
}

type ClientResult = Result<(), Box<dyn Error + Send + Sync>>;

#[derive(Debug)]
pub struct ClientThreads {
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<ClientResult>>,
}

impl ClientThreads {
    /// Starts the clients. `rate` is the total produce rate, in records per second.
    pub fn start(
        settings: &ClientSettings,
        recorder: &HistoryRecorder,
        queue: &QueueRecorder,
        counts: &ClientCounts,
        rate: u64,
        random: &mut Rng,
    ) -> Self {
        let mut clients = Self { is_over: Arc::default(), threads: Vec::new() };
        let each = rate / (counts.producers + counts.foreign.len() as u64).max(1);
        for _ in 0..counts.producers {
            clients.spawn(settings, recorder, move |settings, recorder, is_over| {
                producer::run(settings, recorder, each, is_over)
            });
        }
        for program in counts.foreign.clone() {
            clients.spawn(settings, recorder, move |settings, recorder, is_over| {
                foreign::run(&program, settings, recorder, each, is_over)
            });
        }
        for _ in 0..counts.readers {
            clients.spawn(settings, recorder, consumer::run);
        }
        for _ in 0..counts.members {
            clients.spawn(settings, recorder, group::run);
        }
        for _ in 0..counts.share_members {
            let (random, queue) = (random.fork(), queue.clone());
            clients.spawn(settings, recorder, move |settings, recorder, is_over| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                let is_over = || is_over.load(Ordering::Relaxed);
                runtime.block_on(member::run(settings, recorder, &queue, random, is_over));
                Ok::<(), std::io::Error>(())
            });
        }
        for _ in 0..counts.transactional_clients {
            let random = random.fork();
            clients.spawn(settings, recorder, move |settings, recorder, is_over| {
                transaction::run(settings, recorder, random, is_over)
            });
        }
        clients
    }

    /// Starts the writer and the auditor of the compacted topic.
    pub fn start_table(
        &mut self,
        settings: &ClientSettings,
        recorder: &HistoryRecorder,
        random: Rng,
    ) -> CompactedTable {
        let table = CompactedTable::default();
        let (writer, auditor) = (table.clone(), table.clone());
        self.spawn(settings, recorder, move |settings, _, is_over| {
            writer.write(settings, random, is_over)
        });
        self.spawn(settings, recorder, move |settings, _, is_over| {
            auditor.audit_until(settings, is_over)
        });
        table
    }

    fn spawn<E: Into<Box<dyn Error + Send + Sync>>>(
        &mut self,
        settings: &ClientSettings,
        recorder: &HistoryRecorder,
        client: impl FnOnce(&ClientSettings, &HistoryRecorder, &AtomicBool) -> Result<(), E>
        + Send
        + 'static,
    ) {
        let (settings, recorder) = (settings.clone(), recorder.clone());
        let is_over = Arc::clone(&self.is_over);
        self.threads.push(std::thread::spawn(move || {
            client(&settings, &recorder, &is_over).map_err(Into::into)
        }));
    }

    /// Signals all clients to finish, and waits for them.
    pub fn stop(self) -> ClientResult {
        self.is_over.store(true, Ordering::Relaxed);
        let mut outcome = Ok(());
        for thread in self.threads {
            match thread.join() {
                Ok(result) => outcome = outcome.and(result),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        outcome
    }
}
