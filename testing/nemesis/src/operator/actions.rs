//! Carries out the actions of a plan. Every run then ends with the same proof: the topics are
//! complete, a flush succeeds, and a cluster that is restored from the bucket has them too.

use std::time::Duration;

use milena_client::admin::{Election, LevelChange, Move, NewTopic, Resource};
use milena_cluster::metadata::image::{MILENA_VERSION, NEWEST_LEVEL};
use milena_cluster::tier::TierPartition;
use milena_protocol::ids::{NodeId, Offset};
use milena_seeds::Rng;
use milena_tier::backup::{VerifyDepth, verify_partition};
use tokio::time::sleep;

use super::model::{SHORT_RETENTION_MS, TopicModel};
use super::plan::{Action, COMPACTED, PLAIN, Plan, Step, TOPICS};
use super::session::{ATTEMPT_TIMEOUT, PARTITION, Session, TIMEOUT, retry};
use super::site::{CopyKind, Failure, Site, StoreFault, Transcript};
use super::workload::Workload;
use crate::queue_clients::RelocatedQueue;

const OVERWRITE: &str = "milena.tier.overwrite.bucket";

/// Longer than a snapshot waits for the token of a node that is down.
const TAKEOVER_TIME: Duration = Duration::from_secs(5);

/// Longer than the interval of uploads.
const UPLOAD_TIME: Duration = Duration::from_secs(4);

const TOPIC_SETTINGS: [(&str, &str); 5] = [
    ("remote.storage.enable", "true"),
    ("remote.log.delete.on.disable", "true"),
    // One or two batches.
    ("internal.segment.bytes", "200"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "2000"),
];

/// Carries out a plan on a site that has no nodes yet.
///
/// # Errors
/// The first violation.
pub async fn operate(plan: &Plan, site: impl Site, transcript: Transcript) -> Result<(), Failure> {
    let steps: Vec<String> = plan.steps.iter().map(ToString::to_string).collect();
    transcript.note(format_args!("seed {}, {} nodes: {}", plan.seed, plan.nodes, steps.join(",")));
    let mut rng = Rng::new(!plan.seed);
    let workload = Workload::new(rng.fork(), plan.retention_ms, transcript.clone());
    let session = Session::new(&site.bootstrap());
    Operator { plan, site, session, workload, rng, transcript }.run().await
}

struct Operator<'a, S> {
    plan: &'a Plan,
    site: S,
    session: Session,
    workload: Workload,
    rng: Rng,
    transcript: Transcript,
}

