//! Requests and responses. They have no `Debug`, because headers and bodies hold secrets.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{ACCEPT, HeaderMap};

use super::url::HttpUrl;

/// A request.
#[derive(Clone)]
#[non_exhaustive]
pub struct HttpRequest {
    /// The method.
    pub method: Method,
    /// The URL.
    pub url: HttpUrl,
    /// The headers. All but `Accept` count as credentials, and reach no other origin.
    pub headers: HeaderMap,
    /// The body, which reaches no other origin either.
    pub body: Bytes,
    /// Whether redirects are followed, or returned as the response.
    pub follows_redirects: bool,
}

impl HttpRequest {
    /// A request without headers and body that follows redirects.
    pub fn new(method: Method, url: HttpUrl) -> Self {
        Self { method, url, headers: HeaderMap::new(), body: Bytes::new(), follows_redirects: true }
    }

    /// Whether any server may see this request.
    pub(super) fn is_public(&self) -> bool {
        self.body.is_empty() && self.headers.keys().all(|name| name == ACCEPT)
    }
}

/// A complete response, with any status.
#[derive(Clone)]
#[non_exhaustive]
pub struct HttpResponse {
    /// The status, such as 200.
    pub status: u16,
    /// How long the server wants the client to wait, from `Retry-After`.
    pub retry_after: Option<Duration>,
    /// The decompressed body.
    pub body: Vec<u8>,
}

impl HttpResponse {
    /// Whether the status is 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the status means that the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        matches!(self.status, 429 | 502 | 503 | 504)
    }
}
