//! Copies due records to the `milena.schedule.target` of their topic.
//!
//! A task on the leader of each source partition acquires records for [`SCHEDULE_GROUP`], and
//! accepts each after its copy is synced. A failure between the two repeats the copy.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use milena_client::producer::Producer;
use milena_cluster::configs::queues::{SCHEDULE_GROUP, schedule_sources, schedule_target};
use milena_cluster::copy_grants::check_schedule;
use milena_coordinators::share::partition::{
    AcknowledgeType, Acknowledgement, AcquireMode, AcquireRequest, AcquiredRange,
};
use milena_coordinators::share::schedule_route::{ScheduleRoute, schedule_route};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicIdPartition;
use milena_replication::peers::BrokerConnector;
use milena_replication::replicas::ReplicaManager;
use milena_runtime::system::tasks;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::partition::{LiveSharePartition, ShareFetchLimits};
use super::partitions::SharePartitions;
use super::schedule_group::ScheduleGroup;
use super::schedule_writer::{FailedCopies, ScheduleWriter};
use super::wait::ShareWaiterRegistration;

const MAX_RECORDS: i64 = 2_000;
const LIMITS: ShareFetchLimits = ShareFetchLimits {
    max_bytes: 1 << 20,
    at_least_one_batch: true,
    batch_size: MAX_RECORDS,
    mode: AcquireMode::RecordLimit,
};
/// The pause after an error of the source or its state.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Such errors are reported after this time, because each failover causes some.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// Limits the load from a target that rejects every record.
const PAUSE_PER_FAILURE: Duration = Duration::from_millis(5);

pub struct ScheduleCopier {
    partitions: Arc<SharePartitions>,
    writer: ScheduleWriter,
    failures: Mutex<BTreeMap<String, String>>,
    group: ScheduleGroup,
}

impl ScheduleCopier {
    pub(super) fn new(partitions: Arc<SharePartitions>, network: BrokerConnector) -> Self {
        let group = ScheduleGroup::new(partitions.context().node, network.clone());
        let writer = ScheduleWriter::new(network, Arc::clone(&partitions.context().metadata));
        Self { partitions, writer, failures: Mutex::default(), group }
    }

    /// Why records are not copied, by the name of their partition.
    pub fn failures(&self) -> BTreeMap<String, String> {
        self.failures.lock().clone()
    }

    /// Keeps a task for each source partition that this broker leads. Never returns.
    pub async fn run(self: Arc<Self>, replicas: Arc<ReplicaManager>) {
        let context = self.partitions.context();
        let metadata = &context.metadata;
        let mut routes: BTreeMap<SharePartitionKey, watch::Sender<ScheduleRoute>> = BTreeMap::new();
        let (mut sources, mut sources_at) = (Vec::new(), None);
        loop {
            let version = metadata.configs_version();
            let image = metadata.image_owned();
            if sources_at.replace(version) != Some(version) {
                sources = schedule_sources(&image);
            }
            let mut before = std::mem::take(&mut routes);
            for source in sources.iter().filter_map(|name| image.topic(name)) {
                let Some(route) = schedule_route(&image, source) else { continue };
                let route = check_schedule(&context.resolver(&image), source.name()).and(route);
                for (partition, _) in source.partitions().filter(|it| it.1.leader == context.node) {
                    let group = Text::from_static(SCHEDULE_GROUP);
                    let key = SharePartitionKey { group, topic_id: source.id(), partition };
                    let sender = before.remove(&key).unwrap_or_else(|| {
                        let (sender, route) = watch::channel(route.clone());
                        let copier = PartitionCopier {
                            shared: Arc::clone(&self),
                            replicas: Arc::clone(&replicas),
                            key: key.clone(),
                            topic: source.name().clone(),
                            route,
                            producers: Vec::new(),
                            failed: None,
                            failing_since: None,
                        };
                        tasks::spawn(copier.run());
                        sender
                    });
                    sender.send_if_modified(|it| std::mem::replace(it, route.clone()) != route);
                    routes.insert(key, sender);
                }
            }
            let seen = image.offset();
            // The tasks of the remaining routes end.
            drop((before, image));
            let is_news = |offset| offset != seen && !sources.is_empty();
            metadata
                .until(|it| is_news(it.offset()) || metadata.configs_version() != version)
                .await;
        }
    }
}

struct PartitionCopier {
    shared: Arc<ScheduleCopier>,
    replicas: Arc<ReplicaManager>,
    key: SharePartitionKey,
    topic: Text,
    /// Closed when the task must end.
    route: watch::Receiver<ScheduleRoute>,
    producers: Vec<Arc<Producer>>,
    /// The first record whose copy has failed, with the reason.
    failed: Option<(Offset, String)>,
    /// Since when the source or its state has been unavailable.
    failing_since: Option<Instant>,
}

impl PartitionCopier {
    async fn run(mut self) {
        let _hold = self.shared.partitions.hold(&self.key.group);
        while self.route.has_changed().is_ok() {
            if let Err(why) = self.copy().await {
                self.pause_after(why).await;
            }
        }
        self.report(None);
        if let Some(live) = self.shared.partitions.find(&self.key) {
            live.end();
        }
    }

