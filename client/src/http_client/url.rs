//! URLs that are safe to log.

use std::fmt;
use std::net::IpAddr;

use reqwest::Url;

/// An `http://` or `https://` URL without user and password. `Display` and `Debug` omit the query,
/// which may hold a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpUrl(pub(super) Url);

/// Why a text is not an acceptable URL. The message does not quote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The text is malformed or has another scheme.
    #[error("a URL of the form https://HOST[:PORT]/PATH")]
    Malformed,
    /// The URL has a user or a password.
    #[error("a URL without user and password")]
    Credentials,
    /// The URL is `http://` and leaves this machine.
    #[error(
        "https://HOST[:PORT]/PATH; http:// is accepted only for localhost, 127.0.0.1 and [::1]"
    )]
    Unencrypted,
}

impl HttpUrl {
    /// Parses a URL. Surrounding whitespace is ignored.
    ///
    /// # Errors
    /// [`UrlError::Malformed`] or [`UrlError::Credentials`].
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        // The parser repairs typing errors, and would read `https:///keys` as the host `keys`.
        let text = text.trim();
        let has_host = text.split_once("://").is_some_and(|(_, rest)| !rest.starts_with('/'));
        if !has_host || text.contains(char::is_whitespace) {
            return Err(UrlError::Malformed);
        }
        Self::validate(Url::parse(text).map_err(|_| UrlError::Malformed)?)
    }

    /// Parses a URL whose traffic others cannot read or change: `https://`, or `http://` on
    /// loopback.
    ///
    /// # Errors
    /// [`UrlError`].
    pub fn parse_secure(text: &str) -> Result<Self, UrlError> {
        let url = Self::parse(text)?;
        if url.is_https() || url.is_loopback() { Ok(url) } else { Err(UrlError::Unencrypted) }
    }

    pub(super) fn validate(url: Url) -> Result<Self, UrlError> {
        if !matches!(url.scheme(), "http" | "https") {
            return Err(UrlError::Malformed);
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(UrlError::Credentials);
        }
        Ok(Self(url))
    }

    /// Whether the scheme is `https`.
    pub fn is_https(&self) -> bool {
        self.0.scheme() == "https"
    }

    /// Whether the host is `localhost` or a loopback address. No name is resolved.
    pub fn is_loopback(&self) -> bool {
        let host = self.0.host_str().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
    }

    /// Whether both URLs have the same scheme, host and port.
    pub fn has_same_origin(&self, other: &Self) -> bool {
        self.0.origin() == other.0.origin()
    }

    /// This URL with `relative` appended to its path, after exactly one slash.
    #[must_use]
    pub fn append_path(&self, relative: &str) -> Self {
        let mut url = self.0.clone();
        url.set_path(&format!("{}/{relative}", self.0.path().trim_end_matches('/')));
        Self(url)
    }

    pub(crate) fn with_query(mut self, query: Option<&str>) -> Self {
        self.0.set_query(query);
        self
    }

    /// This URL with another port.
    #[must_use]
    pub fn with_port(mut self, port: u16) -> Self {
        // Only a URL without a host has no port.
        let _ = self.0.set_port(Some(port));
        self
    }
}

impl fmt::Display for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.0.origin().ascii_serialization(), self.0.path())
    }
}

impl fmt::Debug for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_secure_only_on_loopback() {
        for host in ["localhost", "LOCALHOST:1", "127.0.0.1", "127.9.9.9:8", "[::1]:8080"] {
            assert!(HttpUrl::parse_secure(&format!("http://{host}/keys")).is_ok(), "{host}");
        }
        for host in ["id.example", "localhost.example", "127.0.0.1.example", "192.0.2.1", "[::]"] {
            let parsed = HttpUrl::parse_secure(&format!("http://{host}/keys"));
            assert_eq!(parsed, Err(UrlError::Unencrypted), "{host}");
        }
    }

    #[test]
    fn typing_errors_are_not_repaired() {
        for text in ["", "a:1", "https://", "https:///x", "https:/a", "ftp://a", "https://a/\nb"] {
            assert_eq!(HttpUrl::parse(text), Err(UrlError::Malformed), "{text}");
        }
        assert_eq!(HttpUrl::parse("https://user:pw@a/"), Err(UrlError::Credentials));
    }

    #[test]
    fn the_query_is_kept_but_not_displayed() {
        let url = HttpUrl::parse("https://a:8443/otlp/?key=hidden").unwrap().append_path("v1/x");
        assert_eq!(url.0.as_str(), "https://a:8443/otlp/v1/x?key=hidden");
        assert_eq!(format!("{url} {url:?}"), "https://a:8443/otlp/v1/x https://a:8443/otlp/v1/x");
    }
}
