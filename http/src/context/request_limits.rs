//! Limits for all routes: the caller's request quota, the number of listings that are built at the
//! same time, and the memory of responses that the client has not read.

use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt as _;
use milena_broker::admission::MEMORY_WAIT_TIMEOUT;
use milena_broker::api::{Broker, HandlingTime};
use milena_cluster::quota::QuotaKind;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// Listings and pages that may be built at the same time. Each may copy the cluster's state.
static LISTINGS: Semaphore = Semaphore::const_new(32);
/// The ends of the paths that have their own limits, and may wait for records or quotas.
const RECORD_PATHS: [&str; 4] = ["/records", "/records:stream", "/records/export", "/dead-letters"];

/// Waits for a permit of a node-wide limit. `what` names the requests that share it.
///
/// # Errors
/// 503 if none becomes free in time.
pub async fn acquire(
    permits: &'static Semaphore,
    what: &str,
) -> Result<SemaphorePermit<'static>, Failure> {
    let permit = tokio::time::timeout(MEMORY_WAIT_TIMEOUT, permits.acquire()).await;
    permit.ok().and_then(Result::ok).ok_or_else(|| {
        let message = format!("this node is busy with other {what}; retry later");
        Failure::plain(StatusCode::SERVICE_UNAVAILABLE, message)
    })
}

/// Runs a request within the limits.
pub async fn apply(broker: &Arc<Broker>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let is_api = ["/v3/", "/kafka/", "/console"].iter().any(|prefix| path.starts_with(prefix));
    // A supervisor would restart a node whose probes are throttled.
    if !is_api && !path.ends_with("metrics") {
        return next.run(request).await;
    }
    let is_listing =
        is_api && matches!(*request.method(), Method::GET | Method::HEAD) && !is_for_records(path);
    let (mut parts, body) = request.into_parts();
    let caller = match HttpRequestContext::of(&parts, broker) {
        Ok(caller) => caller,
        Err(failure) => return failure.into_response(),
    };
    parts.extensions.insert(caller.clone());
    let handled = metered(&caller, async {
        let _permit = match is_listing {
            true => Some(acquire(&LISTINGS, "listings").await?),
            false => None,
        };
        Ok::<_, Failure>(next.run(Request::from_parts(parts, body)).await)
    });
    let (head, body) = handled.await.into_response().into_parts();
    Response::from_parts(head, counted_body(caller, body).await)
}

/// Whether a path reads records, as opposed to describing a topic that is named `records`.
fn is_for_records(path: &str) -> bool {
    let parent = RECORD_PATHS.iter().find_map(|end| path.strip_suffix(end));
    parent.is_some_and(|parent| {
        parent.starts_with("/console/topics/") || parent.contains("/partitions/")
    })
}

/// Waits until the caller is within its request quota, and charges the CPU time of `work` to it.
pub async fn metered<T>(caller: &HttpRequestContext, work: impl Future<Output = T>) -> T {
    let Some(quota) = caller.within_quota(QuotaKind::Request).await else { return work.await };
    let mut time = HandlingTime::new(&caller.broker);
    let output = time.drive(std::pin::pin!(work)).await;
    quota.charge_ahead(time.percent_seconds());
    output
}

/// A body whose large parts count towards the response budget until they are sent.
async fn counted_body(caller: HttpRequestContext, body: Body) -> Body {
    if body.size_hint().exact().is_some() {
        // It is in memory already, in one piece.
        let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
        return counted(&caller, bytes).into();
    }
    let state = (caller, body.into_data_stream());
    Body::from_stream(futures_util::stream::unfold(state, |(caller, mut parts)| async move {
        let part = metered(&caller, parts.next()).await?;
        Some((part.map(|bytes| counted(&caller, bytes)), (caller, parts)))
    }))
}

/// Counts bytes towards the response budget until they are dropped.
pub fn counted(caller: &HttpRequestContext, bytes: Bytes) -> Bytes {
    match caller.hold_response(bytes.len()) {
        Some(held) => guarded(bytes, held),
        None => bytes,
    }
}

/// Keeps a reservation of memory until the bytes are dropped.
pub fn guarded(bytes: Bytes, reservation: impl Send + 'static) -> Bytes {
    Bytes::from_owner(GuardedBytes { bytes, _reservation: reservation })
}

struct GuardedBytes<R> {
    bytes: Bytes,
    _reservation: R,
}

impl<R> AsRef<[u8]> for GuardedBytes<R> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
