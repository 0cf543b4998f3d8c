//! The media types of requests and responses, which all mean JSON.

use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, CONTENT_TYPE, ORIGIN};

use crate::context::body::check_media_type;

pub const PREFERRED: &str = "application/vnd.schemaregistry.v1+json";
const OFFERED: [&str; 3] = [PREFERRED, "application/vnd.schemaregistry+json", "application/json"];

/// Returns the type of the response; `None` if the client accepts none of them.
pub fn negotiate(headers: &HeaderMap) -> Option<&'static str> {
    let lists = headers.get_all(ACCEPT).iter().filter_map(|list| list.to_str().ok());
    let mut ranges = lists.flat_map(|list| list.split(',')).map(str::trim).peekable();
    if ranges.peek().is_none_or(|range| range.is_empty()) {
        return Some(PREFERRED);
    }
    let mut best = (0.0, None);
    for range in ranges {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0);
        let is_any = name.starts_with('*') || name.eq_ignore_ascii_case("application/*");
        let offered = OFFERED.into_iter().find(|it| is_any || it.eq_ignore_ascii_case(name));
        if offered.is_some() && quality > best.0 {
            best = (quality, offered);
        }
    }
    best.1
}

/// Whether a body may be read. A browser sends these types to another site only after a preflight
/// request, which fails here. It needs none for a body without a type, but then names its origin.
pub fn is_accepted_body(headers: &HeaderMap) -> bool {
    match headers.get(CONTENT_TYPE) {
        None => !headers.contains_key(ORIGIN),
        Some(given) => given == "application/octet-stream" || check_media_type(headers).is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accepted_type_with_the_highest_quality_is_chosen() {
        for (accept, expected) in [
            ("application/json", Some("application/json")),
            ("text/html, *; q=.2", Some(PREFERRED)),
            ("application/json; q=0.1, application/vnd.schemaregistry+json", Some(OFFERED[1])),
            ("application/vnd.schemaregistry.v2+json, application/json;q=0", None),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
            assert_eq!(negotiate(&headers), expected, "{accept}");
        }
    }
}
