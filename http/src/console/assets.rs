//! The console's style sheet and script. They are embedded in the binary, so that the console works
//! without internet access.

use axum::extract::Path;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};

use super::frame::PageFailure;
use crate::context::error::Failure;

/// The files, with their media types.
const FILES: [(&str, &str, &str); 2] = [
    ("console.css", "text/css; charset=utf-8", include_str!("assets/console.css")),
    ("console.js", "text/javascript; charset=utf-8", include_str!("assets/console.js")),
];

/// Serves a file. Its URL changes with each release, so browsers may cache it.
pub async fn serve(Path(name): Path<String>) -> Result<Response, PageFailure> {
    let found = FILES.iter().find(|(known, ..)| *known == name);
    let missing = || Failure::not_found(format!("the console has no file {name}"));
    let (_, media_type, content) = found.ok_or_else(missing)?;
    let headers = [(CONTENT_TYPE, *media_type), (CACHE_CONTROL, "private, max-age=86400")];
    Ok((headers, *content).into_response())
}
