//! The HTTP client for identity providers, schema registries and OpenTelemetry collectors:
//! `reqwest`, with Milena's TLS configuration and its rules for timeouts, response sizes,
//! redirects, proxies and retries.
//!
//! Errors never contain a header, a body, the query of a URL or the URL of a proxy.

mod client;
mod error;
mod message;
mod proxy;
mod redirect;
mod retry;
mod url;

pub use client::HttpClient;
pub use error::RequestError;
pub use message::{HttpRequest, HttpResponse};
pub use reqwest::{Method, header};
pub use retry::RetryPolicy;
pub use url::{HttpUrl, UrlError};
