//! Console forms, which only the console's own pages may submit.

use std::sync::Arc;

use axum::Form;
use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::http::HeaderMap;
use axum::http::header::{HOST, ORIGIN};
use milena_broker::broker::Broker;
use milena_broker::limits::memory_budget::MemoryReservation;
use serde::de::DeserializeOwned;

use super::frame::PageFailure;
use crate::context::body;
use crate::context::error::Failure;

/// The maximum size of a form, in bytes.
pub const MAX_FORM_BYTES: usize = 2 << 20;

/// The fields of a form submitted by one of the console's pages.
pub struct ConsoleForm<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Arc<Broker>> for ConsoleForm<T> {
    type Rejection = PageFailure;

    async fn from_request(request: Request, broker: &Arc<Broker>) -> Result<Self, PageFailure> {
        if !is_from_own_page(request.headers()) {
            let message = "only pages of this console may send its forms; programs use the paths \
                           that GET /openapi.json lists";
            return Err(Failure::forbidden(message).into());
        }
        let (parts, content) = request.into_parts();
        let mut share = MemoryReservation::new(&broker.request_budget);
        let bytes = body::collect(content, MAX_FORM_BYTES, &mut share).await?;
        let request = Request::from_parts(parts, Body::from(bytes.freeze()));
        let Form(fields) = Form::from_request(request, broker)
            .await
            .map_err(|rejection| Failure::bad_request(rejection.body_text()))?;
        Ok(Self(fields))
    }
}

/// Returns whether a request comes from one of the console's own pages. This prevents cross-site
/// request forgery with the password that the browser has cached.
fn is_from_own_page(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(site) = text("sec-fetch-site") {
        return site == "same-origin";
    }
    let origin = text(ORIGIN.as_str()).and_then(|origin| origin.split_once("://"));
    origin.is_some_and(|(_, host)| Some(host) == text(HOST.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another site must not be able to delete topics with the password that the browser has
    /// cached.
    #[test]
    fn only_own_pages_may_send_forms() {
        for (expected, headers) in [
            (true, vec![("sec-fetch-site", "same-origin")]),
            (false, vec![("sec-fetch-site", "cross-site"), ("host", "a"), ("origin", "http://a")]),
            (false, vec![("sec-fetch-site", "same-site")]),
            (true, vec![("host", "a:9644"), ("origin", "http://a:9644")]),
            (false, vec![("host", "a:9644"), ("origin", "http://b:9644")]),
            (false, vec![("host", "a:9644"), ("origin", "null")]),
            (false, vec![("host", "a:9644")]),
        ] {
            let mut map = HeaderMap::new();
            for (name, value) in &headers {
                map.insert(*name, value.parse().unwrap());
            }
            assert_eq!(is_from_own_page(&map), expected, "{headers:?}");
        }
    }
}
