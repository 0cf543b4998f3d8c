//! Why a request has no response.

use std::error::Error;
use std::io;
use std::time::Duration;

use milena_auth::rustls;

/// Why a request has no response. The message names neither the server nor a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The truststore or a proxy variable cannot be used.
    #[error("{0}")]
    Configuration(String),
    /// TLS failed, usually because one side does not trust the other's certificate.
    #[error("TLS failed: {0}")]
    Tls(String),
    /// The server is unreachable, or the connection failed.
    #[error("{0}")]
    Transport(String),
    /// The response was not complete within this time.
    #[error("no complete response within {0:?}")]
    TimedOut(Duration),
    /// The decompressed body exceeds this many bytes.
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    /// The server redirected the request in a way that is not followed.
    #[error("a redirect is not followed because {0}; configure the final URL")]
    Redirect(&'static str),
}

impl RequestError {
    /// Describes an error by its causes. reqwest's own message has the whole URL and little else.
    pub(super) fn transport(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let causes = std::iter::successors(error.source(), |&cause| cause.source());
        if let Some(tls) = causes.clone().find_map(tls_error) {
            return Self::Tls(tls.to_string());
        }
        let mut causes: Vec<String> = causes.map(ToString::to_string).collect();
        causes.dedup();
        Self::Transport(if causes.is_empty() { error.to_string() } else { causes.join(": ") })
    }
}

/// The error of rustls in a cause. `io::Error::source` skips the error that it wraps.
fn tls_error<'a>(mut cause: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    while let Some(wrapper) = cause.downcast_ref::<io::Error>() {
        cause = wrapper.get_ref()?;
    }
    cause.downcast_ref()
}
