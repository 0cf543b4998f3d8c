//! Share coordinator requests and responses in Kafka's format (APIs 83 to 87).
//!
//! A request is about one group, and about any number of its share partitions.

use bytes::Bytes;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_protocol::api::Request;
use milena_protocol::api::delete_share_group_state::*;
use milena_protocol::api::describe_share_group_offsets::WaitingRecords;
use milena_protocol::api::initialize_share_group_state::*;
use milena_protocol::api::read_share_group_state::*;
use milena_protocol::api::read_share_group_state_summary::*;
use milena_protocol::api::write_share_group_state::*;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};

use super::request::{ShareStateOperation, ShareStateStart};
use crate::share::state::{
    RemovalWindow, SharePartitionKey, ShareState, ShareStateChange, StateBatch,
};

pub trait ShareStateApi: Request + Send + Sync + 'static {
    type Input: Clone + Send + Sync + 'static;
    type Reply: Send + 'static;

    fn to_operation(ask: Self::Input) -> ShareStateOperation;

    /// Extracts the result from the state that the coordinator returned.
    fn respond(state: ShareState) -> Self::Reply;

    /// A request for share partitions of one group. Topics are merged if their partitions follow
    /// each other.
    fn of_group(group: Text, asks: Vec<(SharePartitionKey, Self::Input)>) -> Self;

    fn group(&self) -> &Text;

    /// Splits the request by share partition. Invalid entries become INVALID_REQUEST.
    fn into_operations(self) -> Vec<(SharePartitionKey, Result<Self::Input, ErrorCode>)>;

    fn response(
        results: Vec<(SharePartitionKey, Result<Self::Reply, ErrorCode>)>,
    ) -> Self::Response;

    fn results(
        group: &Text,
        response: Self::Response,
    ) -> Vec<(SharePartitionKey, Result<Self::Reply, ErrorCode>)>;
}

/// Implements [`ShareStateApi`] for a request. The topics of all requests and responses have the
/// same form; the functions at the end convert a partition.
macro_rules! share_state_api {
    (
        $request:ident { $topic:ident, $partition:ident }
            => $response:ident { $topic_result:ident, $result:ident },
        $ask:ty => $answer:ty,
        ask: $to_ask:expr,
        response: $to_answer:expr,
        write_ask: $write_ask:expr,
        read_ask: $read_ask:expr,
        write_answer: $write_answer:expr,
        read_answer: $read_answer:expr $(,)?
    ) => {
        impl ShareStateApi for $request {
            type Input = $ask;
            type Reply = $answer;

            fn to_operation(ask: $ask) -> ShareStateOperation {
                $to_ask(ask)
            }

            fn respond(state: ShareState) -> $answer {
                $to_answer(state)
            }

            fn of_group(group_id: Text, asks: Vec<(SharePartitionKey, $ask)>) -> Self {
                let mut topics: Vec<$topic> = Vec::new();
                for (SharePartitionKey { topic_id, partition, .. }, ask) in asks {
                    let mut requested: $partition = $write_ask(ask);
                    requested.partition = partition;
                    match topics.last_mut() {
                        Some(last) if last.topic_id == topic_id => last.partitions.push(requested),
                        _ => topics.push($topic { topic_id, partitions: vec![requested] }),
                    }
                }
                Self { group_id, topics }
            }

            fn group(&self) -> &Text {
                &self.group_id
            }

            fn into_operations(self) -> Vec<(SharePartitionKey, Result<$ask, ErrorCode>)> {
                let mut asks = Vec::new();
                for topic in self.topics {
                    for requested in topic.partitions {
                        let (group, topic_id) = (self.group_id.clone(), topic.topic_id);
                        let partition = requested.partition;
                        let key = SharePartitionKey { group, topic_id, partition };
                        asks.push((key, $read_ask(requested)));
                    }
                }
                asks
            }

            fn response(
                results: Vec<(SharePartitionKey, Result<$answer, ErrorCode>)>,
            ) -> $response {
                let mut topics: Vec<$topic_result> = Vec::new();
                for (SharePartitionKey { topic_id, partition, .. }, result) in results {
                    let code = result.as_ref().err().copied();
                    let mut result: $result = result.map_or_else(|_| <_>::default(), $write_answer);
                    result.partition = partition;
                    if let Some(code) = code {
                        result.error_code = code;
                        result.error_message = code.text().map(Text::from_static);
                    }
                    match topics.last_mut() {
                        Some(last) if last.topic_id == topic_id => last.partitions.push(result),
                        _ => topics.push($topic_result { topic_id, partitions: vec![result] }),
                    }
                }
                $response { results: topics }
            }

            fn results(
                group: &Text,
                response: $response,
            ) -> Vec<(SharePartitionKey, Result<$answer, ErrorCode>)> {
                let mut results = Vec::new();
                for topic in response.results {
                    for result in topic.partitions {
                        let (group, topic_id) = (group.clone(), topic.topic_id);
                        let partition = result.partition;
                        let key = SharePartitionKey { group, topic_id, partition };
                        let code = result.error_code;
                        let result = if code.is_none() { $read_answer(result) } else { Err(code) };
                        results.push((key, result));
                    }
                }
                results
            }
        }
    };
}

