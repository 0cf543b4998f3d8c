//! Replays `_schemas`, and publishes a snapshot whenever it has reached the end.
//!
//! The replay starts anew if the topic is another one, if an unclean election has replaced records,
//! or if compaction has overtaken it and may have removed tombstones. The ids that the abandoned
//! replay had seen are not assigned again. A replay keeps the schemas that are trimmed behind it,
//! because it may have their last copy.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_coordinators::key_migration::LogEntry;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::budget::MIN_RECORD_LIMIT_BYTES;
use milena_protocol::record::run::Batches;
use milena_runtime::system::named_task::TaskBoard;
use milena_runtime::system::retries::failover_backoff;
use milena_runtime::system::{blocking, tasks};
use milena_schemas::registry::forwarding::LogEnd;
use milena_schemas::registry::{Change, LookupCache, Registry};
use tokio::time::{Instant, sleep};

use super::log::{Chunk, ReadPosition};
use super::service::{RegistrySnapshot, SchemaRegistry};
use super::topic::{NO_LEADER, Placement};
use crate::coordinators::each_entry;

/// How long a node tries to record the ids of lost schemas. Its next change does so too.
const LOSS_TIMEOUT: Duration = Duration::from_secs(60);
/// Larger chunks are replayed on a thread that may block.
const INLINE_BYTES: usize = 16 << 10;

/// The state that a prefix of the log yields.
#[derive(Default)]
struct Replay {
    registry: Registry,
    topic_id: Option<[u8; 16]>,
    /// The epoch of the last batch.
    last_epoch: Option<LeaderEpoch>,
    /// The epoch of the last leader whose log had the prefix; `None` if no leader was read.
    leader_epoch: Option<LeaderEpoch>,
    /// Whether it has reached the end, and has been published.
    is_loaded: bool,
}

impl SchemaRegistry {
    /// Starts to follow the topic, unless this node does already. The node must serve clients,
    /// because until then its metadata may lack the topic.
    pub(crate) fn start(self: &Arc<Self>, tasks: &TaskBoard) {
        let is_started = &self.is_started;
        if !is_started.load(Ordering::Acquire) && !is_started.swap(true, Ordering::AcqRel) {
            tasks.spawn("schema registry", self.clone().follow());
        }
    }

    async fn follow(self: Arc<Self>) {
        let (mut replay, mut connection, mut revision) = (Replay::default(), None, 0);
        let mut backoff = failover_backoff();
        loop {
            let placement = self.placement();
            self.adopt_placement(&mut replay, placement);
            let Some(topic) = placement.filter(|it| it.leader.is_some() || !replay.is_loaded)
            else {
                if !replay.is_loaded {
                    self.publish(&mut replay, &mut revision);
                }
                self.note_outage(placement.map(|_| NO_LEADER.to_owned()));
                self.while_placed(placement, std::future::pending::<()>()).await;
                continue;
            };
            let read = self.read_log(topic, replay.position(topic), &mut connection);
            let mut obstacle = None;
            let advanced = match self.while_placed(placement, read).await {
                None => continue,
                Some(Ok(Some(chunk))) => {
                    obstacle = chunk.obstacle();
                    if topic.leader.is_some() {
                        self.note_log_start(&replay, chunk.log_start.0);
                    }
                    self.advance(&mut replay, topic, chunk).await
                }
                Some(Ok(None)) => {
                    self.start_anew(&mut replay);
                    Err("the log was truncated".to_owned())
                }
                Some(Err(cause)) => Err(cause),
            };
            if advanced == Ok(true) {
                self.publish(&mut replay, &mut revision);
            }
            self.note_outage(advanced.clone().err().or(obstacle));
            match advanced {
                Ok(_) => backoff.reset(),
                Err(_) => drop(self.while_placed(placement, sleep(backoff.next_delay())).await),
            }
        }
    }

