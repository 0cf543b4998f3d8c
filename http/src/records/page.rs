//! A page of records.

use axum::body::Body;
use axum::extract::Query;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::read::{MAX_LIMIT, ReadRequest};
use super::record_view::ShownRecord;
use crate::context::error::Failure;
use crate::context::isolation::Level;
use crate::context::path::{ClusterRequest, PartitionPath};
use crate::context::request_limits::guarded;

const DEFAULT_LIMIT: usize = 100;

/// Which records to return.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    /// The first offset; by default the first available one.
    offset: Option<i64>,
    /// The maximum number of records to return: 100 by default, at most 1000. A page also ends at
    /// about 1 MiB.
    limit: Option<usize>,
    /// `read_committed`, the default, skips aborted records and waits for open transactions.
    /// `read_uncommitted` returns their records too, with the field `transaction`.
    #[serde(default)]
    #[param(inline)]
    isolation_level: Level,
}

/// Records of a partition, in order.
#[derive(Debug, Serialize, ToSchema)]
pub struct RecordList {
    kind: &'static str,
    metadata: PageMetadata,
    /// The offset of the next page.
    next_offset: i64,
    /// The first available offset.
    log_start_offset: i64,
    /// The end offset of the acknowledged records.
    high_watermark: i64,
    data: Vec<ShownRecord>,
}

/// The links of a page.
#[derive(Debug, Serialize, ToSchema)]
pub struct PageMetadata {
    /// The URL of this page.
    #[serde(rename = "self")]
    itself: String,
    /// The URL of the next page, even if it has no records yet.
    next: String,
}

/// Returns a page of records of a partition.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/records",
    operation_id = "readRecords", tag = "Records", params(PartitionPath, PageQuery),
    responses((status = 200, description = "The records.", body = RecordList), Failure))]
pub async fn read(
    at: ClusterRequest<PartitionPath>,
    Query(range): Query<PageQuery>,
) -> Result<Response, Failure> {
    let PartitionPath { topic_name: topic, partition_id: index, .. } = &at.path;
    let mut wanted = at.read_request(topic, *index).await?;
    wanted.offset = match range.offset {
        Some(offset) => offset,
        None => at.earliest_offset(topic, *index).await?,
    };
    wanted.isolation = range.isolation_level.into();
    wanted.limit = range.limit.unwrap_or(DEFAULT_LIMIT).min(MAX_LIMIT);
    let shown = at.read_confirmed(&wanted).await?;
    let ReadRequest { offset, limit, .. } = wanted;
    let path = format!("/topics/{topic}/partitions/{index}/records");
    let level = match range.isolation_level {
        Level::ReadCommitted => "",
        Level::ReadUncommitted => "&isolation_level=read_uncommitted",
    };
    let page = |offset| at.url(&format!("{path}?offset={offset}&limit={limit}{level}"));
    let list = RecordList {
        kind: "KafkaRecordList",
        metadata: PageMetadata { itself: page(offset), next: page(shown.next_offset) },
        next_offset: shown.next_offset,
        log_start_offset: shown.log_start_offset,
        high_watermark: shown.high_watermark,
        data: shown.records,
    };
    // Strings, numbers and valid JSON always serialise.
    let json = serde_json::to_vec(&list).expect("plain data can be written");
    let body = Body::from(guarded(json.into(), shown.room));
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}
