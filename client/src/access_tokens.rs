//! The tokens with which a client authenticates by OAUTHBEARER. They come from a file or an
//! identity provider.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milena_auth::jaas::JaasConfig;
use milena_auth::text;
use milena_auth::token::{AccessToken, ClientCredentials};
use tokio::sync::Mutex;

use crate::http_client::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use crate::http_client::{HttpClient, HttpRequest, HttpUrl, Method, RetryPolicy};
use crate::https;

const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
const URL_ENCODE: &str = "sasl.oauthbearer.header.urlencode";

/// A connection to a broker waits for the token, so the retries are few and quick.
const RETRIES: RetryPolicy = RetryPolicy {
    max_attempts: 3,
    first_delay: Duration::from_millis(100),
    max_delay: Duration::from_secs(2),
};
/// How long a failed renewal is not repeated while the current token is still valid.
const RENEWAL_PAUSE_MS: i64 = 5_000;

/// A client's source of access tokens, with the current token.
pub struct AccessTokens {
    source: TokenSource,
    extensions: BTreeMap<String, String>,
    current: Mutex<Option<CachedToken>>,
}

struct CachedToken {
    token: AccessToken,
    renew_at_ms: i64,
}

enum TokenSource {
    /// A file that another process renews.
    File(PathBuf),
    Provider(Box<TokenEndpoint>),
}

struct TokenEndpoint {
    url: HttpUrl,
    credentials: ClientCredentials,
    client: HttpClient,
}

impl fmt::Display for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => fmt::Display::fmt(&path.display(), f),
            Self::Provider(endpoint) => fmt::Display::fmt(&endpoint.url, f),
        }
    }
}

impl fmt::Debug for AccessTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = self.source.to_string();
        f.debug_struct("AccessTokens").field("source", &source).finish_non_exhaustive()
    }
}

impl AccessTokens {
    /// Reads `sasl.oauthbearer.token.endpoint.url`, which is a `file:` or `https:` URL or an
    /// `http:` URL on loopback, and the client's credentials:
    /// `sasl.oauthbearer.client.credentials.client.id`, `….secret` and `sasl.oauthbearer.scope`,
    /// or the older options `clientId`, `clientSecret` and `scope` of `sasl.jaas.config`.
    ///
    /// # Errors
    /// When a property is missing or invalid. The message names the property.
    pub fn from_properties(
        properties: &BTreeMap<String, String>,
        jaas: &JaasConfig,
    ) -> Result<Self, String> {
        let get = |key: &str, option: &str| {
            let value = properties.get(key).map(|value| value.trim());
            value.filter(|value| !value.is_empty()).or_else(|| jaas.option(option))
        };
        let url = get(ENDPOINT, ENDPOINT).ok_or_else(|| {
            format!("{ENDPOINT} is missing; expected file:///PATH or https://HOST/PATH")
        })?;
        let required = |key: &str, option: &str| {
            get(key, option).map(str::to_owned).ok_or_else(|| format!("{key} is missing"))
        };
        let source = if let Some(path) = https::file_path(url) {
            TokenSource::File(path)
        } else {
            let url = HttpUrl::parse_secure(url)
                .map_err(|error| format!("{ENDPOINT}: expected file:///PATH or {error}"))?;
            let is_url_encoded = get(URL_ENCODE, URL_ENCODE).unwrap_or("false").to_lowercase();
            let credentials = ClientCredentials {
                client_id: required(CLIENT_ID, "clientId")?,
                client_secret: required(CLIENT_SECRET, "clientSecret")?,
                scope: get(SCOPE, "scope").map(str::to_owned),
                is_url_encoded: is_url_encoded
                    .parse()
                    .map_err(|_| format!("{URL_ENCODE}: expected true or false"))?,
            };
            let client = https::provider_client(&url, Some(jaas))
                .map_err(|error| format!("sasl.jaas.config: {error}"))?;
            TokenSource::Provider(Box::new(TokenEndpoint { url, credentials, client }))
        };
        let extensions = jaas.extensions().map(|(key, value)| (key.to_owned(), value.to_owned()));
        Ok(Self { source, extensions: extensions.collect(), current: Mutex::new(None) })
    }

