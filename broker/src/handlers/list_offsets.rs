//! ListOffsets (2), versions 1–11.
//!
//! Sentinels: −1 latest, −2 earliest, −3 the record with the largest timestamp, −4 earliest local,
//! −5 latest tiered, −6 earliest not yet tiered. Searches by timestamp cover both tiers, also for
//! −3, for which Kafka searches only the disk. Only leaders respond, except to the debugging
//! replica id. With that id and −4, a leader asks its followers after tiering is switched off.

use std::collections::HashSet;
use std::sync::Arc;

use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_replication::replicas::partition::Partition;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};
use crate::services::tiering::{TimestampSearch, Wanted};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const DEBUGGING_REPLICA: i32 = -2;

/// An offset with the timestamp and the leader epoch of its record.
type TimestampedOffset = (Timestamp, Offset, LeaderEpoch);
const NOT_FOUND: TimestampedOffset = (Timestamp::NONE, Offset::NONE, LeaderEpoch::NONE);

/// The result for a partition, or the search of its records that gives the result.
enum Lookup {
    Known(TimestampedOffset),
    Search(TimestampSearch),
}

/// Finds offsets by timestamp or sentinel.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let mut seen = HashSet::new();
    let mut doubled = HashSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition_index);
            if !seen.insert(key.clone()) {
                doubled.insert(key);
            }
        }
    }
    let mut topics: Vec<ListOffsetsTopicResponse> = Vec::with_capacity(request.topics.len());
    // Each search has the position of its response.
    let (mut searches, mut pending) = (Vec::new(), Vec::new());
    let is_debugging = request.replica_id.0 == DEBUGGING_REPLICA;
    let (operation, cluster) = (AclOperation::ClusterAction, AclResource::Cluster);
    let is_broker = is_debugging && broker.allows(&context, operation, cluster);
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let allowed = match is_broker {
            true => Ok(()),
            false => resolve::check(&broker, &context, AclOperation::Describe, &topic.name),
        };
        for requested in topic.partitions {
            let index = requested.partition_index;
            let key = (topic.name.clone(), index);
            let found = if let Err(code) = allowed {
                Err(code)
            } else if doubled.contains(&key) {
                // A partition that is named twice has one error.
                if !seen.remove(&key) {
                    continue;
                }
                Err(ErrorCode::INVALID_REQUEST)
            } else {
                let look = OffsetLookup {
                    broker: broker.clone(),
                    version: context.version,
                    committed_only: request.isolation_level == 1,
                    is_consumer: request.replica_id.0 == -1,
                    is_debugging,
                };
                look.find(&topic.name, &requested).and_then(|it| look.look_up(it, &requested))
            };
            let found = found.map(|lookup| match lookup {
                Lookup::Known(found) => found,
                Lookup::Search(search) => {
                    pending.push((topics.len(), partitions.len(), search.partition.clone()));
                    searches.push(search);
                    NOT_FOUND
                }
            });
            partitions.push(respond(index, found));
        }
        topics.push(ListOffsetsTopicResponse { name: topic.name, partitions });
    }
    let results = broker.tiering.search_all(searches).await;
    for ((topic, position, partition), result) in pending.into_iter().zip(results) {
        let found = match result {
            Ok(found) => {
                Ok(found.map_or(NOT_FOUND, |it| (it.timestamp, it.offset, it.leader_epoch)))
            }
            Err(error) => {
                error!(%partition, %error, "cannot search the log for a timestamp");
                Err(ErrorCode::KAFKA_STORAGE_ERROR)
            }
        };
        let response = &mut topics[topic].partitions[position];
        *response = respond(response.partition_index, found);
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

fn respond(
    partition_index: milena_protocol::ids::PartitionIndex,
    found: Result<TimestampedOffset, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let (error_code, (timestamp, offset, leader_epoch)) = match found {
        Ok(place) => (ErrorCode::NONE, place),
        Err(code) => (code, NOT_FOUND),
    };
    ListOffsetsPartitionResponse { partition_index, error_code, timestamp, offset, leader_epoch }
}

struct OffsetLookup {
    broker: Arc<Broker>,
    version: i16,
    committed_only: bool,
    is_consumer: bool,
    is_debugging: bool,
}

impl OffsetLookup {
    fn find(
        &self,
        topic: &milena_protocol::codec::Text,
        requested: &ListOffsetsPartition,
    ) -> Result<Arc<Partition>, ErrorCode> {
        // The first version that has the sentinel.
        let needs = match requested.timestamp.0 {
            MAX_TIMESTAMP => 7,
            EARLIEST_LOCAL => 8,
            LATEST_TIERED => 9,
            EARLIEST_PENDING_UPLOAD => 11,
            timestamp if timestamp < EARLIEST_PENDING_UPLOAD => i16::MAX,
            _ => 0,
        };
        if self.version < needs {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        let topic = resolve::existing_topic(&self.broker, TopicKey::Name(topic))?;
        if self.is_debugging {
            let partition = self.broker.replicas.hosting(&topic.id, requested.partition_index)?;
            // The leader relies on the start of a follower's disk, so it must not move any more.
            let may_move = partition.is_tiered() || partition.may_lack_records();
            if requested.timestamp.0 != EARLIEST_LOCAL || !may_move {
                partition.check_epoch(requested.current_leader_epoch)?;
                return Ok(partition);
            }
        }
        let epoch = requested.current_leader_epoch;
        self.broker.replicas.leading_in_epoch(&topic.id, requested.partition_index, epoch)
    }

    fn look_up(
        &self,
        partition: Arc<Partition>,
        requested: &ListOffsetsPartition,
    ) -> Result<Lookup, ErrorCode> {
        let offsets = partition.reader().offsets();
        let epoch = partition.epoch_at_end();
        let looks_back = matches!(requested.timestamp.0, EARLIEST | EARLIEST_LOCAL);
        if self.is_consumer && !looks_back && partition.is_catching_up() {
            // A new leader's high watermark may still be below the one that the previous leader
            // reported. Consumers must not see it go back (KIP-207).
            return Err(match self.version {
                ..5 => ErrorCode::LEADER_NOT_AVAILABLE,
                _ => ErrorCode::OFFSET_NOT_AVAILABLE,
            });
        }
        let upper = if !self.is_consumer {
            offsets.log_end_offset
        } else if self.committed_only {
            partition.last_stable_offset()
        } else {
            offsets.high_watermark
        };
        let at = |offset: Offset| {
            // The next record will have the leader's epoch.
            let is_written = offset < offsets.log_end_offset;
            let epoch = if is_written { partition.reader().epoch_at(offset) } else { epoch };
            (Timestamp::NONE, offset, epoch)
        };
        let tiering = &self.broker.tiering;
        Ok(Lookup::Known(match requested.timestamp.0 {
            LATEST => (Timestamp::NONE, upper, epoch),
            EARLIEST => at(offsets.log_start_offset),
            EARLIEST_LOCAL => at(offsets.local_start_offset),
            LATEST_TIERED => {
                let last = |(end, epoch): (Offset, _)| (Timestamp::NONE, end.plus(-1), epoch);
                tiering.tiered_end(&partition).map_or(NOT_FOUND, last)
            }
            EARLIEST_PENDING_UPLOAD => {
                let start = offsets.log_start_offset;
                let is_all_pending = partition.is_tiered() && start == offsets.local_start_offset;
                let end = tiering.tiered_end(&partition).map(|(end, _)| end.max(start));
                let first = end.or(is_all_pending.then_some(start));
                first.filter(|first| *first < offsets.log_end_offset).map_or(NOT_FOUND, at)
            }
            timestamp => {
                let wanted = match timestamp {
                    MAX_TIMESTAMP => Wanted::Largest,
                    _ => Wanted::AtLeast(Timestamp(timestamp)),
                };
                return Ok(Lookup::Search(TimestampSearch { partition, wanted, upper }));
            }
        }))
    }
}
