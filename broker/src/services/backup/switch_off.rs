//! Lets the active controller end a switch-off of tiering once the leaders have cleared their
//! manifests. From then on, the topic is available without the store.

use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_cluster::configs::TopicTiering;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, PendingSwitchOff, TierPartition};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_tier::backup::check_owner;
use milena_tier::{TierError, load_manifest};
use tokio::time::sleep;

use crate::broker::Broker;

#[derive(Default)]
pub(super) struct SwitchOffWatch {
    /// How many of each topic's first partitions are known to be cleared.
    cleared_counts: OrdMap<PendingSwitchOff, usize>,
}

impl SwitchOffWatch {
    pub(super) async fn run(mut self, broker: &Broker, interval: Duration) {
        let local = &broker.controllers.local;
        loop {
            let image = broker.metadata.image_owned();
            let all: Vec<_> = PendingSwitchOff::all(&image).filter(|_| local.is_active()).collect();
            self.cleared_counts.retain(|pending, _| all.contains(pending));
            for pending in all {
                // The saves of the metadata report a store that fails.
                if self.is_over(broker, &image, pending).await == Ok(true) {
                    let _ =
                        local.call(move |controller, _| controller.end_switch_off(pending)).await;
                }
            }
            sleep(interval).await;
        }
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