share_state_api!(
    InitializeShareGroupStateRequest {
        InitializeShareGroupStateTopic, InitializeShareGroupStatePartition
    } => InitializeShareGroupStateResponse {
        InitializeShareGroupStateTopicResult, InitializeShareGroupStatePartitionResult
    },
    ShareStateStart => (),
    ask: ShareStateOperation::Initialize,
    response: drop,
    write_ask: |ask: ShareStateStart| InitializeShareGroupStatePartition {
        state_epoch: ask.state_epoch,
        start_offset: ask.start.unwrap_or(Offset::NONE),
        ..Default::default()
    },
    read_ask: |wire: InitializeShareGroupStatePartition| Ok(ShareStateStart {
        state_epoch: epoch(wire.state_epoch)?,
        start: offset(wire.start_offset)?,
    }),
    write_answer: |()| InitializeShareGroupStatePartitionResult::default(),
    read_answer: |_| Ok(()),
);

share_state_api!(
    ReadShareGroupStateRequest { ReadShareGroupStateTopic, ReadShareGroupStatePartition }
        => ReadShareGroupStateResponse {
            ReadShareGroupStateTopicResult, ReadShareGroupStatePartitionResult
        },
    LeaderEpoch => ShareState,
    ask: ShareStateOperation::Read,
    response: std::convert::identity,
    write_ask: |leader_epoch| ReadShareGroupStatePartition { leader_epoch, ..Default::default() },
    read_ask: |wire: ReadShareGroupStatePartition| epoch(wire.leader_epoch.0).map(LeaderEpoch),
    write_answer: |state: ShareState| ReadShareGroupStatePartitionResult {
        state_epoch: state.state_epoch,
        start_offset: state.start.unwrap_or(Offset::NONE),
        state_batches: state.batches.iter().map(Into::into).collect(),
        ..Default::default()
    },
    read_answer: |wire: ReadShareGroupStatePartitionResult| {
        let batches: Vec<_> = batches(wire.state_batches)?;
        Ok(ShareState {
            state_epoch: wire.state_epoch,
            // The reader is the leader, and knows its epoch.
            leader_epoch: LeaderEpoch::NONE,
            start: offset(wire.start_offset)?,
            is_start_reached: false,
            delivery_complete_count: complete_count(&batches),
            batches,
            retries: None,
            finished: None,
            dropped: Bytes::new(),
            losses: Vec::new(),
        })
    },
);

share_state_api!(
    WriteShareGroupStateRequest { WriteShareGroupStateTopic, WriteShareGroupStatePartition }
        => WriteShareGroupStateResponse {
            WriteShareGroupStateTopicResult, WriteShareGroupStatePartitionResult
        },
    ShareStateChange => (),
    ask: ShareStateOperation::Write,
    response: drop,
    write_ask: |change: ShareStateChange| WriteShareGroupStatePartition {
        state_epoch: change.state_epoch,
        leader_epoch: change.leader_epoch,
        start_offset: change.start.unwrap_or(Offset::NONE),
        delivery_complete_count: change.delivery_complete_count.unwrap_or(-1),
        state_batches: change.batches.iter().map(Into::into).collect(),
        losses: change.losses,
        log_start_offset: change.removals.map_or(Offset::ZERO, |it| it.log_start),
        undo_ms: change.removals.map_or(0, |it| it.undo_ms),
        ..Default::default()
    },
    read_ask: |wire: WriteShareGroupStatePartition| Ok(ShareStateChange {
        state_epoch: epoch(wire.state_epoch)?,
        leader_epoch: LeaderEpoch(epoch(wire.leader_epoch.0)?),
        start: offset(wire.start_offset)?,
        delivery_complete_count: count(wire.delivery_complete_count),
        batches: batches(wire.state_batches)?,
        losses: wire.losses,
        removals: (wire.undo_ms > 0)
            .then_some(RemovalWindow { log_start: wire.log_start_offset, undo_ms: wire.undo_ms }),
    }),
    write_answer: |()| WriteShareGroupStatePartitionResult::default(),
    read_answer: |_| Ok(()),
);

