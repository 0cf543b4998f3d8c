//! Rejects a change whose options are where no handler reads them: in the query string, in a
//! header, or in the body of a DELETE. A request that ignored a dry run or a partition would change
//! more than its sender means.
//!
//! The bodies of POST, PUT and PATCH under `/v3` need no check, because their types deny unknown
//! fields.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::Method;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::time::timeout;

use crate::context::body::in_utf8;
use crate::context::error::Failure;

const DRY_RUN: &str = "validate_only";
/// More than any body that asks for nothing.
const MAX_UNUSED_BYTES: usize = 1024;
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The spellings of a dry run in a JSON object, which may have both words.
#[derive(Deserialize)]
struct DryRunFields {
    #[serde(alias = "validateOnly", alias = "validate-only")]
    validate_only: Option<Box<RawValue>>,
    #[serde(alias = "dryRun", alias = "dry-run")]
    dry_run: Option<Box<RawValue>>,
}

/// Passes on all other requests, including those with other unknown parameters.
pub async fn check(request: Request, next: Next) -> Response {
    if request.method().is_safe() || request.uri().path().starts_with("/console") {
        return next.run(request).await;
    }
    let (head, mut body) = request.into_parts();
    let mut checked = check_head(&head);
    if checked.is_ok() && head.method == Method::DELETE {
        checked = receive_unused_body(std::mem::take(&mut body)).await;
    }
    match checked {
        Ok(()) => next.run(Request::from_parts(head, body)).await,
        Err(failure) => failure.into_response(),
    }
}

fn check_head(head: &Parts) -> Result<(), Failure> {
    match misplaced_field(head) {
        None => Ok(()),
        Some(DRY_RUN) if head.method == Method::DELETE => Err(no_dry_run()),
        Some(field) if head.method == Method::DELETE => Err(Failure::bad_request(format!(
            "nothing was changed: {field} is not a parameter of this request; only its path \
             selects what it deletes"
        ))),
        Some(field) => Err(Failure::bad_request(format!(
            "nothing was changed: {field} is not a query parameter or a header; put it in the \
             JSON body, if /openapi.json lists it for this request"
        ))),
    }
}

/// Rejects a dry run in any part of a change that has none, and whose body may have unknown fields.
pub fn reject_dry_run(head: &Parts, body: &[u8]) -> Result<(), Failure> {
    let is_requested = misplaced_field(head) == Some(DRY_RUN) || has_dry_run(body);
    if is_requested { Err(no_dry_run()) } else { Ok(()) }
}

/// Receives the body of a request that takes none.
///
/// # Errors
/// 400 if the body asks for anything. Some clients send `{}` or `null` with every request.
pub async fn receive_unused_body(body: Body) -> Result<(), Failure> {
    match timeout(RECEIVE_TIMEOUT, to_bytes(body, MAX_UNUSED_BYTES)).await {
        Ok(Ok(bytes)) if has_dry_run(&bytes) => Err(no_dry_run()),
        Ok(Ok(bytes)) if asks_for_nothing(&in_utf8(&bytes)) => Ok(()),
        _ => Err(Failure::bad_request("nothing was changed: this request takes no body")),
    }
}

fn no_dry_run() -> Failure {
    Failure::bad_request(format!("nothing was changed: this request has no dry run ({DRY_RUN})"))
}

fn has_dry_run(body: &[u8]) -> bool {
    let Ok(fields) = serde_json::from_slice::<DryRunFields>(&in_utf8(body)) else { return false };
    [fields.validate_only, fields.dry_run].iter().flatten().any(|value| value.get() != "false")
}

fn asks_for_nothing(body: &[u8]) -> bool {
    match serde_json::from_slice(body) {
        Ok(Value::Null) => true,
        Ok(Value::Object(fields)) => {
            fields.iter().all(|(name, value)| value == false && field_of(name) == Some(DRY_RUN))
        }
        _ => body.trim_ascii().is_empty(),
    }
}

/// Returns the field that a query parameter or a header stands for. A dry run comes first.
fn misplaced_field(head: &Parts) -> Option<&'static str> {
    let query = head.uri.query().unwrap_or_default().split('&');
    let parameters = query.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let headers = head.headers.iter().map(|(name, value)| {
        (name.as_str().trim_start_matches("x-"), value.to_str().unwrap_or_default())
    });
    let is_dry_run = |(name, value): (&str, &str)| {
        field_of(name) == Some(DRY_RUN) && !value.eq_ignore_ascii_case("false")
    };
    if parameters.clone().chain(headers).any(is_dry_run) {
        return Some(DRY_RUN);
    }
    parameters.filter_map(|(name, _)| field_of(name)).find(|field| *field != DRY_RUN)
}

/// Compares without case and separators, and allocates nothing: every produce request passes here.
fn field_of(name: &str) -> Option<&'static str> {
    let letters = name.bytes().filter(|byte| !matches!(byte, b'_' | b'-'));
    let is = |word: &str| letters.clone().map(|byte| byte.to_ascii_lowercase()).eq(word.bytes());
    if is("validateonly") || is("dryrun") {
        Some(DRY_RUN)
    } else {
        (is("partition") || is("partitionid")).then_some("partition_id")
    }
}
