//! Where the due records of a topic are copied to.

use milena_cluster::configs::queues::{ScheduleTargets, schedule_target};
use milena_cluster::controller::features::SHARE_VERSION;
use milena_cluster::metadata::image::{MetadataImage, TopicImage};
use milena_cluster::mirror::ledger::TopicLinkage;
use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;

/// A writable target. It differs once it is recreated or has more partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleTarget {
    pub topic: Text,
    pub id: Uuid,
    partitions: i32,
}

/// The target, or why the records must wait.
pub type ScheduleRoute = Result<ScheduleTarget, String>;

/// Returns `None` if the topic has no target, or is read-only: another cluster copies it then.
pub fn schedule_route(image: &MetadataImage, source: &TopicImage) -> Option<ScheduleRoute> {
    let target = schedule_target(image, source.name())?;
    write_rejection(image, source).is_none().then(|| route(image, source.name(), target))
}

fn route(image: &MetadataImage, source: &str, target: &str) -> ScheduleRoute {
    if image.feature(SHARE_VERSION) == 0 {
        return Err(format!("share groups are off, because {SHARE_VERSION} is 0"));
    }
    // The restore of a deleted topic can close a cycle.
    ScheduleTargets::default().check_acyclic(image, source, target)?;
    let target = image.topic(target).ok_or("the topic in milena.schedule.target does not exist")?;
    write_rejection(image, target).map_or(Ok(()), Err)?;
    let (id, partitions) = (target.id(), target.partition_count());
    Ok(ScheduleTarget { topic: target.name().clone(), id, partitions })
}

fn write_rejection(image: &MetadataImage, topic: &TopicImage) -> Option<String> {
    TopicLinkage::of(image, topic.id())?.rejection(topic.name())
}
