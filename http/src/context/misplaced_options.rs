//! Rejects a change whose query string asks for a dry run or for one partition. Both belong in the
//! body, and a request that ignored them would change more than its sender means.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::context::error::Failure;

/// Passes on all other requests, including those with other unknown parameters.
pub async fn check(request: Request, next: Next) -> Response {
    let uri = request.uri();
    let is_change = !request.method().is_safe() && !uri.path().starts_with("/console");
    let query = uri.query().filter(|_| is_change);
    match query.and_then(|query| query.split('&').find_map(intended_field)) {
        Some(field) => Failure::bad_request(format!(
            "nothing was changed: {field} is not a query parameter; put it in the JSON body, if \
             /openapi.json lists it for this request"
        ))
        .into_response(),
        None => next.run(request).await,
    }
}

fn intended_field(parameter: &str) -> Option<&'static str> {
    let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
    match name.replace(['_', '-'], "").to_ascii_lowercase().as_str() {
        "validateonly" | "dryrun" if !value.eq_ignore_ascii_case("false") => Some("validate_only"),
        "partition" | "partitionid" => Some("partition_id"),
        _ => None,
    }
}
