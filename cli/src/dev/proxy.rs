//! Keeps the cluster's URLs from going through the HTTP proxy of the user's environment.

use std::env;

/// Programs differ in which of the two they read, and match its hosts as text.
const EXEMPTIONS: [&str; 2] = ["no_proxy", "NO_PROXY"];
const PROXIES: [&str; 4] = ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"];

/// Returns the name of this machine for URLs: the address, unless only `localhost` is exempt.
pub fn url_host() -> &'static str {
    let lists = EXEMPTIONS.map(|name| env::var(name).unwrap_or_default());
    let needs_name = lists.iter().any(|it| has_host(it, "localhost") && !has_host(it, "127.0.0.1"));
    if needs_name { "localhost" } else { "127.0.0.1" }
}

/// Returns the variables that exempt [`url_host`] too, where a proxy would apply to it.
pub fn exemptions() -> Vec<(String, String)> {
    let value = |name: &&str| env::var(name).ok().filter(|value| !value.is_empty());
    if PROXIES.iter().find_map(value).is_none() {
        return Vec::new();
    }
    let (host, inherited) = (url_host(), EXEMPTIONS.iter().find_map(value));
    let extend = |name: &&str| {
        let list = match value(name).or_else(|| inherited.clone()) {
            Some(list) if list == "*" || has_host(&list, host) => return None,
            Some(list) => entries(&list).chain([host]).collect::<Vec<_>>().join(","),
            None => host.to_owned(),
        };
        Some(((*name).to_owned(), list))
    };
    EXEMPTIONS.iter().filter_map(extend).collect()
}

fn has_host(list: &str, host: &str) -> bool {
    entries(list).any(|entry| entry.eq_ignore_ascii_case(host))
}

/// Some programs also take spaces as separators.
fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ']).filter(|entry| !entry.is_empty())
}
