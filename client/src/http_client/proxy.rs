//! Chooses a proxy from `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`, in upper or lower
//! case. Unlike reqwest's default, loopback never goes through a proxy, and a malformed variable is
//! an error and not a direct connection.

use reqwest::{NoProxy, Proxy, Url};

use super::error::RequestError;
use super::url::HttpUrl;

/// A proxy. It has no `Debug`, because its URL may hold a password.
pub(super) struct ProxyChoice {
    /// The proxy, with the hosts that bypass it.
    pub proxy: Proxy,
    /// Whether the connection to the proxy uses TLS.
    pub is_https: bool,
}

/// The proxy for `url`, if the environment names one.
pub(super) fn choose(
    url: &HttpUrl,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Option<ProxyChoice>, RequestError> {
    let lookup = |name: &'static str| {
        let spellings = [environment(name), environment(&name.to_ascii_lowercase())];
        let value = spellings.into_iter().flatten().find(|value| !value.trim().is_empty())?;
        Some((name, value.trim().to_owned()))
    };
    let (_, exceptions) = lookup("NO_PROXY").unwrap_or_default();
    // reqwest's `*` matches only names, not addresses.
    if url.is_loopback() || exceptions.split(',').any(|entry| entry.trim() == "*") {
        return Ok(None);
    }
    let variable = if url.is_https() { "HTTPS_PROXY" } else { "HTTP_PROXY" };
    let Some((variable, value)) = lookup(variable).or_else(|| lookup("ALL_PROXY")) else {
        return Ok(None);
    };
    let invalid = || {
        let expected = "expected http://[USER:PASSWORD@]HOST:PORT or https://…";
        RequestError::Configuration(format!("{variable} is not a valid proxy; {expected}"))
    };
    let value = if value.contains("://") { value } else { format!("http://{value}") };
    let address = Url::parse(&value).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let address = address.ok_or_else(invalid)?;
    let is_https = address.scheme() == "https";
    let proxy = Proxy::all(address).map_err(|_| invalid())?;
    Ok(Some(ProxyChoice { proxy: proxy.no_proxy(NoProxy::from_string(&exceptions)), is_https }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_proxy(url: &str, variables: &[(&str, &str)]) -> Result<bool, RequestError> {
        let environment = |name: &str| {
            variables.iter().find(|(other, _)| *other == name).map(|(_, value)| (*value).to_owned())
        };
        Ok(choose(&HttpUrl::parse(url).unwrap(), environment)?.is_some())
    }

    #[test]
    fn the_variable_depends_on_the_scheme() {
        for (url, variable, expected) in [
            ("https://a", "HTTPS_PROXY", true),
            ("https://a", "https_proxy", true),
            ("https://a", "ALL_PROXY", true),
            ("https://a", "HTTP_PROXY", false),
            ("http://a", "http_proxy", true),
            ("http://a", "HTTPS_PROXY", false),
        ] {
            assert_eq!(has_proxy(url, &[(variable, "p:3128")]), Ok(expected), "{url} {variable}");
        }
        assert_eq!(has_proxy("https://a", &[("HTTPS_PROXY", "")]), Ok(false));
    }

    #[test]
    fn loopback_and_the_wildcard_bypass_the_proxy() {
        let proxy = ("ALL_PROXY", "http://p:3128");
        for url in ["https://localhost", "http://127.0.0.1:1", "https://[::1]"] {
            assert_eq!(has_proxy(url, &[proxy]), Ok(false), "{url}");
        }
        assert_eq!(has_proxy("https://192.0.2.1", &[proxy, ("no_proxy", "a, *")]), Ok(false));
    }

    #[test]
    fn a_malformed_proxy_is_an_error_without_its_password() {
        for value in ["socks5://user:hidden@p:1", "http://user:hidden@p:port"] {
            let error = has_proxy("https://a", &[("HTTPS_PROXY", value)]).unwrap_err().to_string();
            assert!(error.contains("HTTPS_PROXY") && !error.contains("hidden"), "{error}");
        }
    }
}
