//! Commits and fetches the offsets of a group, retrying until its coordinator responds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use milena_protocol::api::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::step::MemberIdentity;
use crate::client::Client;
use crate::connection::Connection;
use crate::consumer::Key;
use crate::error::{ClientError, Refused};

/// The highest version that identifies topics by name; later ones use topic ids.
const LAST_VERSION_WITH_NAMES: i16 = 9;
/// How long a member with an outdated epoch waits for its next heartbeat.
const STALE_EPOCH_DELAY: Duration = Duration::from_secs(1);

/// The committed offset of a group in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub offset: Offset,
    /// The leader epoch of the last record read; −1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// The metadata string committed with the offset.
    pub metadata: String,
}

impl CommittedOffset {
    /// Creates an offset without leader epoch or metadata.
    pub fn at(offset: Offset) -> Self {
        Self { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() }
    }
}

/// Offsets by partition.
pub type Offsets = BTreeMap<Key, CommittedOffset>;

/// Commits the offsets of a group.
#[derive(Clone, Debug)]
pub struct OffsetCommitter {
    pub client: Client,
    pub group: String,
    pub instance_id: Option<String>,
    pub standing: watch::Receiver<MemberIdentity>,
}

impl OffsetCommitter {
    /// Commits offsets, retrying transient failures for up to the client's `time_limit`.
    ///
    /// # Errors
    /// When the coordinator does not respond or rejects the commit.
    pub async fn commit(mut self, offsets: Offsets) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let what = format!("the offsets of group {} were not committed", self.group);
        let time_limit = self.client.options().patience;
        let deadline = Instant::now() + time_limit;
        let mut backoff = Backoff::default();
        loop {
            let error = match self.try_commit(&offsets).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            // The coordinator has given the member a new epoch, which it learns with its next
            // heartbeat.
            let is_stale = error.code() == Some(ErrorCode::STALE_MEMBER_EPOCH);
            if !is_stale && !error.is_retriable() {
                return Err(error);
            }
            if Instant::now() >= deadline {
                let last = Some(error.to_string());
                return Err(ClientError::GaveUp { what, after: time_limit, last });
            }
            if is_stale {
                // The heartbeat response may already have arrived.
                let _ = timeout(STALE_EPOCH_DELAY, self.standing.changed()).await;
            } else {
                sleep(backoff.next_delay()).await;
            }
        }
    }

    async fn try_commit(&mut self, offsets: &Offsets) -> Result<(), ClientError> {
        let connection = self.client.coordinator(&self.group).await?.1;
        let standing = self.standing.borrow_and_update().clone();
        let request = OffsetCommitRequest {
            generation_id_or_member_epoch: standing.epoch,
            member_id: standing.member_id.as_str().into(),
            group_instance_id: self.instance_id.as_deref().map(Into::into),
            ..commit_request(&self.group, offsets)
        };
        check_response(&self.group, &send_commit(&connection, &request).await?)
    }
}

/// Builds a commit that names no member.
pub fn commit_request(group: &str, offsets: &Offsets) -> OffsetCommitRequest {
    OffsetCommitRequest { group_id: group.into(), topics: by_topic(offsets), ..Default::default() }
}

/// Sends a commit to the group's coordinator.
pub async fn send_commit(
    connection: &Connection,
    request: &OffsetCommitRequest,
) -> Result<OffsetCommitResponse, ClientError> {
    let version = connection.version_of::<OffsetCommitRequest>()?.min(LAST_VERSION_WITH_NAMES);
    connection.submit(request, version)?.wait().await
}

fn by_topic(offsets: &Offsets) -> Vec<OffsetCommitRequestTopic> {
    let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
    for ((topic, partition_index), committed) in offsets {
        let partition = OffsetCommitRequestPartition {
            partition_index: *partition_index,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            committed_metadata: Some(committed.metadata.as_str().into()),
        };
        match topics.last_mut().filter(|last| *last.name == **topic) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(OffsetCommitRequestTopic {
                name: (**topic).into(),
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    topics
}

/// Returns the first error in the response, preferring non-retriable errors over transient ones.
fn check_response(group: &str, response: &OffsetCommitResponse) -> Result<(), ClientError> {
    let codes = response
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.name, partition)));
    let rejected = codes.filter(|(_, partition)| !partition.error_code.is_none());
    let worst = rejected.min_by_key(|(_, partition)| partition.error_code.is_retriable());
    let Some((topic, partition)) = worst else { return Ok(()) };
    let rejected = Refused { code: partition.error_code, message: None };
    let place = format!("{topic} {}", partition.partition_index);
    Err(rejected.of(format!("committing the offset of {place} for group {group}")))
}

