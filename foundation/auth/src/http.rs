//! The types in the public signature of `milena_client::https::ask`.
//!
//! Milena's own requests use `milena_client::http_client`, and none of these types.

use std::fmt;

/// The maximum number of header fields in a response.
const MAX_FIELDS: usize = 100;

/// A URL of the form `https://HOST[:PORT][/PATH]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpsUrl {
    /// The host's name or address, without brackets.
    pub host: String,
    pub port: u16,
    /// Host and port as they were written.
    authority: String,
    /// Path and query.
    target: String,
}

/// The reason why a request got no usable response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HttpError {
    /// The text is not a URL that starts with `https://`.
    Url,
    /// The response is malformed or incomplete.
    Malformed(&'static str),
    /// The server responded with a status other than 200.
    Status(u16),
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url => f.write_str("expected https://HOST[:PORT]/PATH, without user or fragment"),
            Self::Malformed(what) => write!(f, "the response is malformed: {what}"),
            Self::Status(status @ 300..400) => {
                write!(f, "the server returned {status}; redirects are not followed")
            }
            Self::Status(status) => write!(f, "the server returned {status}"),
        }
    }
}

impl std::error::Error for HttpError {}

impl HttpsUrl {
    /// Parses a URL.
    pub fn read(url: &str) -> Result<Self, HttpError> {
        let rest = url.trim().strip_prefix("https://").ok_or(HttpError::Url)?;
        let end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, target) = rest.split_at(end);
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => {
                (host, port.parse().map_err(|_| HttpError::Url)?)
            }
            _ => (authority, 443),
        };
        let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let is_of_name = |sign: char| sign.is_ascii_alphanumeric() || "-._".contains(sign);
        let is_valid = match address {
            Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
            None => !host.is_empty() && host.chars().all(is_of_name),
        };
        if !is_valid || !target.chars().all(|sign| sign.is_ascii_graphic() && sign != '#') {
            return Err(HttpError::Url);
        }
        let slash = if target.starts_with('/') { "" } else { "/" };
        Ok(Self {
            host: address.unwrap_or(host).to_owned(),
            port,
            authority: authority.to_owned(),
            target: format!("{slash}{target}"),
        })
    }

    /// Builds a GET request for the URL.
    pub fn get(&self) -> Vec<u8> {
        let Self { authority, target, .. } = self;
        format!(
            "GET {target} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: milena\r\n\
             Accept: application/json\r\nConnection: close\r\n\r\n"
        )
        .into_bytes()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    /// The status, such as 200.
    pub status: u16,
    pub body: Vec<u8>,
}

impl HttpResponse {
    /// Parses a response from the bytes received so far. Returns `None` if more are needed.
    /// `is_complete` means that the server has closed the connection.
    ///
    /// # Errors
    /// When the response is malformed or truncated.
    pub fn read(received: &[u8], is_complete: bool) -> Result<Option<Self>, HttpError> {
        let malformed = HttpError::Malformed;
        let missing = if is_complete { Err(malformed("it is truncated")) } else { Ok(None) };
        let mut received = received;
        loop {
            let mut fields = [httparse::EMPTY_HEADER; MAX_FIELDS];
            let mut head = httparse::Response::new(&mut fields);
            let read = head.parse(received).map_err(|_| malformed("this is not HTTP"))?;
            let httparse::Status::Complete(head_bytes) = read else { return missing };
            let status = head.code.unwrap_or_default();
            let body = received.get(head_bytes..).unwrap_or_default();
            if (100..200).contains(&status) {
                received = body;
                continue;
            }
            return match read_body(&head, body, is_complete)? {
                Some(body) => Ok(Some(Self { status, body })),
                None => missing,
            };
        }
    }

    /// Returns the body of a successful response.
    pub fn successful(self) -> Result<Vec<u8>, HttpError> {
        if self.status == 200 { Ok(self.body) } else { Err(HttpError::Status(self.status)) }
    }
}

