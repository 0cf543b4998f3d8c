//! Produces a stream of records in one request, and returns a report on each in order.
//!
//! As in Confluent's API, the status is 200 as soon as the first record may arrive, and each report
//! has its own `error_code`. An invalid record is reported, and the stream continues with the next
//! one. Invalid JSON ends the stream, because the start of the next record is unknown. Unlike in
//! that API, a body that is known to have only one record gets the status of that record.
//!
//! A body of known length is read completely before the first report, because the client may read
//! nothing until it has sent everything. A chunked body is processed as it arrives, and is read
//! only as fast as the client reads its reports.

use axum::body::{Body, BodyDataStream, Bytes};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, EXPECT};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use milena_protocol::ids::Offset;
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::error::Category;
use utoipa::ToSchema;

use super::conditional::{self, ConditionalFailure, MAX_RECORDS};
use super::json_splitter::JsonObjectSplitter;
use super::new_record::NewRecord;
use super::produce::{Delivery, PendingDelivery, TopicProducer};
use crate::context::body::{self, MAX_RECORD_BODY_BYTES};
use crate::context::error::{ErrorBody, Failure};
use crate::context::path::{ClusterRequest, TopicPath};
use crate::context::request_context::HttpRequestContext;
use milena_broker::admission::MemoryReservation;
use milena_broker::api::Broker;

/// The maximum number of records appended before the first acknowledgement is awaited.
const MAX_IN_FLIGHT: usize = 256;
/// Once the records that wait to be appended have so many bytes of JSON, no more are parsed.
const MAX_PARSED_BYTES: usize = 1 << 20;

/// The report on an acknowledged record.
#[derive(Debug, Serialize, ToSchema)]
pub struct Report {
    /// 200, because the record is acknowledged.
    error_code: u32,
    #[serde(flatten)]
    delivery: Delivery,
}

/// A line of the response.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub enum Line {
    /// The record is acknowledged.
    Report(Report),
    /// The record failed.
    Error(ErrorBody),
}

impl From<Result<Delivery, Failure>> for Line {
    fn from(result: Result<Delivery, Failure>) -> Self {
        match result {
            Ok(delivery) => Self::Report(Report { error_code: 200, delivery }),
            Err(failure) => Self::Error(failure.into_body()),
        }
    }
}

/// Produces one record or a stream of records.
///
/// The body contains one or more JSON objects in sequence; it may be chunked and last as long as
/// the connection. The response has one report per record, in order, each on its own line. Each
/// report's `error_code` holds the status of its record. A body of known length with one record
/// gets that status too, and any other 200.
///
/// With `If-Match`, the records are instead stored as one atomic batch at that offset, or the
/// request fails: with 412 if the partition's next offset is different.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/records",
    operation_id = "produceRecord", tag = "Records",
    params(TopicPath, ("If-Match" = Option<String>, Header,
        description = "The offset that the first record must get, such as `\"42\"`.")),
    request_body = NewRecord,
    responses((status = 200, description = "A report on each record.", body = Line), Failure))]
pub async fn produce(
    at: ClusterRequest<TopicPath>,
    headers: HeaderMap,
    mut chunks: Body,
) -> Result<Response, Failure> {
    body::check_media_type(&headers)?;
    let producer = TopicProducer::new(&at, &at.path.topic_name).await?;
    if let Some(expected) = conditional::expected_offset(&headers)? {
        return Ok(produce_at(&at, producer, expected, chunks).await.into_response());
    }
    let length = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    let length = length.and_then(|length| length.parse::<usize>().ok());
    // A client that sends `Expect: 100-continue` gets the go-ahead when its body is first read, and
    // never after the response has started.
    let asks_first = headers.contains_key(EXPECT);
    let (mut objects, mut is_single) = (JsonObjectSplitter::default(), false);
    if length.is_some_and(|length| length <= MAX_RECORD_BODY_BYTES) {
        let mut share = MemoryReservation::new(at.broker.limits.requests());
        let whole = body::collect(chunks, MAX_RECORD_BODY_BYTES, &mut share).await?;
        if whole.iter().all(u8::is_ascii_whitespace) {
            return Err(no_record());
        }
        is_single =
            serde_json::Deserializer::from_slice(&whole).into_iter::<IgnoredAny>().nth(1).is_none();
        objects = JsonObjectSplitter::of(whole);
        chunks = Body::empty();
    }
    let mut exchange = ProduceStream {
        broker: at.broker.clone(),
        producer,
        objects,
        chunks: chunks.into_data_stream(),
        state: StreamState::Fresh,
    };
    if is_single {
        let appended = exchange.append_next().await.and_then(|all| all.into_iter().next());
        let mut line = Vec::new();
        write_line(&mut line, Ok(appended.ok_or_else(no_record)??.acknowledged().await?));
        return Ok(([(CONTENT_TYPE, "application/json")], line).into_response());
    }
    if asks_first && exchange.objects.held_bytes() == 0 {
        exchange.read_more(&mut MemoryReservation::new(at.broker.limits.requests())).await?;
    }
    // A body that was read completely stays allocated until its last record is reported.
    let whole_bytes = exchange.objects.held_bytes();
    let start = (exchange, HttpRequestContext::clone(&at), None);
    let lines = futures_util::stream::unfold(start, move |(mut exchange, call, held)| async move {
        drop(held);
        let lines = report(exchange.append_next().await?).await;
        // The body waits in memory until the client reads these reports.
        let held = call.hold_response(lines.len() + whole_bytes.max(exchange.objects.held_bytes()));
        Some((Ok::<_, std::convert::Infallible>(lines), (exchange, call, held)))
    });
    let kind = [(CONTENT_TYPE, "application/json")];
    Ok((StatusCode::OK, kind, Body::from_stream(lines)).into_response())
}

