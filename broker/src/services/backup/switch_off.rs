//! Lets the active controller end a switch-off of tiering once the leaders have cleared their
//! manifests. From then on, the topic is available without the store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::TopicTiering;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, PendingSwitchOff, TierPartition};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_runtime::jobs::{Failure, Job, JobError, Step};
use milena_tier::backup::check_owner;
use milena_tier::{TierError, load_manifest};

use super::metadata::controller_interval;
use crate::broker::Broker;

pub(super) struct SwitchOffWatch {
    broker: Arc<Broker>,
    /// How many of each topic's first partitions are known to be cleared.
    cleared_counts: BTreeMap<PendingSwitchOff, usize>,
}

impl Job for SwitchOffWatch {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.end_switch_offs())
    }

    fn pause(&self) -> Option<Duration> {
        Some(controller_interval(&self.broker))
    }
}

impl SwitchOffWatch {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self { broker: broker.clone(), cleared_counts: BTreeMap::new() }
    }

    async fn end_switch_offs(&mut self) -> Result<(), JobError> {
        let broker = Arc::clone(&self.broker);
        let (local, mut failures) = (&broker.controllers.local, Vec::new());
        let image = broker.metadata.image_owned();
        let all: Vec<_> = PendingSwitchOff::all(&image).filter(|_| local.is_active()).collect();
        self.cleared_counts.retain(|pending, _| all.contains(pending));
        for pending in all {
            match self.is_over(&broker, &image, pending).await {
                Ok(true) => {
                    let _ =
                        local.call(move |controller, _| controller.end_switch_off(pending)).await;
                }
                Ok(false) => {}
                Err(error) => {
                    let topic = image.topic_by_id(pending.topic_id);
                    failures.extend(topic.map(|topic| Failure::of_topic(topic.name(), &error)));
                }
            }
        }
        JobError::check(failures)
    }

    async fn is_over(
        &mut self,
        broker: &Broker,
        image: &MetadataImage,
        pending: PendingSwitchOff,
    ) -> Result<bool, TierError> {
        let Some(topic) = image.topic_by_id(pending.topic_id) else { return Ok(true) };
        if TopicTiering::of(&broker.resolver(image), topic.name()).is_some() {
            return Ok(true);
        }
        let (Some(store), Some(owner)) = (broker.tiering.store(), BucketOwner::of(image)) else {
            return Ok(false);
        };
        check_owner(&*store, owner).await?;
        let (cleared, count) =
            (self.cleared_counts.entry(pending).or_default(), topic.partitions().count());
        while *cleared < count {
            let index = PartitionIndex(*cleared as i32);
            let partition = TierPartition { topic_id: pending.topic_id, index };
            let manifest = load_manifest(&*store, partition, None).await?;
            if manifest.is_some_and(|it| it.end_offset > Offset::ZERO) {
                return Ok(false);
            }
            *cleared += 1;
        }
        Ok(true)
    }
}
