//! Ends a request, or the stream in its response, when the caller's session ends.

use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use futures_util::StreamExt as _;
use milena_broker::access::{Session, SessionEnd};

use crate::context::error::Failure;

/// Awaits a response while the session lasts. If the response is a stream, it ends with an error
/// when the session does.
///
/// # Errors
/// When the session ends before there is a response.
pub async fn while_valid(
    session: Option<Arc<Session>>,
    response: impl Future<Output = Response>,
) -> Result<Response, SessionEnd> {
    let Some(session) = session else { return Ok(response.await) };
    let mut watch = session.watch();
    let response = tokio::select! {
        biased;
        end = watch.ended() => return Err(end),
        response = response => response,
    };
    if response.body().size_hint().exact().is_some() {
        return Ok(response);
    }
    let content_type = response.headers().get(CONTENT_TYPE);
    let is_event_stream = content_type.is_some_and(|kind| kind == "text/event-stream");
    Ok(response.map(|body| {
        // The stream keeps the session open.
        let open = Some((body.into_data_stream(), watch, session));
        Body::from_stream(futures_util::stream::unfold(open, move |open| async move {
            let (mut chunks, mut watch, session) = open?;
            let chunk = tokio::select! {
                biased;
                end = watch.ended() => return Some((Ok(last_chunk(end, is_event_stream)), None)),
                chunk = chunks.next() => chunk?,
            };
            Some((chunk, Some((chunks, watch, session))))
        }))
    }))
}

/// The error that ends a stream: an event, or a line of JSON.
fn last_chunk(end: SessionEnd, is_event_stream: bool) -> Bytes {
    let error = Failure::plain(StatusCode::UNAUTHORIZED, end.to_string()).into_body();
    let json = serde_json::to_string(&error).unwrap_or_default();
    match is_event_stream {
        true => format!("event: error\ndata: {json}\n\n").into(),
        false => format!("{json}\r\n").into(),
    }
}
