//! The share partitions on this broker: loaded when a member first requests them, and dropped when
//! the group has no member here. One with an index of keys or delivery times stays a while longer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{Growth, GrowthGate as _};
use milena_coordinators::share::partition::{
    AppendTimes, ClosedRecords, ShareInput, SharePartition,
};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Uuid};
use milena_replication::replicas::partition::Partition;
use milena_reports::health::HeldLetters;
use milena_runtime::limits::state_budget::StateMeter;
use milena_runtime::system::tasks;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::context::ShareContext;
use super::load::load;
use super::partition::LiveSharePartition;

/// The pause before the state of a share partition is read again after an error.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The most share partitions whose isolation of closed records outlasts their members.
const MAX_ISOLATIONS: usize = 10_000;
/// The memory of a loaded share partition with its task, without the records in flight.
const LOADED_BYTES: usize = 4096;

pub struct SharePartitions {
    context: Arc<ShareContext>,
    table: Mutex<ShareTable>,
    /// Signals that a share partition has loaded or failed to load.
    settled: Notify,
}

#[derive(Default)]
struct ShareTable {
    entries: BTreeMap<SharePartitionKey, ShareEntry>,
    /// The number of holds of each group that has any.
    groups: BTreeMap<Text, usize>,
    /// What was known of the log when the last member of a group with a delivery delay left.
    /// Otherwise the delay would start again, and brief members would never get a record.
    append_times: BTreeMap<SharePartitionKey, (LeaderEpoch, AppendTimes)>,
    /// The records with which members had closed when the last one left. The only worker of a group
    /// would otherwise get the same response after each restart.
    closed: BTreeMap<SharePartitionKey, ClosedRecords>,
}

/// Keeps the share partitions of a group loaded. Dropping it releases no records.
pub struct GroupHold {
    partitions: Arc<SharePartitions>,
    group: Text,
}

impl Drop for GroupHold {
    fn drop(&mut self) {
        self.partitions.release(&self.group);
    }
}

enum ShareEntry {
    /// Its state is being read.
    Loading,
    /// Its state could not be read; it may be tried again from then on.
    Failed(ErrorCode, Instant),
    /// It is served.
    Live(Arc<LiveSharePartition>),
}

impl ShareEntry {
    fn live(&self) -> Option<Arc<LiveSharePartition>> {
        match self {
            Self::Live(live) => Some(Arc::clone(live)),
            Self::Loading | Self::Failed(..) => None,
        }
    }
}

impl SharePartitions {
    pub fn new(context: ShareContext) -> Self {
        Self { context: Arc::new(context), table: Mutex::default(), settled: Notify::new() }
    }

    pub fn context(&self) -> &ShareContext {
        &self.context
    }

