//! The running clients of a queue in one cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_seeds::Rng;

use super::foreign::ForeignWorker;
use super::options::{QueueOptions, WorkerKind};
use super::{http, setup};
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::queue_clients::{QueueClient, QueueRecorder, audit, drain, produce, work};
use crate::retry::retry;
use crate::workload::contract::WorkloadContext;
use crate::workload::threads::ClientThreads;

/// What stays when the clients move to another cluster.
#[derive(Clone)]
pub(super) struct Queue {
    pub options: QueueOptions,
    pub context: WorkloadContext,
    pub recorder: Arc<QueueRecorder>,
    /// Set when foreign workers are no longer to be killed or frozen.
    pub is_calm: Arc<AtomicBool>,
}

#[derive(Default)]
pub(super) struct RunningClients {
    pub producers: ClientThreads,
    pub consumers: ClientThreads,
}

impl Queue {
    /// `cluster` is the administrator's access.
    pub fn start(&self, cluster: &ClusterAccess, random: &mut Rng) -> RunResult<RunningClients> {
        let user = setup::create_user(&self.options, cluster)?;
        let RunningClients { mut producers, mut consumers } = RunningClients::default();
        let mut fork = || (self.clone(), user.clone(), random.fork());
        let (queue, user, random) = fork();
        producers.spawn(move |end| queue.run(&user, end, async |it| produce(it, random).await));
        let (queue, user, _) = fork();
        consumers.spawn(move |end| queue.run(&user, end, async |it| audit(it).await));
        for &kind in &self.options.workers {
            let (queue, user, random) = fork();
            let recorder = queue.recorder;
            if let Some(worker) = ForeignWorker::prepare(kind, &self.context, &user, recorder)? {
                consumers.spawn(move |end| worker.run(end, &queue.is_calm, random));
                continue;
            }
            for &group in &self.options.plan.groups {
                let (queue, user, random) = fork();
                consumers.spawn(move |end| match kind {
                    WorkerKind::Http => {
                        let worker = http::work(&user, &queue.recorder, group, end, random);
                        queue.context.runtime.block_on(worker)
                    }
                    _ => queue.run(&user, end, async |it| work(it, group, random).await),
                });
            }
        }
        Ok(RunningClients { producers, consumers })
    }

    pub fn drain(&self, cluster: &ClusterAccess) -> RunResult {
        let records_expire = self.context.retention.is_some();
        self.run(cluster, &AtomicBool::new(false), async |it| drain(it, records_expire).await)
    }

    fn run(
        &self,
        access: &ClusterAccess,
        is_over: &AtomicBool,
        role: impl AsyncFnOnce(&QueueClient),
    ) -> RunResult {
        let runtime = &self.context.runtime;
        let client = retry("connect to a queue", || Ok(runtime.block_on(access.connect())?))?;
        runtime.block_on(role(&QueueClient {
            client: &client,
            recorder: &self.recorder,
            is_over: &|| is_over.load(Ordering::Relaxed),
            trace: &|_| {},
        }));
        Ok(())
    }
}
