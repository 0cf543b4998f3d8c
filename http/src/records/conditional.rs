//! Conditional appends over HTTP. `If-Match` names the offset that the first record must get, and
//! the `ETag` of the response is the partition's next offset.

use axum::http::header::{ETAG, IF_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use milena_protocol::ids::Offset;
use milena_protocol::record::expected_offset::{OffsetConflict, parse_offset};

use crate::context::error::Failure;

pub const MAX_RECORDS: usize = 1000;

pub enum ConditionalFailure {
    Conflict(OffsetConflict),
    Other(Failure),
}

impl From<Failure> for ConditionalFailure {
    fn from(failure: Failure) -> Self {
        Self::Other(failure)
    }
}

impl IntoResponse for ConditionalFailure {
    fn into_response(self) -> Response {
        match self {
            Self::Conflict(conflict) => {
                let failure = Failure::plain(StatusCode::PRECONDITION_FAILED, conflict.to_string());
                with_next_offset(conflict.next, failure.into_response())
            }
            Self::Other(failure) => failure.into_response(),
        }
    }
}

/// Returns the offset in `If-Match`, with or without quotes. `*` matches any offset.
///
/// # Errors
/// 400 unless the header is a single offset.
pub fn expected_offset(headers: &HeaderMap) -> Result<Option<Offset>, Failure> {
    let mut values = headers.get_all(IF_MATCH).iter().map(HeaderValue::as_bytes);
    let offset = match (values.next(), values.next()) {
        (None, _) | (Some(b"*"), None) => return Ok(None),
        (Some([b'"', digits @ .., b'"'] | digits), None) => parse_offset(digits),
        (Some(_), Some(_)) => None,
    };
    let invalid = || Failure::bad_request("If-Match must be one offset, such as \"42\"");
    offset.map(Some).ok_or_else(invalid)
}

/// Adds the `ETag` that the next conditional append can pass as `If-Match`.
pub fn with_next_offset(next: Offset, response: Response) -> Response {
    ([(ETAG, format!("\"{next}\""))], response).into_response()
}
