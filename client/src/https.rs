//! How identity providers are reached: their truststore, and the limits of requests to them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use milena_auth::jaas::JaasConfig;
use milena_auth::tls::{CertificateStore, ClientTls, client_config};
use tokio_rustls::rustls::ClientConfig;

use crate::http_client::{HttpClient, HttpUrl};

/// The longest time that a request takes, from connecting to the end of the response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response. Key sets have a few kilobytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The path of a `file:` URL; `None` for any other URL.
pub fn file_path(url: &str) -> Option<PathBuf> {
    let path = url.strip_prefix("file:")?;
    Some(PathBuf::from(path.strip_prefix("//").unwrap_or(path)))
}

/// The client for an identity provider at `url`, with the truststore of [`provider_tls`].
///
/// # Errors
/// When the truststore cannot be used, with the reason.
pub fn provider_client(url: &HttpUrl, jaas: Option<&JaasConfig>) -> Result<HttpClient, String> {
    let keys = ["ssl.truststore.certificates", "ssl.truststore.location"];
    let has_truststore = jaas.is_some_and(|jaas| keys.iter().any(|key| jaas.option(key).is_some()));
    // Plain HTTP must work on a machine without a system truststore.
    let tls = (url.is_https() || has_truststore).then(|| provider_tls(jaas)).transpose()?;
    Ok(HttpClient::new(tls, TIMEOUT, MAX_RESPONSE_BYTES))
}

/// Builds the TLS configuration for an identity provider. It trusts the system's certificate
/// authorities or, as in Kafka, those in the truststore that `sasl.jaas.config` specifies with
/// `ssl.truststore.location` or `ssl.truststore.certificates`.
///
/// # Errors
/// When the truststore cannot be used. The message gives the reason.
pub fn provider_tls(jaas: Option<&JaasConfig>) -> Result<Arc<ClientConfig>, String> {
    let option = |key| jaas.and_then(|jaas| jaas.option(key));
    let store = match (option("ssl.truststore.certificates"), option("ssl.truststore.location")) {
        (Some(text), _) => Some(text.as_bytes().to_vec()),
        (None, Some(path)) => {
            let read = milena_auth::text::read_bytes(path);
            Some(read.map_err(|error| format!("ssl.truststore.location={path}: {error}"))?)
        }
        (None, None) => None,
    };
    let password = option("ssl.truststore.password");
    let authorities = store.map(|store| CertificateStore::open(&store, password)).transpose();
    let authorities = authorities.map_err(|error| format!("ssl.truststore: {error}"))?;
    client_config(&ClientTls { authorities, ..ClientTls::default() })
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use milena_auth::authority::Authority;
    use milena_auth::tls::{ClientAuth, Identity, ServerTls, TlsVersions, server_config};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::http_client::{HttpRequest, Method, RequestError};

    /// Starts a server that sends the same response on every connection and leaves it open, then
    /// sends it a request.
    async fn response_of(
        response: Vec<u8>,
        host: &str,
        is_trusted: bool,
    ) -> Result<Vec<u8>, RequestError> {
        let now = SystemTime::now();
        let (ours, other) = (Authority::create(now).unwrap(), Authority::create(now).unwrap());
        let store = ours.certify_node(&["localhost".to_owned()], now, TIMEOUT * 100).unwrap();
        let config = server_config(&ServerTls {
            identity: Identity::read(store.as_bytes(), store.as_bytes()).unwrap(),
            client_auth: ClientAuth::None,
            authorities: None,
            versions: TlsVersions::default(),
        });
        let acceptor = TlsAcceptor::from(config.unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let Ok(mut stream) = acceptor.accept(stream).await else { return };
            let mut request = [0; 1024];
            let bytes = stream.read(&mut request).await.unwrap();
            assert!(request[..bytes].starts_with(b"GET /keys HTTP/1.1\r\n"));
            // The client closes the connection when it has seen enough.
            let _ = stream.write_all(&response).await;
            let _ = stream.flush().await;
            let _ = stream.read(&mut request).await;
        });
        let trusted = if is_trusted { &ours } else { &other };
        let jaas = format!(
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
             ssl.truststore.certificates=\"{}\";",
            trusted.certificate_pem().replace('\n', "\\n")
        );
        let url = HttpUrl::parse(&format!("https://{host}:{port}/keys")).unwrap();
        let client = provider_client(&url, Some(&JaasConfig::read(&jaas).unwrap())).unwrap();
        let response = client.send(&HttpRequest::new(Method::GET, url)).await;
        server.await.unwrap();
        response.map(|it| it.body)
    }

    #[tokio::test]
    async fn only_trusted_servers_are_queried() {
        let hello = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello".to_vec();
        let response = response_of(hello.clone(), "localhost", true).await.unwrap();
        assert_eq!(response, b"hello");
        let untrusted = response_of(hello.clone(), "localhost", false).await;
        assert!(untrusted.unwrap_err().to_string().contains("certificate"));
        let other_name = response_of(hello, "127.0.0.1", true).await;
        assert!(other_name.unwrap_err().to_string().contains("certificate"));
    }

    /// A broken identity provider must not be able to exhaust a node's memory.
    #[tokio::test]
    async fn large_responses_are_truncated() {
        let mut response = b"HTTP/1.1 200 OK\r\n\r\n".to_vec();
        response.resize(MAX_RESPONSE_BYTES * 2, b' ');
        let response = response_of(response, "localhost", true).await;
        assert!(matches!(response, Err(RequestError::TooLarge(_))), "{response:?}");
    }
}
