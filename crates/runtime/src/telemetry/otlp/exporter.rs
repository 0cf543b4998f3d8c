//! Sends the export requests of one signal to a collector, with retries.

use std::fmt;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use milena_auth::rustls::ClientConfig;
use milena_client::http_client::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue};
use milena_client::http_client::{HttpClient, HttpRequest, HttpUrl, Method, RetryPolicy};
use milena_cluster::configs::HIDDEN;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;

use super::protobuf::encode_request;
use super::response::{PartialSuccess, error_message, partial_success};
use crate::system::blocking;

/// Without `Retry-After`, the delays add up to at most 15 s.
const RETRIES: RetryPolicy = RetryPolicy {
    max_attempts: 5,
    first_delay: Duration::from_secs(1),
    max_delay: Duration::from_secs(60),
};
/// The longest time for which a collector's `Retry-After` stops all exports.
const MAX_THROTTLE: Duration = Duration::from_secs(600);
/// The largest response.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// The shortest time between two warnings of one kind.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How much of a collector's message is logged.
const MAX_MESSAGE_CHARS: usize = 300;

/// The encoding of export requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Json,
    Protobuf,
}

/// Where and how a signal is exported.
pub(super) struct ExportTarget {
    pub url: HttpUrl,
    pub protocol: Protocol,
    pub is_compressed: bool,
    /// Their values are secrets.
    pub headers: HeaderMap,
    /// `None` for the system truststore.
    pub tls: Option<Arc<ClientConfig>>,
    /// The limit of one attempt.
    pub timeout: Duration,
}

/// Exports one signal, and logs what the collector does not accept.
pub struct OtlpExporter {
    pub(super) target: ExportTarget,
    client: HttpClient,
    /// Set when a request is given up while the collector still wants a pause.
    throttled_until: Mutex<Option<Instant>>,
    failure_logged_at: Mutex<Option<Instant>>,
    partial_success_logged_at: Mutex<Option<Instant>>,
}

impl fmt::Debug for OtlpExporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OtlpExporter").field("url", &self.target.url).finish_non_exhaustive()
    }
}

impl OtlpExporter {
    pub(super) fn new(target: ExportTarget) -> Self {
        Self {
            client: HttpClient::new(target.tls.clone(), target.timeout, MAX_RESPONSE_BYTES),
            target,
            throttled_until: Mutex::default(),
            failure_logged_at: Mutex::default(),
            partial_success_logged_at: Mutex::default(),
        }
    }

    /// Exports a request that is in OTLP's JSON form. Returns whether the collector accepted it.
    pub async fn export(&self, request: Value) -> bool {
        self.export_with(move || request).await.is_some()
    }

    /// Exports the request that `build` returns on a blocking thread. Returns how many of its items
    /// the collector has rejected, or `None` if the export has failed as a whole.
    pub async fn export_with(&self, build: impl FnOnce() -> Value + Send + 'static) -> Option<u64> {
        let protocol = self.target.protocol;
        let encode = move || match protocol {
            Protocol::Json => serde_json::to_vec(&build()),
            Protocol::Protobuf => encode_request(build()),
        };
        self.export_as(protocol, encode).await
    }

    /// Exports a request that is already Protobuf, whatever the configured protocol is. Returns
    /// whether the collector accepted it.
    pub async fn export_protobuf(&self, request: Vec<u8>) -> bool {
        self.export_as(Protocol::Protobuf, move || Ok(request)).await.is_some()
    }

    async fn export_as(
        &self,
        protocol: Protocol,
        encode: impl FnOnce() -> serde_json::Result<Vec<u8>> + Send + 'static,
    ) -> Option<u64> {
        let is_compressed = self.target.is_compressed;
        let encoded = blocking::spawn(move || {
            let body = encode()?;
            if is_compressed { gzip(&body) } else { Ok(body) }
        });
        // The task fails only when the runtime stops.
        let sent = match encoded.await.ok()? {
            Ok(body) => self.send(self.request(protocol, body)).await,
            Err(error) => Err(format!("cannot encode the request: {error}")),
        };
        let url = &self.target.url;
        match sent {
            Ok(partial) => {
                if partial != PartialSuccess::default() && may_log(&self.partial_success_logged_at)
                {
                    let (rejected, reason) = (partial.rejected, self.redact(partial.message));
                    warn!(%url, rejected, reason, "an OTLP export was a partial success");
                }
                Some(partial.rejected)
            }
            Err(error) => {
                if may_log(&self.failure_logged_at) {
                    warn!(%url, error, "an OTLP export failed, and its data is dropped");
                }
                None
            }
        }
    }

    fn request(&self, protocol: Protocol, body: Vec<u8>) -> HttpRequest {
        let content_type = match protocol {
            Protocol::Json => "application/json",
            Protocol::Protobuf => "application/x-protobuf",
        };
        let mut request = HttpRequest::new(Method::POST, self.target.url.clone());
        request.headers = self.target.headers.clone();
        request.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if self.target.is_compressed {
            request.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        request.body = body.into();
        request
    }

    async fn send(&self, request: HttpRequest) -> Result<PartialSuccess, String> {
        let throttled_until = *self.throttled_until.lock();
        if let Some(until) = throttled_until {
            tokio::time::sleep_until(until).await;
        }
        let response = self.client.send_with_retries(&request, RETRIES).await;
        let response = response.map_err(|error| error.to_string())?;
        if response.is_success() {
            return Ok(partial_success(&response.body));
        }
        if let Some(pause) = response.retry_after.filter(|_| response.is_retriable()) {
            *self.throttled_until.lock() = Some(Instant::now() + pause.min(MAX_THROTTLE));
        }
        let message = self.redact(error_message(&response.body));
        Err(format!("HTTP status {}: {message}", response.status))
    }

    /// Prepares a collector's message for the log. It may quote a header, or just the part after
    /// `Bearer`.
    fn redact(&self, mut message: String) -> String {
        for value in self.target.headers.values() {
            let value = String::from_utf8_lossy(value.as_bytes());
            if let Some(secret) = value.split_whitespace().next_back() {
                message = message.replace(secret, HIDDEN);
            }
        }
        message.chars().filter(|sign| !sign.is_control()).take(MAX_MESSAGE_CHARS).collect()
    }
}

fn may_log(logged_at: &Mutex<Option<Instant>>) -> bool {
    let mut logged_at = logged_at.lock();
    let is_due = logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
    if is_due {
        *logged_at = Some(Instant::now());
    }
    is_due
}

fn gzip(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes)?;
    encoder.finish()
}
