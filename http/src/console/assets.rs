//! The console's style sheets and scripts. They are embedded in the binary, so that the console
//! works without internet access.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::response::{IntoResponse, Response};

use crate::context::error::Failure;
use crate::context::handler::{Argument, ArgumentError, IncomingRequest};
use crate::context::path::path_parameter;

/// The files by name. A page loads those that are not in a list below with `Page::asset`.
const FILES: &[(&str, &str)] = &[
    ("charts.js", include_str!("assets/charts.js")),
    ("console.css", include_str!("assets/console.css")),
    ("console.js", include_str!("assets/console.js")),
    ("icon.svg", include_str!("assets/icon.svg")),
    ("records.css", include_str!("assets/records.css")),
    ("records.js", include_str!("assets/records.js")),
    ("theme.js", include_str!("assets/theme.js")),
    ("uplot.css", include_str!("assets/vendor/uplot.css")),
    ("uplot.js", include_str!("assets/vendor/uplot.js")),
];

/// The files that every page loads.
pub const EVERY_PAGE: &[&str] = &["console.css", "console.js"];
/// The files that pages with charts load, in order.
pub const CHARTS: &[&str] = &["uplot.css", "uplot.js", "charts.js"];

/// Returns the URL of a file. It changes with the content of the files, so browsers may cache it.
pub fn url(name: &str) -> String {
    static VERSION: LazyLock<u64> = LazyLock::new(|| {
        let mut hasher = DefaultHasher::new();
        FILES.hash(&mut hasher);
        hasher.finish()
    });
    format!("/console/assets/{name}?{:x}", *VERSION)
}

pub struct FileName(pub String);

impl Argument for FileName {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError> {
        Ok(Self(path_parameter(request, "name")?))
    }
}

pub async fn serve(FileName(name): FileName) -> Result<Response, Failure> {
    let found = FILES.iter().find(|(known, _)| *known == name);
    let missing = || Failure::not_found(format!("the console has no file {name}"));
    let (_, content) = found.ok_or_else(missing)?;
    let media_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let headers = [
        (CONTENT_TYPE, media_type),
        (CACHE_CONTROL, "private, max-age=86400"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, *content).into_response())
}