    fn adopt_placement(&self, replay: &mut Replay, placement: Option<Placement>) {
        let topic_id = placement.map(|it| it.topic_id.0);
        if replay.topic_id != topic_id {
            if replay.registry.version_count() > 0 {
                let versions = replay.registry.version_count();
                error!(versions, "the topic _schemas was deleted, and all schemas with it");
                let mut status = self.status.lock();
                status.lost_topic = replay.topic_id;
                status.deleted.get_or_insert_with(|| replay.registry.clone());
            }
            self.status.lock().log_start = 0;
            self.snapshot.store(None);
            self.start_anew(replay);
            replay.topic_id = topic_id;
        }
        // A replica that was read without a leader may have lacked any part of the log.
        let is_unchecked = replay.leader_epoch.is_none() && replay.registry.next_offset() > 0;
        if is_unchecked && placement.is_some_and(|it| it.leader.is_some()) {
            self.start_anew(replay);
        }
    }

    /// The deleted records may have had the highest ids, or the checkpoint.
    fn note_log_start(self: &Arc<Self>, replay: &Replay, log_start: i64) {
        let mut status = self.status.lock();
        if std::mem::replace(&mut status.log_start, log_start) < log_start && replay.is_loaded {
            error!(log_start, "the first records of _schemas were deleted");
            status.evidence.add(replay.registry.highest_ids());
            tasks::spawn(self.clone().reserve_ids());
        }
    }

    /// Discards a replay. Its snapshot is served until the next one is complete.
    fn start_anew(&self, replay: &mut Replay) {
        self.status.lock().evidence.add(replay.registry.highest_ids());
        *replay = Replay { topic_id: replay.topic_id, ..Replay::default() };
    }

    /// Replays a chunk. Returns whether there is something new to publish.
    async fn advance(
        &self,
        replay: &mut Replay,
        placement: Placement,
        chunk: Chunk,
    ) -> Result<bool, String> {
        let (before, stable_end) = (replay.end(), chunk.stable_end.0);
        let missing = replay.registry.missing_offsets();
        replay.leader_epoch = placement.leader.map(|_| placement.epoch);
        let applied = if chunk.records.len() <= INLINE_BYTES {
            replay.apply(&chunk)
        } else {
            let mut taken = std::mem::take(replay);
            let done = blocking::spawn(move || (taken.apply(&chunk), taken)).await;
            let (applied, taken) = done.map_err(|error| error.to_string())?;
            *replay = taken;
            applied
        };
        if replay.is_loaded && replay.registry.missing_offsets() > missing {
            self.start_anew(replay);
            return Ok(false);
        }
        applied?;
        let end = replay.end();
        if end.offset == before.offset && end.offset < stable_end {
            return Err(format!("the leader has returned no record at offset {}", end.offset));
        }
        Ok(if replay.is_loaded { end != before } else { end.offset >= stable_end })
    }

    fn publish(self: &Arc<Self>, replay: &mut Replay, revision: &mut u64) {
        let (registry, end) = (replay.registry.clone(), replay.end());
        let is_first = !std::mem::replace(&mut replay.is_loaded, true);
        *revision += 1;
        let lookups = LookupCache::default();
        let snapshot = Arc::new(RegistrySnapshot { registry, revision: *revision, lookups, end });
        let former = self.snapshot.swap(Some(snapshot.clone()));
        self.published.notify_waiters();
        let last_damage = |it: &RegistrySnapshot| it.registry.damaged_offsets().max();
        let offset = last_damage(&snapshot);
        if offset > former.as_deref().and_then(last_damage) {
            error!(offset, "a record of _schemas is damaged, or has the id of another schema");
        }
        if is_first && replay.leader_epoch.is_some() {
            let (versions, bytes) = (replay.registry.version_count(), replay.registry.bytes());
            info!(versions, bytes, "loaded the schema registry");
            self.check_for_loss(&snapshot, former.is_some());
        }
    }

    /// Compares a new replay with the abandoned ones. `is_same_topic` refers to the last of them.
    fn check_for_loss(self: &Arc<Self>, snapshot: &RegistrySnapshot, is_same_topic: bool) {
        let (mut status, topic_id) = (self.status.lock(), snapshot.end.topic_id);
        if !status.evidence.shows_loss(&snapshot.registry) {
            if status.lost_topic.take_if(|lost| Some(*lost) == topic_id).is_some() {
                status.deleted = None;
            }
        } else if is_same_topic || status.lost_topic == topic_id {
            tasks::spawn(self.clone().confirm_loss(topic_id));
        } else {
            tasks::spawn(self.clone().reserve_ids());
        }
    }

