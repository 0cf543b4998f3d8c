//! Offset resets of consumer groups and share groups, in two steps so that they can be previewed.

use std::collections::BTreeMap;

use milena_client::admin::{Admin, DescribedGroup, TopicPartition};
use milena_client::{ClientError, Refused};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::time::{Instant, sleep};

use super::description::SHARE;
use super::lag;
use crate::brokers::RETRY_INTERVAL;
use crate::offsets::{Positions, ShorterPartitions, resolve};

#[derive(Clone, Copy, Debug)]
pub struct ResetRequest<'a> {
    pub group: &'a str,
    /// The group as [`super::find`] describes it; `None` if it does not exist and will be created.
    pub existing: Option<&'a DescribedGroup>,
    /// Whether the caller means a share group. An existing share group is one anyway.
    pub is_share: bool,
    pub topic: &'a str,
    pub positions: &'a Positions,
}

/// The offsets that a reset will commit.
#[derive(Clone, Debug)]
pub struct ResetPlan {
    group: String,
    topic: String,
    /// Whether it sets the start offsets of a share group.
    pub is_share: bool,
    has_members: bool,
    /// The changes, ordered by partition.
    pub resets: Vec<PartitionReset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionReset {
    pub partition: PartitionIndex,
    /// The committed offset before the reset, if there is one.
    pub previous: Option<Offset>,
    /// The new offset, which is within the log.
    pub next: Offset,
}

/// Computes the new offsets without changing anything.
///
/// # Errors
/// When a partition does not exist or has no leader, an offset is beyond the end, or there is no
/// offset to shift from.
pub async fn plan(admin: &Admin, request: ResetRequest<'_>) -> Result<ResetPlan, ClientError> {
    let ResetRequest { group, existing, is_share, topic, positions } = request;
    let described = admin.describe_topic(topic).await?;
    let mut committed = BTreeMap::new();
    if let Some(existing) = existing {
        let offsets = lag::committed(admin, existing).await?;
        committed.extend(offsets.into_iter().filter_map(|it| Some((it.partition, it.committed?))));
    }
    let mut resets = Vec::new();
    let offsets = resolve(admin, &described, positions, &committed, ShorterPartitions::Any).await?;
    for (partition, next) in offsets {
        let previous = committed.get(&(topic.to_owned(), partition)).copied();
        resets.push(PartitionReset { partition, previous, next: next? });
    }
    Ok(ResetPlan {
        group: group.to_owned(),
        topic: topic.to_owned(),
        is_share: is_share || existing.is_some_and(|group| group.kind == SHARE),
        has_members: existing.is_some_and(|group| !group.members.is_empty()),
        resets,
    })
}

impl ResetPlan {
    /// Checks that the group had no members when the plan was made.
    ///
    /// # Errors
    /// NON_EMPTY_GROUP.
    pub fn check_inactive(&self) -> Result<(), ClientError> {
        if self.has_members { Err(self.not_empty()) } else { Ok(()) }
    }

    /// Commits the offsets, retrying while the coordinator is not ready. In a new cluster, its
    /// internal topic has only just been created.
    ///
    /// # Errors
    /// When the group has members, or the coordinator does not respond or rejects a partition.
    pub async fn apply(&self, admin: &Admin) -> Result<(), ClientError> {
        self.check_inactive()?;
        let offsets: BTreeMap<TopicPartition, Offset> =
            self.resets.iter().map(|it| ((self.topic.clone(), it.partition), it.next)).collect();
        let deadline = Instant::now() + admin.client().options().patience;
        loop {
            let sent_at = Instant::now();
            let Err(error) = self.commit(admin, &offsets).await else { return Ok(()) };
            // A member has joined since the plan was made.
            if let Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::NON_EMPTY_GROUP) = error.code() {
                return Err(self.not_empty());
            }
            // Give up if another attempt as slow as this one would miss the deadline.
            if !error.is_retriable() || Instant::now() + sent_at.elapsed() >= deadline {
                return Err(error);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn commit(
        &self,
        admin: &Admin,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        let group = &self.group;
        let results = match self.is_share {
            true => admin.set_share_group_offsets(group, offsets).await?,
            false => admin.set_group_offsets(group, offsets).await?,
        };
        let committed = results.iter().filter(|(_, result)| result.is_ok()).count();
        for ((topic, index), result) in results {
            result.map_err(|refused| match committed {
                0 => refused.of(format!("group {group}")),
                _ => refused.of(format!("group {group}, {topic}-{index} ({committed} were reset)")),
            })?;
        }
        Ok(())
    }

    fn not_empty(&self) -> ClientError {
        let message = format!("group {} has members; stop its consumers first", self.group);
        Refused { code: ErrorCode::NON_EMPTY_GROUP, message: Some(message) }.of("the reset")
    }
}
