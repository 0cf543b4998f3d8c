//! Builds the fetch response: all partitions or, in a session, those that have changed (KIP-227).

use milena_protocol::api::fetch::{
    FetchCurrentLeader, FetchEpochEndOffset, FetchNodeEndpoint, FetchPartitionResponse,
    FetchTopicResponse,
};
use milena_protocol::codec::Records;
use milena_replication::replicas::fetch_session::{FetchSession, PartitionUpdate, SentOffsets};

use super::*;
use crate::broker::advertised_endpoints::AdvertisedEndpoint;
use crate::request_steps::leader_hint::LeaderHints;

/// Copying fewer bytes costs less than the system call that sends them from their file.
const MIN_FILE_VIEW_BYTES: usize = 128 * 1024;

impl FetchOperation {
    /// Returns the records to send from their files. Only reads that start below the high
    /// watermark get any, because uncommitted records may soon be truncated.
    pub(super) fn file_views(
        &self,
        targets: &[FetchTarget],
        results: &[PartitionReadResult],
    ) -> Vec<FileView> {
        let reads = targets.iter().zip(results);
        let large = reads.filter(|(target, found)| {
            found.records.len() >= MIN_FILE_VIEW_BYTES
                && target.wanted.params.fetch_offset < found.high_watermark
        });
        let views = large.filter_map(|(target, found)| {
            let reader = Arc::clone(target.partition.as_ref().ok()?.reader());
            Some(FileView::new(reader, target.wanted.params.fetch_offset, found.records.clone()))
        });
        views.collect()
    }

    /// Describes the response to the memory budgets.
    pub(super) fn accounting(
        &self,
        targets: &[FetchTarget],
        results: &[PartitionReadResult],
    ) -> ResponseAccounting {
        // A client that only claims to be a follower is denied every partition.
        let is_for_node = matches!(self.fetcher, FetcherKind::Follower(..))
            && targets.iter().any(|target| target.partition.is_ok());
        let local = results.iter().filter(|found| found.remote.is_none());
        ResponseAccounting::of_views(local.map(|found| found.records.len()), is_for_node)
    }

    pub(super) fn respond(
        &self,
        session: Option<Arc<parking_lot::Mutex<FetchSession>>>,
        only_changes: bool,
        targets: &[FetchTarget],
        results: Vec<PartitionReadResult>,
    ) -> FetchResponse {
        let mut session = session.as_ref().map(|session| session.lock());
        let mut responses: Vec<FetchTopicResponse> = Vec::new();
        let mut hints = LeaderHints::new(&self.broker, &self.context.peer);
        for (target, found) in targets.iter().zip(results) {
            let update = PartitionUpdate {
                offsets: SentOffsets {
                    high_watermark: found.high_watermark,
                    log_start_offset: found.log_start_offset,
                },
                has_records: !found.records.is_empty(),
                must_include: found.must_include(),
            };
            let has_changed =
                session.as_mut().is_none_or(|session| session.update(&target.wanted, update));
            if let Some(session) = session.as_mut().filter(|_| !update.has_records) {
                self.mark_idle(session, target);
            }
            if only_changes && !has_changed {
                continue;
            }
            if let (Ok(partition), FetcherKind::Follower(..)) = (&target.partition, self.fetcher) {
                partition.throttle().record_sent(found.records.len());
            }
            if let Ok(partition) = &target.partition
                && self.fetcher == FetcherKind::Consumer
            {
                let metrics = &self.broker.metrics;
                if found.error_code.is_none() {
                    metrics.fetched(partition.counters(metrics), found.records.len());
                } else {
                    metrics.failed_fetch(partition.counters(metrics));
                }
            }
            let key = &target.wanted.key;
            let hint = self.hint(&mut hints, key, found.error_code);
            let mut partition = partition_response(key.partition, found);
            if let Some((leader_id, leader_epoch)) = hint {
                partition.current_leader = FetchCurrentLeader { leader_id, leader_epoch };
            }
            match responses.last_mut() {
                Some(last) if key.has_topic(last.topic_id, &last.topic) => {
                    last.partitions.push(partition);
                }
                _ => responses.push(FetchTopicResponse {
                    topic: key.topic.clone(),
                    topic_id: key.topic_id,
                    partitions: vec![partition],
                }),
            }
        }
        FetchResponse {
            session_id: session.as_ref().map_or(0, |session| session.id()),
            responses,
            node_endpoints: hints.endpoints().map(node_endpoint).collect(),
            ..Default::default()
        }
    }

    /// Provides the current leader to a client that fetched from a non-leader. This requires
    /// version 16 or later (KIP-951).
    fn hint(
        &self,
        hints: &mut LeaderHints<'_>,
        key: &FetchPartitionKey,
        code: ErrorCode,
    ) -> Option<(NodeId, LeaderEpoch)> {
        let is_elsewhere =
            matches!(code, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH);
        if !is_elsewhere || self.context.version < 16 {
            return None;
        }
        hints.leader(key.topic_id, key.partition)
    }
}

fn node_endpoint(endpoint: AdvertisedEndpoint) -> FetchNodeEndpoint {
    let AdvertisedEndpoint { node_id, host, port, rack } = endpoint;
    FetchNodeEndpoint { node_id, host, port, rack }
}

fn partition_response(index: PartitionIndex, found: PartitionReadResult) -> FetchPartitionResponse {
    FetchPartitionResponse {
        partition_index: index,
        error_code: found.error_code,
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: found.log_start_offset,
        diverging_epoch: found
            .diverging
            .map(|(epoch, end_offset)| FetchEpochEndOffset { epoch, end_offset })
            .unwrap_or_default(),
        aborted_transactions: found.aborted,
        preferred_read_replica: found.preferred_replica.unwrap_or(NodeId::NONE),
        records: Some(Records(found.records)),
        ..Default::default()
    }
}
