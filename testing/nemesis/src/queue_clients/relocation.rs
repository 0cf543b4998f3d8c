//! A short queue that begins in one cluster and ends in another, for the simulations of a switch of
//! regions and of a restore. It moves with waiting jobs, some of them in a new partition.

use std::cell::Cell;
use std::error::Error;
use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_seeds::Rng;
use tokio::time::Instant;

use super::plan::QueuePlan;
use super::producer::produce;
use super::reader::{drain, read_all};
use super::recorder::{QueueClient, QueueRecorder};
use super::upkeep::{create, leave_jobs};
use super::worker::work;
use crate::history::queue::{GroupKind, QueueRules, check};

/// How long jobs are written and finished before the workers leave.
const WORK: Duration = Duration::from_secs(3);

pub struct RelocatedQueue {
    recorder: QueueRecorder,
    random: Rng,
}

impl RelocatedQueue {
    /// `clock` returns the time since the Unix epoch.
    pub fn new(
        name: &str,
        clock: impl Fn() -> Duration + Send + Sync + 'static,
        random: Rng,
    ) -> Self {
        let plan = QueuePlan {
            name: name.to_owned(),
            partitions: 1,
            grows: true,
            is_trimmed: false,
            groups: vec![GroupKind::Plain],
            rate: 40,
            has_delivery_times: false,
            has_transactions: false,
            backoff_ms: 0,
            polls_per_member: 30,
            fetch_wait: Duration::from_millis(500),
            produce_timeout: Duration::from_secs(30),
            rules: QueueRules {
                has_deposed_leaders: true,
                forgets_counts: true,
                ..QueueRules::default()
            },
        };
        Self { recorder: QueueRecorder::new(plan, clock), random }
    }

    pub fn topic(&self) -> String {
        self.recorder.plan.topic()
    }

    /// Creates the queue, whose topic has these settings, and leaves it without workers.
    pub async fn begin(
        &mut self,
        client: &Client,
        configs: &[(&str, &str)],
    ) -> Result<(), Box<dyn Error>> {
        let Self { recorder, random } = self;
        create(&Admin::new(client.clone()), &recorder.plan, configs).await?;
        let until = Instant::now() + WORK;
        let is_over = &|| Instant::now() >= until;
        let queue = QueueClient { client, recorder, is_over, trace: &|_| {} };
        tokio::join!(produce(&queue, random.fork()), work(&queue, GroupKind::Plain, random.fork()));
        Ok(leave_jobs(&queue, random.fork()).await?)
    }

    /// Empties the queue in the other cluster, and checks its whole history.
    pub async fn finish(self, client: &Client) -> Result<(), Box<dyn Error>> {
        let (recorder, is_empty) = (&self.recorder, Cell::new(false));
        let queue = QueueClient { client, recorder, is_over: &|| is_empty.get(), trace: &|_| {} };
        read_all(&queue).await?;
        tokio::join!(work(&queue, GroupKind::Plain, self.random), async {
            drain(&queue, false).await;
            is_empty.set(true);
        });
        let violations = check(&recorder.history.lock(), &recorder.plan.rules).describe();
        if violations.is_empty() {
            Ok(())
        } else {
            Err(format!("queues: {}", violations.join("; ")).into())
        }
    }
}
