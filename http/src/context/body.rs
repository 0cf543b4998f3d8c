//! Request bodies: JSON within a size limit, a time limit and the broker's memory budget for
//! requests. Memory grows with the bytes received, never with an announced length.

use std::borrow::Cow;
use std::time::Duration;

use axum::body::Body as Raw;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use bytes::BytesMut;
use futures_util::StreamExt;
use serde::de::DeserializeOwned;

use crate::context::error::Failure;
use milena_broker::admission::MemoryReservation;

/// The maximum size of a body with records, and of one record in a stream, in bytes.
pub const MAX_RECORD_BODY_BYTES: usize = 16 << 20;
const MAX_PLAIN_BYTES: usize = 1 << 20;
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(60);

/// A JSON body of at most `MAX` bytes.
pub struct JsonBody<T, const MAX: usize = MAX_PLAIN_BYTES>(pub T);

/// Rejects any media type but JSON. Browsers do not send JSON cross-origin without a preflight
/// request, so this prevents other websites from writing here.
///
/// # Errors
/// 415 for another media type or none.
pub fn check_media_type(headers: &HeaderMap) -> Result<(), Failure> {
    let given = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or("");
    let essence = given.split(';').next().unwrap_or("").trim().to_ascii_lowercase();
    let is_json = essence == "application/json"
        || (essence.starts_with("application/") && essence.ends_with("+json"));
    if is_json {
        return Ok(());
    }
    let message = if given.is_empty() {
        "send the header Content-Type: application/json".to_owned()
    } else {
        format!("a body of type {given} is not accepted; send Content-Type: application/json")
    };
    Err(Failure::plain(StatusCode::UNSUPPORTED_MEDIA_TYPE, message))
}

/// Receives a whole body. It counts towards the memory budget as long as `share` lives.
///
/// # Errors
/// 400 if the body is truncated, 408 on timeout, 413 if it is too large, 503 if the budget is
/// exhausted.
pub async fn collect(
    body: Raw,
    max_bytes: usize,
    share: &mut MemoryReservation<'_>,
) -> Result<BytesMut, Failure> {
    let arrived = async {
        let mut bytes = BytesMut::new();
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| incomplete_body(&error))?;
            if bytes.len() + chunk.len() > max_bytes {
                return Err(too_large(max_bytes));
            }
            reserve_budget(share, bytes.len() + chunk.len()).await?;
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    };
    match tokio::time::timeout(RECEIVE_TIMEOUT, arrived).await {
        Ok(arrived) => arrived,
        Err(_) => {
            let message =
                format!("the request body was not received within {} s", RECEIVE_TIMEOUT.as_secs());
            Err(Failure::plain(StatusCode::REQUEST_TIMEOUT, message))
        }
    }
}

/// Reserves more of the memory budget.
///
/// # Errors
/// 503 if the budget is exhausted.
pub async fn reserve_budget(
    share: &mut MemoryReservation<'_>,
    bytes: usize,
) -> Result<(), Failure> {
    if share.resize(bytes).await {
        return Ok(());
    }
    let message = "the request memory is exhausted (queued.max.request.bytes); try again";
    Err(Failure::plain(StatusCode::SERVICE_UNAVAILABLE, message))
}

pub fn incomplete_body(error: &axum::Error) -> Failure {
    Failure::bad_request(format!("the body cannot be read: {error}"))
}

/// Returns the failure for a body, or a record in it, that is too large.
pub fn too_large(max_bytes: usize) -> Failure {
    let message = format!("the body, or a record in it, has more than {max_bytes} bytes");
    Failure::plain(StatusCode::PAYLOAD_TOO_LARGE, message)
}

pub fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    if bytes.iter().all(u8::is_ascii_whitespace) {
        return Err(Failure::bad_request("the body is empty; it must be a JSON object"));
    }
    serde_json::from_slice(&in_utf8(bytes)).map_err(|error| invalid_json(&error))
}

/// Converts a file that an editor saved with a byte-order mark, and that was sent as it is.
pub fn in_utf8(bytes: &[u8]) -> Cow<'_, [u8]> {
    let has_mark = matches!(bytes, [0xef | 0xfe | 0xff, ..]);
    let decoded = has_mark.then(|| milena_auth::text::decode(bytes).ok()).flatten();
    decoded.map_or(bytes.into(), |text| text.into_bytes().into())
}

pub fn invalid_json(error: &serde_json::Error) -> Failure {
    Failure::bad_request(format!("the JSON cannot be read: {}", without_value(&error.to_string())))
}

/// Removes the value from a message such as `invalid type: string "hunter2", expected a map`. It
/// may be a password, and responses end up in the logs of clients and proxies.
fn without_value(message: &str) -> String {
    let quotes_value =
        message.starts_with("invalid type: ") || message.starts_with("invalid value: ");
    let parts = message.rsplit_once(", expected ").filter(|_| quotes_value);
    let Some((found, expected)) = parts else { return message.to_owned() };
    let kind = found.split(['"', '`']).next().unwrap_or_default().trim_end();
    format!("{kind}, expected {expected}")
}
