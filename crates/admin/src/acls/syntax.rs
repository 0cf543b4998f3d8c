//! Principals and hosts as users write them.

use std::net::IpAddr;

use milena_protocol::acl::WILDCARD;

/// Parses a principal: `alice` means `User:alice`.
pub fn parse_principal(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        None if !text.is_empty() => Ok(format!("User:{text}")),
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(text.to_owned()),
        _ => Err("a principal must have the form NAME or User:NAME".to_owned()),
    }
}

/// Parses the host of an ACL: `*`, an IP address or a network.
pub fn parse_host(text: &str) -> Result<String, String> {
    let address = text.split_once('/').map_or(text, |(address, _)| address);
    if text == WILDCARD || address.parse::<IpAddr>().is_ok() {
        return Ok(text.to_owned());
    }
    Err("use an IP address or a network such as 10.0.0.0/8: host names never match".to_owned())
}