share_state_api!(
    DeleteShareGroupStateRequest { DeleteShareGroupStateTopic, DeleteShareGroupStatePartition }
        => DeleteShareGroupStateResponse {
            DeleteShareGroupStateTopicResult, DeleteShareGroupStatePartitionResult
        },
    () => (),
    ask: |()| ShareStateOperation::Delete,
    response: drop,
    write_ask: |()| DeleteShareGroupStatePartition::default(),
    read_ask: |_| Ok(()),
    write_answer: |()| DeleteShareGroupStatePartitionResult::default(),
    read_answer: |_| Ok(()),
);

share_state_api!(
    ReadShareGroupStateSummaryRequest {
        ReadShareGroupStateSummaryTopic, ReadShareGroupStateSummaryPartition
    } => ReadShareGroupStateSummaryResponse {
        ReadShareGroupStateSummaryTopicResult, ReadShareGroupStateSummaryPartitionResult
    },
    // The leader epoch, and `max_ranges_bytes`.
    (LeaderEpoch, i32) => ShareState,
    ask: |(_, max_bytes): (LeaderEpoch, i32)| match usize::try_from(max_bytes) {
        Ok(0) | Err(_) => ShareStateOperation::Summary,
        Ok(max_bytes) => ShareStateOperation::Finished(max_bytes),
    },
    response: std::convert::identity,
    write_ask: |(leader_epoch, max_ranges_bytes)| ReadShareGroupStateSummaryPartition {
        leader_epoch, max_ranges_bytes, ..Default::default()
    },
    read_ask: |it: ReadShareGroupStateSummaryPartition| Ok((it.leader_epoch, it.max_ranges_bytes)),
    write_answer: |summary: ShareState| {
        let retries = summary.retries.unwrap_or(WaitingRecords::ABSENT);
        ReadShareGroupStateSummaryPartitionResult {
            state_epoch: summary.state_epoch,
            leader_epoch: summary.leader_epoch,
            start_offset: summary.start.unwrap_or(Offset::NONE),
            delivery_complete_count: summary.delivery_complete_count.unwrap_or(-1),
            is_start_reached: summary.is_start_reached,
            retry_records: retries.records,
            first_retry_at: retries.first_due_at,
            last_retry_at: retries.last_due_at,
            finished_digest: summary.finished.as_ref().map_or(-1, |it| it.digest),
            finished_ranges: summary.finished.unwrap_or_default().packed,
            dropped_ranges: summary.dropped,
            losses: summary.losses,
            ..Default::default()
        }
    },
    read_answer: |wire: ReadShareGroupStateSummaryPartitionResult| Ok(ShareState {
        state_epoch: wire.state_epoch,
        leader_epoch: wire.leader_epoch,
        start: offset(wire.start_offset)?,
        delivery_complete_count: count(wire.delivery_complete_count),
        is_start_reached: wire.is_start_reached,
        retries: WaitingRecords::new(wire.retry_records, wire.first_retry_at, wire.last_retry_at),
        batches: Vec::new(),
        finished: FinishedRanges::from_wire(wire.finished_digest, wire.finished_ranges),
        dropped: wire.dropped_ranges,
        losses: wire.losses,
    }),
);

fn epoch(epoch: i32) -> Result<i32, ErrorCode> {
    if epoch < 0 { Err(ErrorCode::INVALID_REQUEST) } else { Ok(epoch) }
}

/// −1 stands for none.
fn offset(offset: Offset) -> Result<Option<Offset>, ErrorCode> {
    match offset {
        Offset::NONE => Ok(None),
        offset if offset < Offset::ZERO => Err(ErrorCode::INVALID_REQUEST),
        offset => Ok(Some(offset)),
    }
}

/// −1 stands for unknown.
fn count(count: i32) -> Option<i32> {
    Some(count).filter(|count| *count >= 0)
}

fn batches<B>(wire: Vec<B>) -> Result<Vec<StateBatch>, ErrorCode>
where
    StateBatch: TryFrom<B, Error = ErrorCode>,
{
    wire.into_iter().map(TryInto::try_into).collect()
}

/// Counts the records that will not be delivered again, which the response does not include.
fn complete_count(batches: &[StateBatch]) -> Option<i32> {
    let complete = batches.iter().filter(|batch| batch.state.is_over());
    let count: i64 = complete.map(|batch| batch.last.0 - batch.first.0 + 1).sum();
    i32::try_from(count).ok()
}
