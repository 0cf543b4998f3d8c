//! Sends requests.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use milena_auth::rustls::ClientConfig;
use milena_auth::tls::{ClientTls, client_config, no_trust_client_config};
use reqwest::header::{HeaderName, LOCATION, RETRY_AFTER};
use reqwest::redirect::Policy;

use super::error::RequestError;
use super::message::{HttpRequest, HttpResponse};
use super::retry::{RetryPolicy, parse_retry_after};
use super::url::HttpUrl;
use super::{proxy, redirect};

const USER_AGENT: &str = concat!("milena/", milena_protocol::release_version!());

/// How long an idle connection is kept, which is less than most servers keep it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// An HTTP client for one server. It has no socket and no task before its first request.
pub struct HttpClient {
    tls: Option<Arc<ClientConfig>>,
    timeout: Duration,
    max_response_bytes: usize,
    /// The connections to the origin of the last request. Proxy and TLS depend on the origin.
    pool: Mutex<Option<(HttpUrl, reqwest::Client)>>,
}

impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpClient").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl HttpClient {
    /// A client that uses `tls`, or else the system truststore once it needs TLS.
    ///
    /// `timeout` limits one attempt from connecting to the end of the body, with all redirects.
    /// `max_response_bytes` limits the decompressed body.
    pub fn new(
        tls: Option<Arc<ClientConfig>>,
        timeout: Duration,
        max_response_bytes: usize,
    ) -> Self {
        Self { tls, timeout, max_response_bytes, pool: Mutex::default() }
    }

    /// Sends a request once and returns the response, whatever its status is.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, RequestError> {
        let exchange = tokio::time::timeout(self.timeout, self.exchange(request));
        exchange.await.map_err(|_| RequestError::TimedOut(self.timeout))?
    }

    /// Sends a request until its outcome is final by `policy`, and returns the last outcome.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn send_with_retries(
        &self,
        request: &HttpRequest,
        policy: RetryPolicy,
    ) -> Result<HttpResponse, RequestError> {
        let mut attempt = 1;
        loop {
            let outcome = self.send(request).await;
            let Some(delay) = policy.delay(attempt, &outcome) else { return outcome };
            tokio::time::sleep(delay).await;
            attempt += 1;
        }
    }

    async fn exchange(&self, request: &HttpRequest) -> Result<HttpResponse, RequestError> {
        let mut url = request.url.clone();
        for _ in 0..=redirect::MAX_REDIRECTS {
            let builder = self.pool_for(&url)?.request(request.method.clone(), url.0.clone());
            let sent = builder.headers(request.headers.clone()).body(request.body.clone()).send();
            let response = sent.await.map_err(RequestError::transport)?;
            let status = response.status().as_u16();
            if !request.follows_redirects || !redirect::is_redirect(status) {
                return self.read_response(response).await;
            }
            url = redirect::target(request, &url, status, header(&response, &LOCATION))?;
        }
        Err(RequestError::Redirect("there are too many of them"))
    }

    async fn read_response(
        &self,
        mut response: reqwest::Response,
    ) -> Result<HttpResponse, RequestError> {
        let retry_after = header(&response, &RETRY_AFTER)
            .and_then(|value| parse_retry_after(value, SystemTime::now()));
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(RequestError::transport)? {
            if body.len() + chunk.len() > self.max_response_bytes {
                return Err(RequestError::TooLarge(self.max_response_bytes));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(HttpResponse { status: response.status().as_u16(), retry_after, body })
    }

    fn pool_for(&self, url: &HttpUrl) -> Result<reqwest::Client, RequestError> {
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, client)) = pool.as_ref().filter(|(last, _)| last.has_same_origin(url)) {
            return Ok(client.clone());
        }
        let client = self.build_pool(url)?;
        *pool = Some((url.clone(), client.clone()));
        Ok(client)
    }

    fn build_pool(&self, url: &HttpUrl) -> Result<reqwest::Client, RequestError> {
        let proxy = proxy::choose(url, |name| std::env::var(name).ok())?;
        let needs_tls = url.is_https() || proxy.as_ref().is_some_and(|proxy| proxy.is_https);
        let tls = match &self.tls {
            Some(tls) => Ok(ClientConfig::clone(tls)),
            None if needs_tls => client_config(&ClientTls::default()).map(Arc::unwrap_or_clone),
            None => no_trust_client_config(),
        };
        let tls = tls.map_err(|error| RequestError::Configuration(error.to_string()))?;
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .user_agent(USER_AGENT)
            .redirect(Policy::none())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http1_title_case_headers();
        let builder = match proxy {
            Some(choice) => builder.proxy(choice.proxy),
            None => builder.no_proxy(),
        };
        builder.build().map_err(RequestError::transport)
    }
}

fn header<'a>(response: &'a reqwest::Response, name: &HeaderName) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}