/// Returns the body; `None` if it is not complete yet.
fn read_body(
    head: &httparse::Response<'_, '_>,
    body: &[u8],
    is_complete: bool,
) -> Result<Option<Vec<u8>>, HttpError> {
    let field = |name: &str| {
        let mut fields = head.headers.iter();
        let field = fields.find(|field| field.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(field.value).ok().map(str::trim)
    };
    if field("Transfer-Encoding").is_some_and(|coding| coding.eq_ignore_ascii_case("chunked")) {
        return unchunked(body);
    }
    let Some(length) = field("Content-Length") else {
        return Ok(is_complete.then(|| body.to_vec()));
    };
    let length = length.parse::<usize>();
    let length = length.map_err(|_| HttpError::Malformed("its length is not a number"))?;
    Ok(body.get(..length).map(<[u8]>::to_vec))
}

/// Joins the chunks of a body; `None` if the last one has not arrived yet.
fn unchunked(mut chunks: &[u8]) -> Result<Option<Vec<u8>>, HttpError> {
    let malformed = HttpError::Malformed("a chunk has no length");
    let mut body = Vec::new();
    loop {
        let read = httparse::parse_chunk_size(chunks).map_err(|_| malformed.clone())?;
        let httparse::Status::Complete((start, length)) = read else { return Ok(None) };
        if length == 0 {
            return Ok(Some(body));
        }
        let length = usize::try_from(length).map_err(|_| malformed.clone())?;
        let rest = chunks.get(start..).unwrap_or_default();
        let Some((chunk, rest)) = rest.split_at_checked(length) else { return Ok(None) };
        body.extend_from_slice(chunk);
        chunks = match rest {
            [b'\r', b'\n', rest @ ..] => rest,
            [] | [b'\r'] => return Ok(None),
            _ => return Err(malformed),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys and tokens must be requested from the right server, and only over TLS.
    #[test]
    fn addresses_are_read() {
        for (text, host, port, target) in [
            ("https://id.example", "id.example", 443, "/"),
            ("https://id.example:8443/a/b?c=d", "id.example", 8443, "/a/b?c=d"),
            ("https://id.example?c", "id.example", 443, "/?c"),
            ("https://[::1]:1/x", "::1", 1, "/x"),
            ("https://[::1]/x", "::1", 443, "/x"),
        ] {
            let url = HttpsUrl::read(text).unwrap();
            assert_eq!((&*url.host, url.port, &*url.target), (host, port, target), "{text}");
        }
        for wrong in [
            "http://id.example/",
            "id.example",
            "https://",
            "https:///x",
            "https://a b/",
            "https://a/ b",
            "https://user:secret@id.example/",
            "https://a:port/",
            "https://a/#b",
            "https://[a]/",
            "https://a/\r\nHost: b",
            "https://a:/",
        ] {
            assert_eq!(HttpsUrl::read(wrong), Err(HttpError::Url), "{wrong}");
        }
    }

    #[test]
    fn a_response_is_accepted_once_it_is_complete() {
        let responses = [
            "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
            "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3;x=y\r\nllo\r\n0\r\n\
             \r\n",
        ];
        let read = HttpResponse::read;
        let hello = |status| Some(HttpResponse { status, body: b"hello".to_vec() });
        for response in responses.map(str::as_bytes) {
            assert_eq!(read(response, false), Ok(hello(200)));
            for end in 0..response.len() - 4 {
                let part = &response[..end];
                assert_eq!(read(part, false), Ok(None), "{}", String::from_utf8_lossy(part));
                assert!(read(part, true).is_err());
            }
        }
        let until_closed = b"HTTP/1.0 302 Found\r\nLocation: /x\r\n\r\nhello";
        assert_eq!(read(until_closed, false), Ok(None));
        assert_eq!(read(until_closed, true), Ok(hello(302)));
        assert_eq!(hello(302).unwrap().successful(), Err(HttpError::Status(302)));
        for wrong in [
            "hello",
            "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n",
        ] {
            let read = read(wrong.as_bytes(), false);
            assert!(matches!(read, Err(HttpError::Malformed(_))), "{wrong}: {read:?}");
        }
    }
}