    /// Copies records until the route changes or the share partition ends.
    async fn copy(&mut self) -> Result<(), String> {
        let route = self.route.borrow_and_update().clone();
        (self.producers, self.failed) = (Vec::new(), None);
        // Also without a target, so that the group shows the backlog.
        let opened = self.open().await;
        let target = match route {
            Ok(target) => target,
            Err(why) => {
                self.report(Some(why.clone()));
                opened.map_err(|_| why)?;
                // The caller notices a closed channel.
                let _ = self.route.changed().await;
                return Ok(());
            }
        };
        let live = opened?;
        let member = self.shared.group.member.clone();
        let request = AcquireRequest { member, has_others: false, max_records: MAX_RECORDS };
        let mut waiting = ShareWaiterRegistration::default();
        waiting.join(std::slice::from_ref(&live));
        while matches!(self.route.has_changed(), Ok(false)) {
            // A deletion is saving the progress, and its undo would repeat later copies.
            let led = self.replicas.leading(&self.key.topic_id, self.key.partition);
            if led.is_ok_and(|it| it.is_sealed(live.context().wall_clock.now())) {
                sleep(RETRY_AFTER).await;
                continue;
            }
            let acquired = live.acquire(&request, LIMITS).await;
            let acquired = acquired.map_err(|code| format!("it cannot be read: {code}"))?;
            self.failing_since = None;
            // The record may have been deleted, or skipped by an operator.
            self.failed
                .take_if(|(at, _)| *at < live.log_start().max(live.inspect(|it| it.start())));
            self.report(self.failed.as_ref().map(|(at, why)| format!("offset {at}: {why}")));
            if acquired.ranges.is_empty() {
                tokio::select! {
                    biased;
                    _ = self.route.changed() => break,
                    () = waiting.moved() => continue,
                    () = sleep(RETRY_AFTER), if self.failed.is_some() => continue,
                }
            }
            // The change that removed the target may also have made all records due.
            if schedule_target(&live.context().metadata.image(), &self.topic).is_none() {
                live.end();
                return Err("it has no target".to_owned());
            }
            let (records, budget) = ((&acquired, self.failed.is_some()), &live.context().copies);
            let failed =
                self.shared.writer.copy(&target, records, budget, &mut self.producers).await;
            let outcomes = outcomes(&acquired.ranges, &failed);
            self.failed.take_if(|(offset, _)| outcomes.iter().any(|it| it.span.contains(offset)));
            self.acknowledge(&live, &request.member, outcomes).await;
            if !failed.is_empty() {
                sleep(PAUSE_PER_FAILURE * failed.len() as u32).await;
                self.failed = failed.into_iter().take(1).chain(self.failed.take()).min();
            }
        }
        Ok(())
    }

    async fn open(&self) -> Result<Arc<LiveSharePartition>, String> {
        let ScheduleCopier { partitions, group, .. } = &*self.shared;
        let partition = TopicIdPartition::new(self.key.topic_id, self.key.partition);
        if !group.register(&self.topic, partition).await.map_err(|error| error.to_string())? {
            return Err(format!("group {SCHEDULE_GROUP} cannot create its state"));
        }
        loop {
            let led = self.replicas.leading(&self.key.topic_id, self.key.partition);
            let led = led.map_err(|code| format!("it cannot be read: {code}"))?;
            let mut settled = pin!(partitions.settled());
            settled.as_mut().enable();
            match partitions.open(&self.key, &led) {
                Ok(Some(live)) => return Ok(live),
                Ok(None) => settled.await,
                Err(code) => return Err(format!("its progress cannot be read: {code}")),
            }
        }
    }

    /// Retries for as long as this task holds the records, which avoids a second copy.
    async fn acknowledge(
        &mut self,
        live: &Arc<LiveSharePartition>,
        member: &Text,
        outcomes: Vec<Acknowledgement>,
    ) {
        while let Ok(Err(code)) = live.acknowledge(member, outcomes.clone()).await {
            if code == ErrorCode::INVALID_RECORD_STATE || !live.is_current() {
                // Some of the records may still be locked.
                return live.end();
            }
            self.pause_after(format!("its progress cannot be stored: {code}")).await;
        }
    }

    async fn pause_after(&mut self, why: String) {
        if self.failing_since.get_or_insert_with(Instant::now).elapsed() >= REPORT_AFTER {
            self.report(Some(why));
        }
        sleep(RETRY_AFTER).await;
    }

    fn report(&self, why: Option<String>) {
        let partition = format!("{}-{}", self.topic, self.key.partition);
        let Some(why) = why else {
            self.shared.failures.lock().remove(&partition);
            return;
        };
        if self.shared.failures.lock().insert(partition.clone(), why.clone()).is_none() {
            warn!(partition, why, "due records cannot be copied to their target, and are kept");
        }
    }
}

/// Releases the failed records, and accepts the others.
fn outcomes(ranges: &[AcquiredRange], failed: &FailedCopies) -> Vec<Acknowledgement> {
    let mut outcomes: Vec<Acknowledgement> = Vec::new();
    for offset in ranges.iter().flat_map(|range| range.first.0..=range.last.0).map(Offset) {
        let has_failed = failed.contains_key(&offset);
        let kind = if has_failed { AcknowledgeType::Release } else { AcknowledgeType::Accept };
        match outcomes.last_mut() {
            Some(last) if last.span.end == offset && last.kind == kind => {
                last.span.end = offset.plus(1);
            }
            _ => outcomes.push(Acknowledgement { span: offset..offset.plus(1), kind }),
        }
    }
    outcomes
}
