//! Removes the committed offsets of topics as they are deleted. Until then, they are not served for
//! a new topic with the same name, because its id differs.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_coordinators::group::{GroupCoordinator, GroupRequest};
use milena_protocol::codec::Text;
use milena_protocol::ids::PartitionIndex;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use tokio::sync::mpsc::UnboundedReceiver;

use super::shards::CoordinatorShards;

pub(super) fn spawn_job(
    groups: Arc<CoordinatorShards<GroupCoordinator>>,
    deletions: UnboundedReceiver<Vec<Text>>,
    jobs: &JobBoard,
) {
    let job = OffsetCleanup { groups, deletions, deleted: Vec::new(), failed: BTreeMap::new() };
    jobs.spawn(JobSpec::auxiliary("offset cleanup"), Box::new(job));
}

struct OffsetCleanup {
    groups: Arc<CoordinatorShards<GroupCoordinator>>,
    deletions: UnboundedReceiver<Vec<Text>>,
    /// The topics that were deleted since the last step.
    deleted: Vec<Text>,
    /// The topics whose offsets each coordinator has failed to remove.
    failed: BTreeMap<PartitionIndex, Vec<Text>>,
}

impl Job for OffsetCleanup {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let deleted = std::mem::take(&mut self.deleted);
            let mut earlier = std::mem::take(&mut self.failed);
            if deleted.is_empty() && earlier.is_empty() {
                return Ok(());
            }
            let mut failures = Vec::new();
            // A coordinator that cannot be loaded now removes the offsets when it loads.
            let shards = self.groups.all().await.shards;
            for shard in shards {
                let index = shard.partition().index();
                let mut topics = earlier.remove(&index).unwrap_or_default();
                topics.extend_from_slice(&deleted);
                if !topics.is_empty()
                    && let Err(code) = shard.call(GroupRequest::TopicsDeleted(topics.clone())).await
                {
                    let cause = format!("cannot remove the offsets of deleted topics ({code})");
                    failures.push(Failure::of_partition(self.groups.topic(), index, &cause));
                    self.failed.insert(index, topics);
                }
            }
            JobError::check(failures)
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            match self.deletions.recv().await {
                Some(topics) => self.deleted.extend(topics),
                None => std::future::pending().await,
            }
        })
    }
}
