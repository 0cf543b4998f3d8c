//! State shared by all share partitions of a broker.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use milena_cluster::configs::{ConfigResolver, RemovalUndo, StaticValues};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::ClockReading;
use milena_coordinators::group::Setback;
use milena_coordinators::losses::SETBACK;
use milena_coordinators::share::partition::ShareSettings;
use milena_coordinators::share::state::{
    RemovalWindow, SharePartitionKey, ShareStateChange, ShareStateSummary,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::partition::TopicPartition;
use milena_replication::replicas::partition::Partition;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::clock::{SteadyClock, WallClock};

use super::copies::CopyBudget;
use super::dead_letter_writer::DeadLetterWriter;
use super::drops::DropCounts;
use super::excerpts::ExcerptCache;
use super::persister::SharePersister;
use crate::coordinators::Setbacks;
use crate::services::tiering::Tiering;

pub struct ShareContext {
    pub node: NodeId,
    /// The broker's configuration at start.
    pub static_values: StaticValues,
    /// The metadata in effect.
    pub metadata: Arc<MetadataCache>,
    /// Reads both tiers of a log.
    pub tiering: Arc<Tiering>,
    /// Reads and writes the states.
    pub states: Arc<SharePersister>,
    pub letters: DeadLetterWriter,
    pub(super) setbacks: Arc<Setbacks>,
    /// The clock of the state machines.
    pub clock: SteadyClock,
    /// The clock of the log's timestamps.
    pub wall_clock: WallClock,
    /// The estimated size of all indexes of keys and delivery times.
    pub index_bytes: AtomicUsize,
    pub(super) excerpts: ExcerptCache,
    pub(super) copies: CopyBudget,
    pub(super) drops: DropCounts,
}

impl ShareContext {
    /// Stores a change once the records that it describes are on this broker's disk. After a power
    /// cut, the group would otherwise skip the records that get their offsets.
    pub(super) async fn store(
        &self,
        key: &SharePartitionKey,
        partition: &Partition,
        change: ShareStateChange,
    ) -> Result<(), ErrorCode> {
        if let Some(end) = change.batches.last().map(|batch| batch.span().end).max(change.start) {
            partition.sync_below(end.min(partition.reader().offsets().log_end_offset)).await?;
        }
        let (losses, removals) = (self.drops.losses(key), self.removal_window(partition));
        self.states.write(key, ShareStateChange { losses, removals, ..change }).await
    }

    fn removal_window(&self, partition: &Partition) -> Option<RemovalWindow> {
        let undo = RemovalUndo::of(&self.resolver(&self.metadata.image()), partition.topic());
        RemovalWindow::new(undo, partition.reader().offsets().log_start_offset)
    }

    /// Reads the summary of a share partition that this broker leads, and reports its losses.
    pub(super) async fn restore_losses(
        &self,
        key: &SharePartitionKey,
        partition: &Partition,
    ) -> Result<ShareStateSummary, ErrorCode> {
        let stored = self.states.read_head(key, partition.leader_epoch()).await?;
        self.drops.restore(key, &stored.losses);
        if let Some(loss) = stored.losses.iter().find(|loss| loss.kind == SETBACK) {
            let partition = TopicPartition::new(partition.topic().clone(), key.partition);
            let (group, to) = (key.group.clone(), Offset(loss.value));
            self.setbacks.restore(Setback { group, partition, to, at: loss.at });
        }
        Ok(stored.summary())
    }

    pub fn resolver<'a>(&'a self, image: &'a MetadataImage) -> ConfigResolver<'a> {
        ConfigResolver { node: self.node, static_values: &self.static_values, image }
    }

    pub fn now(&self) -> ClockReading {
        // In this order, so that a pause between the two makes no record early.
        let wall = self.wall_clock.now();
        ClockReading { instant: self.clock.now(), wall }
    }

    /// The settings of a group, with those that depend on the topic.
    pub fn partition_settings(&self, key: &SharePartitionKey) -> ShareSettings {
        let image = self.metadata.image();
        let resolver = self.resolver(&image);
        let settings = ShareSettings::of(&resolver, &key.group);
        let topic = image.topic_by_id(key.topic_id);
        topic.map_or(settings, |topic| settings.for_topic(&resolver, topic.name()))
    }

    pub fn settings(&self, group: &str) -> ShareSettings {
        ShareSettings::of(&self.resolver(&self.metadata.image()), group)
    }
}
