//! Drives the checks of group positions that follow a change of partitions: committed offsets are
//! compared with the logs of new leaders, and share groups get states for added partitions.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use milena_coordinators::group::{
    GroupCoordinator, GroupRequest, OffsetCheck, Reply, UncheckedPositions,
};
use milena_protocol::api::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicPartition;
use milena_runtime::jobs::{Job, JobBoard, JobSpec, Step, Wake};
use tokio::time::sleep;

use super::epoch_ends::{EpochEnds, EpochQuery};
use super::shard::CoordinatorShard;
use super::shards::CoordinatorShards;

/// The delay after a change of the metadata, so that one check covers many changes.
const SETTLING: Duration = Duration::from_millis(500);
/// The pause while checks wait for a leader or a coordinator, whose absence health reports anyway.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

type GroupShard = Arc<CoordinatorShard<GroupCoordinator>>;

pub struct PositionChecks {
    pub(super) groups: Arc<CoordinatorShards<GroupCoordinator>>,
    pub ends: EpochEnds,
}

impl PositionChecks {
    /// Fetches a group's offsets, after the checks that they need. An offset whose leader does not
    /// respond is returned as it is, because the client may need only the others.
    pub async fn fetch(
        &self,
        request: OffsetFetchRequestGroup,
        is_stable: bool,
    ) -> Result<OffsetFetchResponseGroup, ErrorCode> {
        let shard = self.groups.of_key(&request.group_id).await?;
        let reply = match shard.call(GroupRequest::FetchChecked(request.clone(), is_stable)).await?
        {
            Reply::Unchecked(unchecked) => {
                self.check_offsets(&shard, unchecked.offsets).await?;
                shard.call(GroupRequest::Fetch(request, is_stable)).await?
            }
            reply => reply,
        };
        Ok(reply.try_into().expect("a coordinator responds to the request that it got"))
    }

    pub(super) fn spawn_job(self: Arc<Self>, jobs: &JobBoard) {
        let job = PositionJob { checks: self, seen_at: Offset::NONE, checked: None };
        jobs.spawn(JobSpec::auxiliary("position checks"), Box::new(job));
    }

    /// Returns whether the coordinator had nothing to check.
    async fn check_shard(&self, shard: &GroupShard) -> Result<bool, ErrorCode> {
        let reply = shard.call(GroupRequest::ListUnchecked).await?;
        let UncheckedPositions { offsets, share_groups, setbacks } =
            reply.try_into().expect("a coordinator responds to the request that it got");
        setbacks.into_iter().for_each(|it| self.ends.resources.setbacks.restore(it));
        let is_idle = offsets.is_empty() && share_groups.is_empty();
        self.check_offsets(shard, offsets).await?;
        for group in share_groups {
            shard.call(GroupRequest::StartAddedPartitions(group)).await?;
        }
        Ok(is_idle)
    }

    async fn check_offsets(
        &self,
        shard: &GroupShard,
        checks: Vec<OffsetCheck>,
    ) -> Result<(), ErrorCode> {
        let query = |it: &OffsetCheck| EpochQuery {
            partition: it.partition,
            epoch: it.reached_in,
            leader_epoch: it.leader_epoch,
        };
        let queries = checks.iter().map(query).collect();
        let ends = self.ends.find(queries).await;
        let with_end = |check: OffsetCheck| ends.get(&query(&check)).map(|end| (check, *end));
        let finished: Vec<_> = checks.into_iter().filter_map(with_end).collect();
        if !finished.is_empty()
            && let Reply::Lost(lost) = shard.call(GroupRequest::FinishChecks(finished)).await?
        {
            for (check, end) in lost {
                let partition = TopicPartition::new(check.topic, check.partition.partition);
                self.ends.resources.setbacks.note(&check.group, partition, end..check.offset);
            }
        }
        Ok(())
    }
}

struct PositionJob {
    checks: Arc<PositionChecks>,
    /// The metadata offset of the last step.
    seen_at: Offset,
    /// A hash of all partitions' leader epochs, once nothing is left to check in those.
    checked: Option<u64>,
}

impl Job for PositionJob {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            sleep(SETTLING).await;
            let image = self.checks.ends.resources.metadata.image_owned();
            let mut hasher = DefaultHasher::new();
            for topic in image.topics() {
                topic
                    .partitions()
                    .for_each(|(_, it)| (topic.id(), it.leader_epoch).hash(&mut hasher));
            }
            let epochs = Some(hasher.finish());
            self.seen_at = image.offset();
            if self.checked != epochs {
                let all = self.checks.groups.all().await;
                let mut is_complete = all.missing.is_none();
                for shard in &all.shards {
                    is_complete &= self.checks.check_shard(shard).await == Ok(true);
                }
                self.checked = epochs.filter(|_| is_complete);
            }
            Ok(())
        })
    }

    fn pause(&self) -> Option<Duration> {
        self.checked.is_none().then_some(RETRY_PAUSE)
    }

    fn woken(&mut self) -> Wake<'_> {
        let (metadata, seen_at) = (&self.checks.ends.resources.metadata, self.seen_at);
        Box::pin(metadata.until(move |image| image.offset() > seen_at))
    }
}