    /// Waits until a loading share partition is ready or has failed. Only events after the call
    /// count.
    pub fn settled(&self) -> tokio::sync::futures::Notified<'_> {
        self.settled.notified()
    }

    /// A share partition that is served, if it is.
    pub fn find(&self, key: &SharePartitionKey) -> Option<Arc<LiveSharePartition>> {
        match self.table.lock().entries.get(key) {
            Some(ShareEntry::Live(live)) if live.is_current() => Some(Arc::clone(live)),
            _ => None,
        }
    }

    /// The share partition of a group that has members here; none while its state is being read.
    ///
    /// # Errors
    /// Why its state could not be read a moment ago, or COORDINATOR_NOT_AVAILABLE while the node
    /// has no memory for it.
    pub fn open(
        self: &Arc<Self>,
        key: &SharePartitionKey,
        partition: &Arc<Partition>,
    ) -> Result<Option<Arc<LiveSharePartition>>, ErrorCode> {
        let mut table = self.table.lock();
        match table.entries.get(key) {
            Some(ShareEntry::Loading) => return Ok(None),
            Some(ShareEntry::Failed(code, until)) if Instant::now() < *until => return Err(*code),
            Some(ShareEntry::Live(live)) if live.is_current() => {
                return Ok((!live.is_resuming()).then(|| Arc::clone(live)));
            }
            _ => {}
        }
        let (growth, state) = (self.context.states.growth(), ClientState::SharePartitions);
        let admitted = growth.gate(None).admit(state, Growth::Ongoing, LOADED_BYTES);
        admitted.map_err(|_| ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
        let meter = growth.budget(state).meter();
        meter.set(LOADED_BYTES);
        table.entries.insert(key.clone(), ShareEntry::Loading);
        drop(table);
        tasks::spawn(Arc::clone(self).serve(key.clone(), Arc::clone(partition), meter));
        Ok(None)
    }

    /// Steps or loads a share partition whose start offset the log has passed, which counts the
    /// deleted records and stores the new start. Also loads one whose start needs a check, and
    /// reports the stored losses of one that is not loaded.
    pub async fn count_deletions(self: &Arc<Self>, key: SharePartitionKey, led: Arc<Partition>) {
        let offsets = led.reader().offsets();
        let (log_start, epoch) = (offsets.log_start_offset, led.leader_epoch());
        // The source of a mirror counts its own.
        if led.is_mirror() {
            return;
        }
        if let Some(live) = self.find(&key) {
            if live.inspect(|it| it.start()) < log_start {
                live.refresh().await;
            }
        } else if let Ok(stored) = self.context.restore_losses(&key, &led).await
            && stored.needs_load(
                epoch,
                log_start..offsets.log_end_offset,
                &self.context.metadata.image(),
            )
        {
            // After an error, the stored start stays behind, and this is called again.
            let _ = self.open(&key, &led);
        }
    }

    /// Loads a share partition and serves it until it is no longer needed.
    async fn serve(
        self: Arc<Self>,
        key: SharePartitionKey,
        partition: Arc<Partition>,
        _meter: StateMeter,
    ) {
        let epoch = partition.leader_epoch();
        let known = self.table.lock().append_times.get(&key).cloned();
        let times = known.filter(|(known_in, _)| *known_in == epoch).map(|(_, times)| times);
        let loaded = load(&self.context, &key, &partition, epoch, times.unwrap_or_default()).await;
        let live = {
            let mut table = self.table.lock();
            let entry = table.entries.get(&key);
            assert!(matches!(entry, Some(ShareEntry::Loading)), "a share partition loads twice");
            let is_wanted = table.groups.contains_key(&key.group);
            match loaded {
                Ok((mut machine, mark)) => {
                    machine.resume_isolation(table.closed.get(&key).cloned().unwrap_or_default());
                    let context = Arc::clone(&self.context);
                    let led = (partition, epoch);
                    let live = LiveSharePartition::new(
                        key.clone(),
                        led,
                        context,
                        (machine, mark),
                        is_wanted,
                    );
                    let live = Arc::new(live);
                    table.entries.insert(key.clone(), ShareEntry::Live(Arc::clone(&live)));
                    Some(live)
                }
                Err(code) => {
                    debug!(share_partition = %key, %code, "the state cannot be read");
                    table.entries.remove(&key);
                    if is_wanted {
                        let failed = ShareEntry::Failed(code, Instant::now() + RETRY_AFTER);
                        table.entries.insert(key.clone(), failed);
                    }
                    None
                }
            }
        };
        self.settled.notify_waiters();
        let Some(live) = live else { return };
        loop {
            live.run().await;
            if live.linger().await {
                self.settled.notify_waiters();
            }
            let mut table = self.table.lock();
            // A member may have come since.
            if live.is_over() || !live.is_current() {
                let entry = table.entries.get(&key);
                if matches!(entry, Some(ShareEntry::Live(known)) if Arc::ptr_eq(known, &live)) {
                    table.entries.remove(&key);
                }
                return;
            }
        }
    }

    /// Keeps the share partitions of a group for one of its members.
    pub fn hold(self: &Arc<Self>, group: &Text) -> GroupHold {
        let mut table = self.table.lock();
        let holds = table.groups.entry(group.clone()).or_default();
        *holds += 1;
        if *holds == 1 {
            table.of_group(group).iter().for_each(|live| live.want(true));
        }
        GroupHold { partitions: Arc::clone(self), group: group.clone() }
    }

    fn release(&self, group: &Text) {
        let mut table = self.table.lock();
        if let Some(holds) = table.groups.get_mut(group).filter(|holds| **holds > 1) {
            *holds -= 1;
            return;
        }
        table.groups.remove(group);
        for live in table.of_group(group) {
            table.append_times.extend(live.append_times().map(|times| (live.key().clone(), times)));
            table.keep_closed(live.key(), live.inspect(SharePartition::closed_records));
            live.want(false);
        }
        table.append_times.retain(|key, (epoch, _)| self.is_delayed_in(key, *epoch));
        table
            .entries
            .retain(|key, it| key.group != *group || !matches!(it, ShareEntry::Failed(..)));
    }

    /// Passes an input to each share partition of a group.
    pub(super) fn step_all(&self, group: &Text, input: &ShareInput) {
        let all = self.table.lock().of_group(group);
        all.iter().for_each(|live| drop(live.step(input.clone())));
    }

    /// Whether the group has a delivery delay, and the leader epoch has not ended.
    fn is_delayed_in(&self, key: &SharePartitionKey, epoch: LeaderEpoch) -> bool {
        let image = self.context.metadata.image_owned();
        image.partition(key.topic_id, key.partition).is_some_and(|it| it.leader_epoch <= epoch)
            && !self.context.settings(&key.group).delay.is_zero()
    }

    pub(super) fn all_live(&self) -> Vec<Arc<LiveSharePartition>> {
        self.table.lock().entries.values().filter_map(ShareEntry::live).collect()
    }

    /// The groups whose dead letters cannot be written.
    #[must_use]
    pub fn held_letters(&self) -> BTreeMap<String, HeldLetters> {
        let mut groups: BTreeMap<String, HeldLetters> = BTreeMap::new();
        for live in self.all_live() {
            if let Some(held) = live.held_letters() {
                let group = groups.entry(live.key().group.to_string()).or_default();
                group.records += held.records;
                group.why = held.why;
            }
        }
        groups
    }

    /// Whether an HTTP worker holds a record of the group.
    pub fn has_receipts(&self, group: &Text) -> bool {
        let all = self.table.lock().of_group(group);
        all.iter().any(|live| live.has_receipts())
    }
}

impl ShareTable {
    fn keep_closed(&mut self, key: &SharePartitionKey, closed: ClosedRecords) {
        self.closed.remove(key);
        if closed.is_empty() {
            return;
        }
        if self.closed.len() >= MAX_ISOLATIONS {
            self.closed.pop_first();
        }
        self.closed.insert(key.clone(), closed);
    }

    fn of_group(&self, group: &Text) -> Vec<Arc<LiveSharePartition>> {
        let first = SharePartitionKey {
            group: group.clone(),
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(i32::MIN),
        };
        let of_group = self.entries.range(first..).take_while(|(key, _)| key.group == *group);
        of_group.filter_map(|(_, entry)| entry.live()).collect()
    }
}
