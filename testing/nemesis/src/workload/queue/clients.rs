//! The running clients of a queue in one cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_seeds::Rng;

use super::foreign::ForeignWorker;
use super::options::{QueueOptions, WorkerKind};
use super::{drop_counts, http, setup};
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::queue_clients::{
    QueueClient, QueueRecorder, audit, disturb, drain, expire, leave_jobs, produce, work,
};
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
        let ((queue, _, random), admin) = (fork(), cluster.clone());
        producers.spawn(move |end| queue.run(&admin, end, async |it| disturb(it, random).await));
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

    /// Reads a cluster's counts of dropped jobs on these threads, if the run checks them.
    pub fn follow_drops(&self, cluster: &ClusterAccess, threads: &mut ClientThreads) {
        if !self.options.plan.rules.has_drop_counts {
            return;
        }
        for url in cluster.http_urls().into_iter().take(cluster.broker_count()) {
            let (queue, cluster) = (self.clone(), cluster.clone());
            threads.spawn(move |end| {
                drop_counts::follow((&cluster, &url), &queue.context.runtime, &queue.recorder, end);
                Ok(())
            });
        }
    }

    /// The clients must be stopped.
    pub fn leave_jobs(&self, cluster: &ClusterAccess, random: &mut Rng) -> RunResult {
        let never = AtomicBool::new(false);
        retry("leave jobs in a queue", || {
            Ok(self.run(cluster, &never, async |it| leave_jobs(it, random.fork()).await)??)
        })
    }

    pub fn expire(&self, cluster: &ClusterAccess) -> RunResult {
        let never = AtomicBool::new(false);
        retry("expire jobs", || Ok(self.run(cluster, &never, async |it| expire(it).await)??))
    }

    pub fn drain(&self, cluster: &ClusterAccess) -> RunResult {
        let records_expire = self.context.retention.is_some();
        self.run(cluster, &AtomicBool::new(false), async |it| drain(it, records_expire).await)
    }

    fn run<T>(
        &self,
        access: &ClusterAccess,
        is_over: &AtomicBool,
        role: impl AsyncFnOnce(&QueueClient) -> T,
    ) -> RunResult<T> {
        let runtime = &self.context.runtime;
        let client = retry("connect to a queue", || Ok(runtime.block_on(access.connect())?))?;
        Ok(runtime.block_on(role(&QueueClient {
            client: &client,
            recorder: &self.recorder,
            is_over: &|| is_over.load(Ordering::Relaxed),
            trace: &|_| {},
        })))
    }
}
