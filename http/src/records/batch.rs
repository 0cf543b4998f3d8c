//! Producing several records in one JSON document, each with an id and a result of its own.

use std::collections::BTreeSet;

use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use milena_protocol::ids::Offset;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::conditional::{self, ConditionalFailure};
use super::new_record::{Data, NewHeader, NewRecord};
use super::produce::{Delivery, TopicProducer};
use crate::context::body::{JsonBody, MAX_RECORD_BODY_BYTES};
use crate::context::error::{ErrorBody, Failure};
use crate::context::path::{ClusterRequest, TopicPath};

const MAX_ENTRIES: usize = 1000;
const MAX_ID_LENGTH: usize = 80;

/// A batch of records to produce.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBatch {
    /// 1 to 1000 records, each with a unique id.
    #[serde(deserialize_with = "bounded")]
    entries: Vec<Entry>,
}

/// A record to produce.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// 1 to 80 letters, digits, `-` and `_`. Identifies the record in the response.
    #[schema(value_type = String, min_length = 1, max_length = 80)]
    id: Box<RawValue>,
    /// The partition, as for a single record.
    partition_id: Option<i32>,
    /// The headers, as for a single record.
    headers: Option<Vec<NewHeader>>,
    /// The key, as for a single record.
    key: Option<Data>,
    /// The value, as for a single record.
    value: Option<Data>,
    /// The timestamp, as for a single record.
    #[schema(format = DateTime)]
    timestamp: Option<String>,
}

/// The results of a batch.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct BatchReport {
    successes: Vec<Success>,
    failures: Vec<Refused>,
}

/// The result of an acknowledged record.
#[derive(Debug, Serialize, ToSchema)]
pub struct Success {
    id: String,
    #[serde(flatten)]
    delivery: Delivery,
}

/// The result of a failed record.
#[derive(Debug, Serialize, ToSchema)]
pub struct Refused {
    id: String,
    #[serde(flatten)]
    error: ErrorBody,
}

impl Entry {
    fn split(self) -> Result<(String, NewRecord), Failure> {
        let Self { id, partition_id, headers, key, value, timestamp } = self;
        let is_good = |id: &String| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            (1..=MAX_ID_LENGTH).contains(&id.len()) && id.bytes().all(is_allowed)
        };
        match serde_json::from_str::<String>(id.get()) {
            Ok(text) if is_good(&text) => {
                let (topic_name, offset) = (None, None);
                Ok((
                    text,
                    NewRecord { partition_id, headers, key, value, timestamp, topic_name, offset },
                ))
            }
            _ => Err(Failure::unprocessable(format!(
                "{:.200} is not a valid entry id: it must be a string of 1 to {MAX_ID_LENGTH} \
                 letters, digits, '-' and '_'",
                id.get()
            ))),
        }
    }
}

/// Reads at most one entry more than allowed, which is enough to report that there are too many.
fn bounded<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<Entry>, D::Error> {
    struct EntriesVisitor;
    impl<'de> serde::de::Visitor<'de> for EntriesVisitor {
        type Value = Vec<Entry>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("an array of entries")
        }

        fn visit_seq<A: serde::de::SeqAccess<'de>>(
            self,
            mut seq: A,
        ) -> Result<Vec<Entry>, A::Error> {
            let mut entries = Vec::new();
            while entries.len() <= MAX_ENTRIES
                && let Some(entry) = seq.next_element()?
            {
                entries.push(entry);
            }
            while seq.next_element::<IgnoredAny>()?.is_some() {}
            Ok(entries)
        }
    }
    deserializer.deserialize_seq(EntriesVisitor)
}

/// Produces a batch of records.
///
/// Each record succeeds or fails on its own. Records of one partition keep their order. With
/// `If-Match`, they are instead stored as one atomic batch at that offset, or the request fails:
/// with 412 if the partition's next offset is different.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/records:batch",
    operation_id = "produceRecordsBatch", tag = "Records",
    params(TopicPath, ("If-Match" = Option<String>, Header,
        description = "The offset that the first record must get, such as `\"42\"`.")),
    request_body = NewBatch,
    responses((status = 207, description = "The results.", body = BatchReport), Failure))]
pub async fn produce(
    at: ClusterRequest<TopicPath>,
    headers: HeaderMap,
    JsonBody(batch): JsonBody<NewBatch, MAX_RECORD_BODY_BYTES>,
) -> Result<Response, Failure> {
    if batch.entries.is_empty() {
        return Err(Failure::unprocessable("the batch is empty"));
    }
    if batch.entries.len() > MAX_ENTRIES {
        let message = format!("a batch may have at most {MAX_ENTRIES} entries");
        return Err(Failure::unprocessable(message));
    }
    let entries: Vec<(String, NewRecord)> =
        batch.entries.into_iter().map(Entry::split).collect::<Result<_, _>>()?;
    let mut ids = BTreeSet::new();
    if let Some((id, _)) = entries.iter().find(|(id, _)| !ids.insert(id)) {
        let message = format!("two entries have the id {id}");
        return Err(Failure::unprocessable(message));
    }
    let mut producer = TopicProducer::new(&at, &at.path.topic_name).await?;
    if let Some(expected) = conditional::expected_offset(&headers)? {
        return Ok(produce_at(producer, expected, entries).await.into_response());
    }
    let keys = entries.iter().filter_map(|(_, record)| record.unplaced_tombstone_key()).collect();
    producer.place_tombstones(keys).await;
    // All are appended before the first acknowledgement is awaited, so that they can share a sync.
    let mut appended = Vec::with_capacity(entries.len());
    for (id, record) in entries {
        appended.push((id, producer.append(&record).await));
    }
    let mut report = BatchReport::default();
    for (id, appended) in appended {
        let result = match appended {
            Ok(appended) => appended.acknowledged().await,
            Err(failure) => Err(failure),
        };
        match result {
            Ok(delivery) => report.successes.push(Success { id, delivery }),
            Err(failure) => report.failures.push(Refused { id, error: failure.into_body() }),
        }
    }
    Ok((StatusCode::MULTI_STATUS, Json(report)).into_response())
}

async fn produce_at(
    mut producer: TopicProducer,
    expected: Offset,
    entries: Vec<(String, NewRecord)>,
) -> Result<Response, ConditionalFailure> {
    let (ids, records): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
    let deliveries = producer.append_at(expected, &records).await?;
    let successes = ids.into_iter().zip(deliveries).map(|(id, delivery)| Success { id, delivery });
    let report = BatchReport { successes: successes.collect(), failures: Vec::new() };
    let response = (StatusCode::MULTI_STATUS, Json(report)).into_response();
    Ok(conditional::with_next_offset(expected.plus(records.len() as i64), response))
}