impl<S: Site> Operator<'_, S> {
    async fn run(mut self) -> Result<(), Failure> {
        self.set_up().await.map_err(|error| format!("the setup fails: {error}"))?;
        for step in self.plan.steps.iter().copied() {
            self.transcript.note(step);
            self.take(step).await.map_err(|error| format!("{step}: {error}"))?;
        }
        self.transcript.note("no more faults");
        self.heal().await?;
        self.verify(true).await?;
        if self.workload.models.iter().any(TopicModel::is_contested) {
            self.overwrite_bucket().await?;
            self.verify(true).await.map_err(|error| format!("after the conflict: {error}"))?;
        }
        self.flush(TIMEOUT).await?;
        self.transcript.note("the last restore");
        self.restore(false).await?;
        self.verify(true).await.map_err(|error| format!("after the last restore: {error}").into())
    }

    async fn set_up(&mut self) -> Result<(), Failure> {
        let nodes = self.plan.nodes;
        (0..nodes).try_for_each(|node| self.site.start_new(node))?;
        self.session.wait_for_brokers(nodes).await?;
        let (admin, level) = (&self.session.admin, [(MILENA_VERSION.to_owned(), NEWEST_LEVEL)]);
        let upgrade =
            async || Ok(admin.update_features(&level, LevelChange::Upgrade, false).await?);
        retry(TIMEOUT, upgrade).await?;
        let new_topic = |(index, name): (usize, &str)| {
            let retention_ms = self.plan.retention_ms.filter(|_| index == PLAIN).unwrap_or(-1);
            let mut topic = NewTopic::new(name)
                .config("retention.ms", retention_ms.to_string())
                .config("cleanup.policy", if index == COMPACTED { "compact" } else { "delete" });
            if self.plan.skips_uploaded() {
                // Replicas skip only with a local retention. No run reaches this one.
                topic = topic.config("local.retention.bytes", "1000000000");
            }
            let count = if self.plan.is_replicated { nodes } else { 1 };
            topic.assignment.push((index..index + count).map(|it| node_id(it % nodes)).collect());
            TOPIC_SETTINGS.into_iter().fold(topic, |it, (name, value)| it.config(name, value))
        };
        let topics: Vec<NewTopic> = TOPICS.into_iter().enumerate().map(new_topic).collect();
        for (_, created) in admin.create_topics(&topics, false).await? {
            created?;
        }
        self.flush(TIMEOUT).await
    }

    async fn take(&mut self, step: Step) -> Result<(), Failure> {
        match step.action {
            Action::Write => {
                for topic in step.topics() {
                    self.workload.write(&self.session, topic).await?;
                }
            }
            Action::Interleave => self.workload.interleave(&self.session).await?,
            Action::Pause => sleep(self.millis(300, 1_500)).await,
            Action::Verify => self.verify(false).await?,
            Action::Flush => {
                if !self.rng.one_in(5) {
                    self.workload.settle(&self.session).await?;
                }
                let result = self.flush(ATTEMPT_TIMEOUT).await;
                self.transcript.note(format_args!("  {result:?}"));
            }
            Action::Off => self.switch_tiering(step, false).await?,
            Action::On => self.switch_tiering(step, true).await?,
            Action::ShortRetention => self.set_local_retention(step, true).await?,
            Action::LongRetention => self.set_local_retention(step, false).await?,
            Action::Trim => self.trim(step).await,
            Action::Clone if S::HIDES_TOKENS => self.run_copy(CopyKind::Unannounced).await?,
            Action::Clone | Action::Snapshot => {
                self.run_copy(CopyKind::Blocks).await?;
                // The original may be unavailable until then.
                self.overwrite_bucket().await?;
            }
            Action::Drill => self.run_drill(false).await?,
            Action::DrillWhileDown => self.run_drill(true).await?,
            Action::Resolve => self.resolve().await?,
            Action::Restore => {
                let is_old_running = self.rng.one_in(3);
                self.restore(is_old_running).await?;
                self.complete_restore().await?;
            }
            Action::RestoreQueue => Box::pin(self.restore_queue()).await?,
            Action::EmptyMount => self.restart_unmounted(),
            Action::SlowStore => {
                let millis = [300, 1_500, 7_000][self.rng.index(3)];
                self.inject(StoreFault::Slow(millis), 1_000, 4_000);
            }
            Action::Outage if self.rng.one_in(2) => {
                // Longer than a leader waits with `milena.tier.wait.for.store=false`.
                self.inject(StoreFault::Outage { per_mille: 1000, is_total: false }, 8_000, 10_000);
            }
            Action::Outage => {
                let per_mille = [300, 1000][self.rng.index(2)];
                self.inject(StoreFault::Outage { per_mille, is_total: true }, 1_000, 4_000);
            }
            Action::RejectDeletes => self.inject(StoreFault::RejectedDeletes, 2_000, 20_000),
            Action::CorruptPuts => self.inject(StoreFault::CorruptPuts, 1_000, 3_000),
            Action::Kill => {
                let (node, downtime) = (self.rng.index(self.plan.nodes), self.millis(0, 1_000));
                self.transcript.note(format_args!("  node {}", node + 1));
                self.site.kill(node, downtime);
            }
            Action::Stop => self.site.stop(self.rng.index(self.plan.nodes)),
            Action::AddReplicas | Action::Reassign => self.reassign(step).await,
            Action::Elect => {
                // The next read shows the result.
                let _ = self.session.admin.elect_leaders(Election::Preferred, None).await;
            }
        }
        Ok(())
    }

    fn millis(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.rng.within(low, high))
    }

    fn inject(&mut self, fault: StoreFault, shortest_ms: u64, longest_ms: u64) {
        let duration = self.millis(shortest_ms, longest_ms);
        self.transcript.note(format_args!("  {fault:?} for {duration:?}"));
        self.site.inject(fault, duration);
    }

    fn restart_unmounted(&mut self) {
        let (duration, nodes) = (self.millis(2_500, 5_000), self.plan.nodes);
        let only = self.rng.one_in(2).then(|| self.rng.index(nodes));
        for node in (0..nodes).filter(|node| only.is_none_or(|only| only == *node)) {
            self.transcript.note(format_args!("  node {} for {duration:?}", node + 1));
            self.site.restart_unmounted(node, duration);
        }
    }

    /// Ends the faults of the store, and the open transactions.
    async fn heal(&mut self) -> Result<(), Failure> {
        sleep(self.site.heal()).await;
        self.workload.settle(&self.session).await
    }

    async fn verify(&mut self, is_settled: bool) -> Result<(), Failure> {
        for (name, model) in TOPICS.into_iter().zip(&mut self.workload.models) {
            let readable = model.readable((self.transcript.now)());
            let reading = self.session.read(name, readable, is_settled).await;
            let reading = reading.map_err(|error| format!("{name}: {error}"))?;
            let (offsets, end) = (reading.records.keys(), reading.end);
            self.transcript.note(format_args!("  {name} has {offsets:?} below {end}"));
            model
                .check(&reading, (self.transcript.now)())
                .map_err(|violation| format!("{name}: {violation}"))?;
        }
        Ok(())
    }

    async fn flush(&mut self, timeout: Duration) -> Result<(), Failure> {
        let tiered = TOPICS.into_iter().zip(&self.workload.models).filter(|it| it.1.is_tiered);
        self.session.flush(&tiered.map(|it| it.0).collect::<Vec<_>>(), timeout).await?;
        self.workload.models.iter_mut().for_each(TopicModel::confirm_flush);
        Ok(())
    }

    async fn alter(&mut self, step: Step, setting: (&str, Option<String>)) -> Result<(), Failure> {
        for topic in step.topics() {
            let resource = Resource::Topic(TOPICS[topic].to_owned());
            self.session.alter(resource, std::slice::from_ref(&setting)).await?;
        }
        sleep(S::PROPAGATION).await;
        step.topics()
            .for_each(|topic| self.workload.models[topic].release((self.transcript.now)()));
        Ok(())
    }

    async fn switch_tiering(&mut self, step: Step, is_on: bool) -> Result<(), Failure> {
        self.alter(step, ("remote.storage.enable", Some(is_on.to_string()))).await?;
        for topic in step.topics() {
            let model = &mut self.workload.models[topic];
            if is_on {
                model.is_tiered = true;
            } else if model.is_tiered {
                model.switch_off();
            }
        }
        self.give_up_skipped();
        Ok(())
    }

    async fn set_local_retention(&mut self, step: Step, is_short: bool) -> Result<(), Failure> {
        self.alter(step, local_retention(is_short)).await?;
        step.topics().for_each(|topic| self.workload.models[topic].has_short_retention = is_short);
        self.give_up_skipped();
        Ok(())
    }

    fn give_up_skipped(&mut self) {
        if self.plan.skips_uploaded() {
            self.workload.models.iter_mut().for_each(TopicModel::give_up_skipped);
        }
    }

    async fn trim(&mut self, step: Step) {
        for topic in step.topics().filter(|topic| *topic != COMPACTED) {
            let (name, model) = (TOPICS[topic], &mut self.workload.models[topic]);
            let offsets = model.offsets();
            let kept = self.rng.below(2) * self.rng.below(offsets.end.abs_diff(offsets.start));
            let before = Offset(offsets.end - kept as i64);
            model.trim(before.0);
            let result = self.session.admin.delete_records(name, PARTITION, Some(before)).await;
            self.transcript.note(format_args!("  {name} before {before}: {result:?}"));
        }
    }

    async fn reassign(&mut self, step: Step) {
        let (nodes, adds) = (self.plan.nodes, step.action == Action::AddReplicas);
        let mut moves = Vec::new();
        for topic in step.topics() {
            let first = if adds { topic + 1 } else { self.rng.index(nodes) };
            let count = if adds { nodes } else { 1 + self.rng.index(nodes) };
            let replicas = (first..first + count).map(|it| node_id(it % nodes)).collect();
            self.transcript.note(format_args!("  {} to {replicas:?}", TOPICS[topic]));
            moves.push(Move { topic: TOPICS[topic].to_owned(), partition: PARTITION, replicas });
        }
        // The topics must be complete whether or not they move.
        let _ = self.session.admin.reassign(&moves).await;
    }

    /// Starts a copy of the stopped node, or of a snapshot, and writes to both for a while.
    async fn run_copy(&mut self, mostly: CopyKind) -> Result<(), Failure> {
        self.workload.settle(&self.session).await?;
        self.session.wait_for_brokers(1).await?;
        let stops_original = self.rng.one_in(2);
        let kind = if self.rng.one_in(4) { CopyKind::Files } else { mostly };
        self.transcript.note(format_args!("  stopped: {stops_original}, {kind:?}"));
        let copy = Session::new(&self.site.start_copy(stops_original, kind).await?);
        copy.wait_for_brokers(1).await?;
        if kind == CopyKind::Blocks {
            sleep(self.millis(0, TAKEOVER_TIME.as_millis() as u64)).await;
        }
        for _ in 0..self.rng.within(1, 3) {
            for topic in 0..TOPICS.len() {
                let records = self.workload.write_to_copy(&copy, topic, "copy-").await;
                self.workload.models[topic].allow(records);
                if self.rng.one_in(2) {
                    self.workload.write_plain(&self.session, topic).await?;
                }
            }
            sleep(self.millis(500, 1_500)).await;
        }
        self.site.destroy_copy();
        self.workload.models.iter_mut().for_each(|model| model.contest((self.transcript.now)()));
        Ok(())
    }

    /// Replaces the values and deletes the records of a snapshot. The models do not allow that.
    async fn run_drill(&mut self, is_original_down: bool) -> Result<(), Failure> {
        self.heal().await?;
        self.flush(TIMEOUT).await?;
        let copy = Session::new(&self.site.start_copy(false, CopyKind::Blocks).await?);
        if is_original_down {
            self.site.kill(0, TAKEOVER_TIME * 2);
        }
        copy.wait_for_brokers(1).await?;
        for (topic, name) in TOPICS.into_iter().enumerate() {
            self.workload.write_to_copy(&copy, topic, "").await;
            // A compacted topic rejects it.
            let _ = copy.admin.delete_records(name, PARTITION, None).await;
            self.workload.write_to_copy(&copy, topic, "").await;
        }
        sleep(TAKEOVER_TIME * 2).await;
        self.site.destroy_copy();
        if is_original_down {
            self.overwrite_bucket().await?;
        }
        self.verify(true).await
    }

    /// Lets the cluster win, if another log may be in its bucket.
    async fn resolve(&mut self) -> Result<(), Failure> {
        if !self.workload.models.iter().any(TopicModel::is_contested) {
            return Ok(());
        }
        self.overwrite_bucket().await
    }

    async fn overwrite_bucket(&mut self) -> Result<(), Failure> {
        sleep(self.site.heal()).await;
        self.session.alter(Resource::AllBrokers, &[(OVERWRITE, Some("true".to_owned()))]).await?;
        self.workload.settle(&self.session).await?;
        // An idle leader notices a conflict only in its next audit.
        for (topic, name) in TOPICS.into_iter().enumerate() {
            let write = async || match self.workload.write_plain(&self.session, topic).await {
                Ok(false) => Err(format!("{name} accepts no record").into()),
                result => Ok(result),
            };
            retry(TIMEOUT, write).await??;
        }
        self.flush(TIMEOUT).await?;
        self.session.alter(Resource::AllBrokers, &[(OVERWRITE, None)]).await
    }

    /// Prepares a restore, checks every checksum in the bucket, and starts the first node.
    async fn restore(&mut self, is_old_running: bool) -> Result<(), Failure> {
        if !is_old_running {
            self.site.destroy_cluster();
        }
        // It fails if the old cluster saves its metadata at the same time, and can be repeated.
        let plan = retry(TIMEOUT, async || self.site.prepare_restore().await).await?;
        let store = self.site.store()?;
        let mut ends = Vec::new();
        for name in TOPICS {
            let saved = plan.cluster.metadata.topics.iter().find(|it| it.name.as_str() == name);
            let saved = saved.ok_or_else(|| format!("{name} is not restored"))?;
            let partition = TierPartition { topic_id: saved.id, index: PARTITION };
            let check = verify_partition(&store, partition, VerifyDepth::Checksums).await?;
            if let Some(damage) = check.damage.first().filter(|_| saved.is_tiered()) {
                return Err(format!("{name}: {damage}").into());
            }
            let offsets = check.manifest.map_or(0..0, |it| it.log_start.0..it.end_offset.0);
            let is_tiered = saved.is_tiered();
            self.transcript.note(format_args!("  {name}: {offsets:?}, tiered: {is_tiered}"));
            ends.push(is_tiered.then_some(offsets.end));
        }
        if is_old_running {
            for topic in 0..TOPICS.len() {
                self.workload.write(&self.session, topic).await?;
            }
            sleep(self.millis(300, 1_500)).await;
            self.site.destroy_cluster();
        }
        for ((name, model), end) in TOPICS.into_iter().zip(&mut self.workload.models).zip(ends) {
            model
                .restore(end, (self.transcript.now)())
                .map_err(|violation| format!("{name}: {violation}"))?;
        }
        self.workload.forget_producers();
        self.session = Session::new(&self.site.bootstrap());
        self.site.start_restored()?;
        self.session.wait_for_brokers(1).await
    }

    async fn restore_queue(&mut self) -> Result<(), Failure> {
        self.heal().await?;
        let level = [(MILENA_VERSION.to_owned(), NEWEST_LEVEL)];
        self.session.admin.update_features(&level, LevelChange::Upgrade, false).await?;
        let (now, name) = (self.transcript.now, format!("queue-{}", self.rng.draw()));
        let clock = move || Duration::from_millis(now().unsigned_abs());
        let mut queue = RelocatedQueue::new(&name, clock, self.rng.fork());
        queue.begin(self.session.admin.client(), &TOPIC_SETTINGS[..1]).await?;
        // A flush uploads all partitions, but the session waits only for the first.
        self.session.flush(&[&queue.topic()], TIMEOUT).await?;
        sleep(UPLOAD_TIME).await;
        self.flush(TIMEOUT).await?;
        self.restore(false).await?;
        self.complete_restore().await?;
        queue.finish(self.session.admin.client()).await
    }

    /// Starts the other nodes, and repeats the changes that the bucket may have missed.
    async fn complete_restore(&mut self) -> Result<(), Failure> {
        (1..self.plan.nodes).try_for_each(|node| self.site.start_new(node))?;
        self.session.alter(Resource::AllBrokers, &[(OVERWRITE, None)]).await?;
        for (name, model) in TOPICS.into_iter().zip(&self.workload.models) {
            let setting = local_retention(model.has_short_retention);
            self.session.alter(Resource::Topic(name.to_owned()), &[setting]).await?;
        }
        Ok(())
    }
}

fn local_retention(is_short: bool) -> (&'static str, Option<String>) {
    ("local.retention.ms", is_short.then(|| SHORT_RETENTION_MS.to_string()))
}

fn node_id(node: usize) -> NodeId {
    NodeId(node as i32 + 1)
}