    /// The SASL extensions that are sent with the token: the options `extension_NAME` of
    /// `sasl.jaas.config`.
    pub fn extensions(&self) -> impl Iterator<Item = (&str, &str)> {
        self.extensions.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// A token for an authentication. A token is reused until most of its lifetime is over, and if
    /// no new one is available, until it expires.
    ///
    /// # Errors
    /// When no token can be obtained. The message gives the reason and contains no secrets.
    pub async fn token(&self) -> Result<String, String> {
        let mut current = self.current.lock().await;
        if let Some(cached) = current.as_ref().filter(|cached| now_ms() < cached.renew_at_ms) {
            return Ok(cached.token.text().to_owned());
        }
        let fetched = match &self.source {
            TokenSource::File(path) => {
                let path = path.clone();
                let read = tokio::task::spawn_blocking(move || text::read(path)).await;
                read.unwrap_or_else(|stopped| Err(stopped.into()))
                    .map(|text| AccessToken::new(&text, now_ms()))
                    .map_err(|error| error.to_string())
            }
            TokenSource::Provider(endpoint) => {
                // Boxed, or the future of every connection would contain that of an HTTP request.
                let request: Pin<Box<dyn Future<Output = _> + Send + '_>> =
                    Box::pin(endpoint.request_token());
                request.await
            }
        };
        let (token, renew_at_ms) = match (fetched, current.take()) {
            (Ok(token), _) => {
                let renew_at_ms = token.renew_at_ms();
                (token, renew_at_ms)
            }
            (Err(_), Some(CachedToken { token, .. })) if now_ms() < token.expires_at_ms() => {
                let renew_at_ms = token.expires_at_ms().min(now_ms() + RENEWAL_PAUSE_MS);
                (token, renew_at_ms)
            }
            (Err(error), _) => return Err(format!("{}: {error}", self.source)),
        };
        Ok(current.insert(CachedToken { token, renew_at_ms }).token.text().to_owned())
    }
}

impl TokenEndpoint {
    async fn request_token(&self) -> Result<AccessToken, String> {
        let mut authorization = HeaderValue::try_from(self.credentials.authorization())
            .map_err(|error| error.to_string())?;
        authorization.set_sensitive(true);
        let mut request = HttpRequest::new(Method::POST, self.url.clone());
        request.headers.extend([
            (AUTHORIZATION, authorization),
            (ACCEPT, HeaderValue::from_static("application/json")),
            (CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")),
        ]);
        request.body = self.credentials.form().into();
        let response = self.client.send_with_retries(&request, RETRIES).await;
        let response = response.map_err(|error| error.to_string())?;
        AccessToken::from_response(response.status, &response.body, now_ms())
            .map_err(|error| error.to_string())
    }
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";

    fn read(properties: &[(&str, &str)], options: &str) -> Result<AccessTokens, String> {
        let jaas = JaasConfig::read(&format!("{MODULE} required {options};")).unwrap();
        let pairs = properties.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        AccessTokens::from_properties(&pairs.collect(), &jaas)
    }

    #[test]
    fn kafkas_properties_take_effect_and_errors_reveal_no_secret() {
        let url = (ENDPOINT, "https://id.example/token");
        for (properties, options) in [
            (
                &[url, (CLIENT_ID, "app"), (CLIENT_SECRET, "hidden")][..],
                "clientId=other extension_logicalCluster=lkc-1",
            ),
            (
                &[url],
                "clientId=app clientSecret=hidden scope=kafka extension_logicalCluster=\"lkc-1\"",
            ),
        ] {
            let tokens = read(properties, options).unwrap();
            let TokenSource::Provider(endpoint) = &tokens.source else { panic!() };
            let credentials = &endpoint.credentials;
            assert_eq!((&*credentials.client_id, &*credentials.client_secret), ("app", "hidden"));
            assert!(!format!("{tokens:?}").contains("hidden"));
            assert!(tokens.extensions().eq([("logicalCluster", "lkc-1")]));
        }
        for (properties, options, says) in [
            (&[][..], "clientId=app clientSecret=hidden", ENDPOINT),
            (&[(ENDPOINT, "http://id.example/token")], "", "https://"),
            (&[url], "clientSecret=hidden", CLIENT_ID),
            (&[url], "clientId=app", CLIENT_SECRET),
        ] {
            let error = read(properties, options).unwrap_err();
            assert!(error.contains(says) && !error.contains("hidden"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_token_file_that_was_renewed_is_read_again() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let tokens = read(&[(ENDPOINT, &format!("file://{}", file.path().display()))], "").unwrap();
        for token in ["first", "second"] {
            std::fs::write(file.path(), format!("{token}\n")).unwrap();
            assert_eq!(tokens.token().await.unwrap(), token);
        }
    }

    #[tokio::test]
    async fn a_token_outlives_its_source_until_it_expires() {
        let tokens = read(&[(ENDPOINT, "file:///missing/token")], "").unwrap();
        for (expires_in, is_used) in [(3600, true), (0, false)] {
            let body = format!(r#"{{"access_token":"old","expires_in":{expires_in}}}"#);
            let token = AccessToken::from_response(200, body.as_bytes(), now_ms()).unwrap();
            *tokens.current.lock().await = Some(CachedToken { token, renew_at_ms: 0 });
            assert_eq!(tokens.token().await.is_ok(), is_used);
        }
    }
}
