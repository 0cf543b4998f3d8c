//! Resolves URI references as RFC 3986 does. A base may be relative too, or empty.

/// Splits off the fragment, which may be empty.
pub fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Resolves a reference that has no fragment.
pub fn resolve(base: &str, reference: &str) -> String {
    let (base, reference) = (Parts::of(base), Parts::of(reference));
    let Parts { mut scheme, mut authority, path, query } = reference;
    let mut directory = "";
    if scheme.is_empty() {
        scheme = base.scheme;
        if authority.is_empty() {
            authority = base.authority;
            directory = match base.path.rfind('/') {
                _ if path.is_empty() => base.path,
                _ if path.starts_with('/') => "",
                Some(last) => &base.path[..=last],
                None if authority.is_empty() => "",
                None => "/",
            };
        }
    }
    let path = remove_dot_segments(&format!("{directory}{path}"));
    format!("{}{authority}{path}{query}", scheme.to_ascii_lowercase())
}

/// The parts of a URI, each with its delimiter.
struct Parts<'a> {
    scheme: &'a str,
    authority: &'a str,
    path: &'a str,
    query: &'a str,
}

impl<'a> Parts<'a> {
    fn of(uri: &'a str) -> Self {
        let (uri, query) = uri.split_at(uri.find('?').unwrap_or(uri.len()));
        let colon = uri.find(':').filter(|colon| !uri[..*colon].contains('/'));
        let (scheme, rest) = uri.split_at(colon.map_or(0, |colon| colon + 1));
        let host = rest.strip_prefix("//").map(|host| host.find('/').unwrap_or(host.len()));
        let (authority, path) = rest.split_at(host.map_or(0, |length| length + 2));
        Self { scheme, authority, path, query }
    }
}

fn remove_dot_segments(path: &str) -> String {
    let (root, path) = path.split_at(usize::from(path.starts_with('/')));
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            _ => segments.push(segment),
        }
    }
    format!("{root}{}", segments.join("/"))
}
