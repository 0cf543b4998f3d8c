//! Which redirects are followed. reqwest's own policy would pass API-key headers and bodies to
//! other origins, and turn a POST into a GET whose success looks like that of the POST.

use reqwest::Method;

use super::error::RequestError;
use super::message::HttpRequest;
use super::url::HttpUrl;

/// The most redirects that one request follows.
pub(super) const MAX_REDIRECTS: usize = 5;

/// Whether a status asks the client to repeat the request elsewhere.
pub(super) fn is_redirect(status: u16) -> bool {
    matches!(status, 301 | 302 | 303 | 307 | 308)
}

/// Where `request` goes next, after `from` has responded with a redirect.
pub(super) fn target(
    request: &HttpRequest,
    from: &HttpUrl,
    status: u16,
    location: Option<&str>,
) -> Result<HttpUrl, RequestError> {
    let to = location.and_then(|location| HttpUrl::validate(from.0.join(location).ok()?).ok());
    let to = to.ok_or(RequestError::Redirect("its Location is not a valid URL"))?;
    let is_same_origin = to.has_same_origin(from);
    let is_private = to.is_https() || (from.is_loopback() && to.is_loopback());
    let reason = if from.is_https() && !to.is_https() {
        "it leads from https to http"
    } else if !is_same_origin && !request.is_public() {
        "it would send credentials or data to another origin"
    } else if !is_same_origin && !is_private {
        "it leads to another host without TLS"
    } else if request.method != Method::GET && !matches!(status, 307 | 308) {
        "it would turn the request into a GET"
    } else {
        return Ok(to);
    };
    Err(RequestError::Redirect(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: Method, url: &str) -> HttpRequest {
        HttpRequest::new(method, HttpUrl::parse(url).unwrap())
    }

    fn is_followed(request: &HttpRequest, status: u16, location: &str) -> bool {
        target(request, &request.url, status, Some(location)).is_ok()
    }

    #[test]
    fn a_public_request_follows_redirects_that_stay_secure() {
        for (from, location, expected) in [
            ("https://a/x", "/y", true),
            ("https://a/x", "https://b/y", true),
            ("https://a/x", "http://a/x", false),
            ("https://a/x", "http://localhost/x", false),
            ("https://a/x", "file:///keys.json", false),
            ("https://a/x", "https://user:pw@a/x", false),
            ("http://localhost/x", "http://127.0.0.1:2/y", true),
            ("http://localhost/x", "https://b/y", true),
            ("http://localhost/x", "http://b/y", false),
        ] {
            let request = request(Method::GET, from);
            assert_eq!(is_followed(&request, 302, location), expected, "{from} to {location}");
        }
    }

    #[test]
    fn headers_and_bodies_stay_at_their_origin() {
        let mut with_key = request(Method::GET, "https://a/x");
        with_key.headers.insert("x-api-key", "hidden".parse().unwrap());
        let mut with_body = request(Method::POST, "https://a/x");
        with_body.body = "hidden".into();
        for request in [with_key, with_body] {
            assert!(is_followed(&request, 307, "https://a:443/y"));
            assert!(!is_followed(&request, 307, "https://a:444/x"));
            assert!(!is_followed(&request, 308, "https://b/x"));
        }
    }

    #[test]
    fn a_post_never_becomes_a_get() {
        for status in [301, 302, 303] {
            assert!(!is_followed(&request(Method::POST, "https://a/x"), status, "/y"));
        }
    }
}