/// Fetches the committed offsets of a group. Partitions without one are left out. With `stable`,
/// waits for open transactions that may commit offsets.
///
/// # Errors
/// When the coordinator does not respond within the client's `timeout`, or rejects the request.
pub async fn fetch(
    client: &Client,
    group: &str,
    wanted: &[Key],
    stable: bool,
) -> Result<Offsets, ClientError> {
    let timeout = client.options().patience;
    let deadline = Instant::now() + timeout;
    let mut backoff = Backoff::default();
    loop {
        match try_fetch(client, group, Some(wanted), stable).await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => {
                sleep(backoff.next_delay()).await;
            }
            Err(error) if error.is_retriable() => {
                let what = format!("the offsets of group {group} did not arrive");
                let last = Some(error.to_string());
                return Err(ClientError::GaveUp { what, after: timeout, last });
            }
            settled => return settled,
        }
    }
}

/// Fetches committed offsets once: those of the `wanted` partitions, or all.
pub async fn try_fetch(
    client: &Client,
    group: &str,
    wanted: Option<&[Key]>,
    stable: bool,
) -> Result<Offsets, ClientError> {
    let connection = client.coordinator(group).await?.1;
    let version = connection.version_of::<OffsetFetchRequest>()?.min(LAST_VERSION_WITH_NAMES);
    let mut topics: BTreeMap<&str, Vec<PartitionIndex>> = BTreeMap::new();
    for (topic, partition) in wanted.unwrap_or_default() {
        topics.entry(topic).or_default().push(*partition);
    }
    let mut request = OffsetFetchRequest { require_stable: stable, ..Default::default() };
    if version >= 8 {
        let topics = topics.into_iter().map(|(name, partition_indexes)| OffsetFetchRequestTopics {
            name: name.into(),
            partition_indexes,
            ..Default::default()
        });
        request.groups = vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            topics: wanted.map(|_| topics.collect()),
            ..Default::default()
        }];
    } else {
        let topics = topics.into_iter().map(|(name, partition_indexes)| OffsetFetchRequestTopic {
            name: name.into(),
            partition_indexes,
        });
        request.group_id = group.into();
        request.topics = wanted.map(|_| topics.collect());
        // Versions before 7 cannot wait for transactions.
        request.require_stable &= version >= 7;
    }
    let response = connection.submit(&request, version)?.wait().await?;
    read(group, &response)
}

fn read(group: &str, response: &OffsetFetchResponse) -> Result<Offsets, ClientError> {
    let check = |code| {
        Refused::check(code, None)
            .map_err(|rejected| rejected.of(format!("the offsets of group {group}")))
    };
    check(response.error_code)?;
    let mut offsets = Offsets::new();
    for topic in &response.topics {
        let name: Arc<str> = (*topic.name).into();
        for found in &topic.partitions {
            check(found.error_code)?;
            let committed = CommittedOffset {
                offset: found.committed_offset,
                leader_epoch: found.committed_leader_epoch,
                metadata: found.metadata.as_deref().unwrap_or_default().to_owned(),
            };
            offsets.insert((Arc::clone(&name), found.partition_index), committed);
        }
    }
    for reply in &response.groups {
        check(reply.error_code)?;
        for topic in &reply.topics {
            let name: Arc<str> = (*topic.name).into();
            for found in &topic.partitions {
                check(found.error_code)?;
                let committed = CommittedOffset {
                    offset: found.committed_offset,
                    leader_epoch: found.committed_leader_epoch,
                    metadata: found.metadata.as_deref().unwrap_or_default().to_owned(),
                };
                offsets.insert((Arc::clone(&name), found.partition_index), committed);
            }
        }
    }
    offsets.retain(|_, committed| committed.offset != Offset::NONE);
    Ok(offsets)
}
