//! Builds the fetch response: all partitions or, in a session, those that have changed (KIP-227).

use std::sync::atomic::Ordering;

use milena_cluster::metadata::image::LETTER_NOTES_TOPIC;
use milena_protocol::api::fetch::{
    FetchCurrentLeader, FetchEpochEndOffset, FetchNodeEndpoint, FetchPartitionResponse,
    FetchTopicResponse,
};
use milena_protocol::codec::Records;
use milena_protocol::ids::PartitionIndex;
use milena_replication::replicas::fetch_session::PartitionUpdate;
use milena_runtime::telemetry::metrics::Metrics;

use super::*;
use crate::broker::advertised_endpoints::AdvertisedEndpoint;
use crate::request_steps::leader_hint::LeaderHints;

/// Copying fewer bytes costs less than the system call that sends them from their file.
const MIN_FILE_VIEW_BYTES: usize = 128 * 1024;

impl FetchOperation<'_> {
    pub(super) fn respond(
        &self,
        session: &mut FetchSession,
        mut results: ReadResults,
        times: Option<FetchTimes>,
    ) -> FetchOutcome {
        if self.broker.metadata.security_version() != self.access.security_version {
            self.withhold_denied(session, &mut results);
        }
        let span = times.and_then(|times| self.span(times, session, &results));
        let local = results.iter().filter(|(_, found)| found.remote.is_none());
        let is_for_node = self.is_follower() && !self.access.is_impostor;
        let mut accounting =
            ResponseAccounting::of_views(local.map(|(_, it)| it.records.len()), is_for_node);
        if session.id() != 0 {
            retain_changes(session, &mut results);
        }
        let mut response = FetchResponse { session_id: session.id(), ..Default::default() };
        let (metrics, mut files, mut has_errors) = (&self.broker.metrics, Vec::new(), false);
        let (mut results, mut copied_bytes) = (results.into_iter(), 0);
        while let Some((first, _)) = results.as_slice().first() {
            let topic = &session.slot(*first).topic;
            let rest = results.as_slice().iter();
            let count = rest.take_while(|(id, _)| session.slot(*id).topic == *topic).count();
            let mut partitions = Vec::with_capacity(count);
            for (id, mut found) in results.by_ref().take(count) {
                let slot = session.slot(id);
                if let Ok(partition) = &slot.partition {
                    let is_copy = partition.topic() == LETTER_NOTES_TOPIC
                        && self.withhold_foreign_notes(
                            &mut found,
                            &mut accounting,
                            &mut copied_bytes,
                        );
                    self.count_sent(metrics, partition, &found);
                    if found.records.len() >= MIN_FILE_VIEW_BYTES
                        && !is_copy
                        && !self.is_pipelined()
                    {
                        files.extend(file_view(partition, slot.params.fetch_offset, &found));
                    }
                }
                has_errors |= found.error_code != ErrorCode::NONE;
                partitions.push(partition_response(slot.index, found));
            }
            let (topic, topic_id) = match &**topic {
                FetchTopicKey::Name(name) => (name.clone(), Uuid::ZERO),
                FetchTopicKey::Id(id) => (Text::default(), *id),
            };
            response.responses.push(FetchTopicResponse { topic, topic_id, partitions });
        }
        if has_errors && self.context.version >= 16 {
            self.add_leader_hints(&mut response);
        }
        FetchOutcome { response, span, files, accounting }
    }

    /// Whether the next request has arrived, which then cannot show that this response was read.
    fn is_pipelined(&self) -> bool {
        self.context.peer.has_next_request.load(Ordering::Relaxed)
    }

    fn count_sent(&self, metrics: &Metrics, partition: &Partition, found: &PartitionReadResult) {
        match self.fetcher {
            FetcherKind::Follower(..) => partition.throttle().record_sent(found.records.len()),
            FetcherKind::Consumer if found.error_code.is_none() => {
                metrics.fetched_by(partition.counters(metrics), self.context, found.records.len());
            }
            FetcherKind::Consumer => metrics.failed_fetch(partition.counters(metrics)),
            FetcherKind::Tool => {}
        }
    }

    #[inline(never)]
    fn span(
        &self,
        times: FetchTimes,
        session: &FetchSession,
        results: &ReadResults,
    ) -> Option<OpenSpan> {
        let follower = self.is_follower().then_some(self.access.replica);
        let read = results.iter().filter_map(|(id, found)| {
            let partition = session.slot(*id).partition.as_ref().ok()?;
            Some((partition.topic().as_str(), found.records.as_ref()))
        });
        self.broker.tracer.as_ref()?.fetch(self.context, times, follower, read)
    }

    /// Provides the current leaders to a client that fetched from a non-leader (KIP-951).
    #[cold]
    fn add_leader_hints(&self, response: &mut FetchResponse) {
        let mut hints = LeaderHints::new(self.broker, &self.context.peer);
        for FetchTopicResponse { topic_id, partitions, .. } in &mut response.responses {
            for partition in partitions {
                let (code, index) = (partition.error_code, partition.partition_index);
                if matches!(
                    code,
                    ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH
                ) && let Some((leader_id, leader_epoch)) = hints.leader(*topic_id, index)
                {
                    partition.current_leader = FetchCurrentLeader { leader_id, leader_epoch };
                }
            }
        }
        response.node_endpoints = hints.endpoints().map(node_endpoint).collect();
    }
}

/// Records the results in the session, and removes those that the client already knows.
fn retain_changes(session: &mut FetchSession, results: &mut ReadResults) {
    let mut has_idle = false;
    results.retain(|(id, found)| {
        let (offsets, has_records) = (found.offsets(), !found.records.is_empty());
        let update = PartitionUpdate { offsets, has_records, must_include: found.must_include() };
        let has_changed = session.update(*id, update);
        has_idle |= found.may_idle && session.mark_idle(*id, offsets);
        has_changed
    });
    if has_idle {
        session.remove_idle();
    }
}

/// Returns records to send from their file. Only a read that starts below the high watermark gets
/// any, because uncommitted records may soon be truncated.
fn file_view(partition: &Partition, from: Offset, found: &PartitionReadResult) -> Option<FileView> {
    let view = || FileView::new(partition.reader().clone().into(), from, found.records.clone());
    (from < found.high_watermark).then(view)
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
