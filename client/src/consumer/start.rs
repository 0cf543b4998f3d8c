//! Looks up where to start reading: the offsets of several partitions in one request to their
//! leader.
//!
//! Some starts take two lookups. The end offset always comes first, so that records written between
//! the two are read and not skipped.

use std::collections::HashMap;

use milena_protocol::api::list_offsets::ListOffsetsRequest;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::options::Start;
use super::place::Key;
use crate::client::Client;
use crate::error::ClientError;
use crate::offsets::{self, Isolation, OffsetSpec, missing, read};

/// A partition whose starting offset is looked up.
#[derive(Clone, Debug)]
pub struct StartLookup {
    pub key: Key,
    pub start: Start,
    pub epoch: LeaderEpoch,
    /// The number of the assignment that requested it.
    pub generation: u64,
}

/// The starting offset found for each partition.
pub type ResolvedStarts = Vec<(StartLookup, Result<Offset, ClientError>)>;

/// Looks up the starting offsets of several partitions at one leader.
pub async fn resolve_starts(
    client: Client,
    isolation: Isolation,
    node_id: NodeId,
    sought: Vec<StartLookup>,
) -> ResolvedStarts {
    let first: Vec<(&StartLookup, OffsetSpec)> =
        sought.iter().map(|sought| (sought, first(sought.start))).collect();
    let found = list_offsets(&client, isolation, node_id, &first).await;
    let behind: Vec<(&StartLookup, OffsetSpec)> = sought
        .iter()
        .filter_map(|sought| Some((sought, second(sought.start)?)))
        .filter(|(sought, _)| matches!(found.get(&sought.key), Some(Ok(_))))
        .collect();
    let mut also = list_offsets(&client, isolation, node_id, &behind).await;
    let mut found = found;
    let outcome = |sought: StartLookup| {
        let first = found.remove(&sought.key).unwrap_or_else(|| Err(on_no_response(&sought)));
        let second = also.remove(&sought.key).transpose();
        let offset = first.and_then(|first| Ok(place(sought.start, first, second?)));
        (sought, offset)
    };
    sought.into_iter().map(outcome).collect()
}

/// Returns the first lookup for a start.
fn first(start: Start) -> OffsetSpec {
    match start {
        Start::Beginning | Start::Offset(_) => OffsetSpec::Earliest,
        Start::End | Start::BeforeEnd(_) | Start::Time(_) => OffsetSpec::Latest,
    }
}

/// Returns the second lookup, if the start needs one.
fn second(start: Start) -> Option<OffsetSpec> {
    match start {
        Start::Beginning | Start::End => None,
        Start::Offset(_) => Some(OffsetSpec::Latest),
        Start::BeforeEnd(_) => Some(OffsetSpec::Earliest),
        Start::Time(timestamp) => Some(OffsetSpec::Time(timestamp)),
    }
}

/// Computes the starting offset from the results of both lookups.
fn place(start: Start, first: Offset, second: Option<Offset>) -> Offset {
    match (start, second) {
        // An offset is looked up only if it was outside of the log. The nearest one skips nothing.
        (Start::Offset(offset), Some(latest)) => offset.min(latest).max(first),
        (Start::BeforeEnd(count), Some(earliest)) => {
            Offset(first.0.saturating_sub_unsigned(count)).max(earliest)
        }
        // If no record is that late yet, the next one may be.
        (Start::Time(_), Some(found)) if found != Offset::NONE => found,
        _ => first,
    }
}

fn on_no_response(sought: &StartLookup) -> ClientError {
    missing().of(format!("offsets of {} {}", sought.key.0, sought.key.1))
}

async fn list_offsets(
    client: &Client,
    isolation: Isolation,
    node_id: NodeId,
    requested: &[(&StartLookup, OffsetSpec)],
) -> HashMap<Key, Result<Offset, ClientError>> {
    if requested.is_empty() {
        return HashMap::new();
    }
    let request = request(isolation, requested);
    let response = async { client.broker(node_id).await?.ask(&request).await }.await;
    let outcome = |sought: &StartLookup| {
        let response = response.as_ref().map_err(Clone::clone)?;
        let topics = response.topics.iter().filter(|topic| *topic.name == *sought.key.0);
        let mut responses = topics.flat_map(|topic| &topic.partitions);
        let reply = responses.find(|reply| reply.partition_index == sought.key.1);
        let reply = reply.ok_or_else(|| on_no_response(sought))?;
        Ok(read(&sought.key.0, reply)?.offset)
    };
    requested.iter().map(|(sought, _)| (sought.key.clone(), outcome(sought))).collect()
}

fn request(isolation: Isolation, requested: &[(&StartLookup, OffsetSpec)]) -> ListOffsetsRequest {
    let lookups = requested.iter().map(|(it, spec)| (&*it.key.0, it.key.1, it.epoch, *spec));
    offsets::request(lookups, isolation)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use milena_protocol::api::list_offsets::ListOffsetsPartition;
    use milena_protocol::ids::{PartitionIndex, Timestamp};

    use super::*;

    #[test]
    fn partitions_share_one_request_and_get_their_own_results() {
        let sought = |topic: &str, partition, start| StartLookup {
            key: (Arc::from(topic), PartitionIndex(partition)),
            start,
            epoch: LeaderEpoch(3),
            generation: 0,
        };
        let all = [
            sought("a", 0, Start::Beginning),
            sought("a", 2, Start::End),
            sought("b", 0, Start::Time(Timestamp(5))),
        ];
        let requested: Vec<_> = all.iter().map(|one| (one, first(one.start))).collect();
        let request = request(Isolation::ReadUncommitted, &requested);
        let partition =
            |partition: &ListOffsetsPartition| (partition.partition_index.0, partition.timestamp.0);
        let reported: Vec<(&str, Vec<(i32, i64)>)> = request
            .topics
            .iter()
            .map(|topic| (&*topic.name, topic.partitions.iter().map(partition).collect()))
            .collect();
        assert_eq!(reported, [("a", vec![(0, -2), (2, -1)]), ("b", vec![(0, -1)])]);
    }

    /// A consumer starts neither before the first record nor after records that it requested.
    #[test]
    fn two_responses_make_a_start() {
        let place =
            |start, first, second: Option<i64>| place(start, Offset(first), second.map(Offset)).0;
        assert_eq!(place(Start::BeforeEnd(3), 10, Some(2)), 7);
        assert_eq!(place(Start::BeforeEnd(30), 10, Some(2)), 2);
        assert_eq!(place(Start::Time(Timestamp(5)), 10, Some(4)), 4);
        assert_eq!(
            place(Start::Time(Timestamp(5)), 10, Some(-1)),
            10,
            "the end offset looked up first"
        );
        assert_eq!(place(Start::End, 10, None), 10);
        assert_eq!(place(Start::Offset(Offset(1)), 2, Some(10)), 2);
        assert_eq!(place(Start::Offset(Offset(30)), 2, Some(10)), 10);
    }
}