    /// A new leader may not have committed all of its log yet.
    async fn confirm_loss(self: Arc<Self>, topic_id: Option<[u8; 16]>) {
        let deadline = Instant::now() + LOSS_TIMEOUT;
        let latest = self.catch_up(deadline).await.ok().or_else(|| self.snapshot());
        let Some(latest) = latest.filter(|latest| latest.end.topic_id == topic_id) else { return };
        // Another node may have recorded the loss meanwhile, and then it reports it.
        if !self.status.lock().evidence.shows_loss(&latest.registry) {
            return;
        }
        error!("the topic _schemas has lost schemas; their ids will not be assigned again");
        self.status.lock().lost_topic = topic_id;
        self.reserve_ids().await;
    }

    async fn reserve_ids(self: Arc<Self>) {
        let deadline = Instant::now() + LOSS_TIMEOUT;
        if self.has_listeners
            && let Err(error) = self.change(&Change::ReserveIds, deadline, &|_| {}).await
        {
            warn!(%error, "cannot record the ids of lost schemas; a restart would forget them");
        }
    }

    fn note_outage(&self, cause: Option<String>) {
        let outage = &mut self.status.lock().outage;
        if let Some(cause) = &cause {
            debug!(cause, "cannot read the topic _schemas");
        }
        let since = outage.take().map_or_else(Instant::now, |(_, since)| since);
        *outage = cause.map(|cause| (cause, since));
    }
}

impl Replay {
    fn end(&self) -> LogEnd {
        let leader_epoch = self.leader_epoch.unwrap_or(LeaderEpoch::NONE).0;
        match self.topic_id {
            None => LogEnd::default(),
            topic_id => LogEnd { topic_id, leader_epoch, offset: self.registry.next_offset() },
        }
    }

    /// A leader's log only grows, so it is compared with the prefix only once.
    fn position(&self, placement: Placement) -> ReadPosition {
        let is_checked = self.leader_epoch == Some(placement.epoch);
        ReadPosition {
            offset: Offset(self.registry.next_offset()),
            last_epoch: self.last_epoch.filter(|_| !is_checked).unwrap_or(LeaderEpoch::NONE),
            waits: self.is_loaded && is_checked,
        }
    }

    fn apply(&mut self, chunk: &Chunk) -> Result<(), String> {
        let registry = &mut self.registry;
        registry.skip_to(chunk.log_start.0);
        let (mut pending, mut aborting) = (chunk.aborted.clone(), HashSet::new());
        for batch in Batches::new(&chunk.records) {
            let (base, end) = (batch.base_offset(), batch.next_offset());
            if end > chunk.stable_end {
                break;
            }
            batch.verify_crc().map_err(|error| format!("the batch at offset {base}: {error}"))?;
            aborting.extend(pending.extract_if(.., |it| it.0 < end).map(|it| it.1));
            // The limit is the same on all nodes, so that they have the same schemas.
            let read = each_entry(&batch, MIN_RECORD_LIMIT_BYTES, &mut |entry| match entry {
                LogEntry::Marker { producer, .. } => {
                    aborting.remove(&producer.id);
                    registry.pass(base.0);
                }
                LogEntry::Record { record, .. } => match record.transaction {
                    Some(producer) if aborting.contains(&producer.id) => {
                        registry.pass(record.offset.0);
                    }
                    _ => registry.replay(record.offset.0, record.key, record.value),
                },
            });
            if read.is_err() {
                // Its producer has sent it like this, so it counts as a damaged record.
                registry.replay(batch.last_offset().0, b"", Some(batch.bytes()));
            }
            registry.skip_to(end.0);
            self.last_epoch = Some(batch.leader_epoch());
        }
        Ok(())
    }
}