/// Reads the whole body, and appends its records as one conditional batch.
async fn produce_at(
    call: &HttpRequestContext,
    mut producer: TopicProducer,
    expected: Offset,
    body: Body,
) -> Result<Response, ConditionalFailure> {
    let mut share = MemoryReservation::new(call.broker.limits.requests());
    let whole = body::collect(body, MAX_RECORD_BODY_BYTES, &mut share).await?;
    let records = serde_json::Deserializer::from_slice(&whole).into_iter::<NewRecord>();
    let records: Result<Vec<_>, _> = records.take(MAX_RECORDS + 1).collect();
    let records = records.map_err(|error| body::invalid_json(&error))?;
    if records.is_empty() {
        return Err(no_record().into());
    }
    if records.len() > MAX_RECORDS {
        let message = format!("with If-Match, a request may have at most {MAX_RECORDS} records");
        return Err(Failure::unprocessable(message).into());
    }
    let mut lines = Vec::new();
    for delivery in producer.append_at(expected, &records).await? {
        write_line(&mut lines, Ok(delivery));
    }
    let response = ([(CONTENT_TYPE, "application/json")], lines).into_response();
    Ok(conditional::with_next_offset(expected.plus(records.len() as i64), response))
}

fn no_record() -> Failure {
    Failure::unprocessable("the body is empty; it must contain at least one record")
}

struct ProduceStream {
    broker: std::sync::Arc<Broker>,
    producer: TopicProducer,
    objects: JsonObjectSplitter,
    chunks: BodyDataStream,
    state: StreamState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StreamState {
    /// No record has arrived yet.
    Fresh,
    Flowing,
    Ended,
}

impl ProduceStream {
    /// Appends the next records; `None` after the last.
    async fn append_next(&mut self) -> Option<Vec<Result<PendingDelivery, Failure>>> {
        let broker = self.broker.clone();
        let mut share = MemoryReservation::new(broker.limits.requests());
        if let Err(failure) = body::reserve_budget(&mut share, self.objects.held_bytes()).await {
            self.state = StreamState::Ended;
            return Some(vec![Err(failure)]);
        }
        loop {
            let appended = self.append_ready().await;
            if !appended.is_empty() {
                return Some(appended);
            }
            if self.state == StreamState::Ended {
                return None;
            }
            if let Err(failure) = self.read_more(&mut share).await {
                self.state = StreamState::Ended;
                return Some(vec![Err(failure)]);
            }
        }
    }

    /// Appends the records that have arrived completely.
    async fn append_ready(&mut self) -> Vec<Result<PendingDelivery, Failure>> {
        let records = self.parse_ready();
        let keys = records.iter().flatten().filter_map(NewRecord::unplaced_tombstone_key).collect();
        self.producer.place_tombstones(keys).await;
        let mut appended = Vec::with_capacity(records.len());
        for record in records {
            appended.push(match record {
                Ok(record) => self.producer.append(&record).await,
                Err(failure) => Err(failure),
            });
        }
        appended
    }

    fn parse_ready(&mut self) -> Vec<Result<NewRecord, Failure>> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        while self.state != StreamState::Ended
            && records.len() < MAX_IN_FLIGHT
            && bytes < MAX_PARSED_BYTES
        {
            match self.objects.next() {
                Ok(Some(object)) => {
                    self.state = StreamState::Flowing;
                    bytes += object.len();
                    records.push(self.parse(&object));
                }
                Ok(None) => break,
                Err(failure) => {
                    self.state = StreamState::Ended;
                    records.push(Err(failure));
                }
            }
        }
        records
    }

    fn parse(&mut self, object: &[u8]) -> Result<NewRecord, Failure> {
        serde_json::from_slice::<NewRecord>(object).map_err(|error| {
            if error.classify() != Category::Data {
                self.state = StreamState::Ended;
            }
            body::invalid_json(&error)
        })
    }

    async fn read_more(&mut self, share: &mut MemoryReservation<'_>) -> Result<(), Failure> {
        let idle_timeout = self.broker.limits.idle_timeout();
        let next = tokio::time::timeout(idle_timeout, self.chunks.next()).await;
        let chunk = next.map_err(|_| {
            let message = format!("no record was received for {} s", idle_timeout.as_secs());
            Failure::plain(StatusCode::REQUEST_TIMEOUT, message)
        })?;
        match chunk {
            Some(chunk) => {
                let chunk = chunk.map_err(|error| body::incomplete_body(&error))?;
                body::reserve_budget(share, self.objects.held_bytes() + chunk.len()).await?;
                self.objects.push(&chunk);
                Ok(())
            }
            None if self.state == StreamState::Fresh && self.objects.held_bytes() == 0 => {
                Err(no_record())
            }
            None if self.objects.held_bytes() > 0 => {
                Err(Failure::bad_request("the body ends within a record"))
            }
            None => {
                self.state = StreamState::Ended;
                Ok(())
            }
        }
    }
}

/// Waits for all acknowledgements, in order, and writes a line for each.
async fn report(appended: Vec<Result<PendingDelivery, Failure>>) -> Bytes {
    let mut lines = Vec::with_capacity(appended.len() * 256);
    for record in appended {
        let result = match record {
            Ok(appended) => appended.acknowledged().await,
            Err(failure) => Err(failure),
        };
        write_line(&mut lines, result);
    }
    lines.into()
}

fn write_line(lines: &mut Vec<u8>, result: Result<Delivery, Failure>) {
    let written = serde_json::to_writer(&mut *lines, &Line::from(result));
    written.expect("plain data in memory can be written");
    lines.extend_from_slice(b"\r\n");
}
