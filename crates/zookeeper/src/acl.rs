//! Who a client is, and what a node's ACL permits it.
//!
//! Nothing is inherited from parent nodes, and one matching entry is enough.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use bytes::BytesMut;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use crate::wire::{Acl, ErrorCode, Reader, Writer};

/// The most digest identities that one connection may add.
const MAX_DIGESTS: usize = 64;
/// The longest user name of a digest identity.
const MAX_USER_BYTES: usize = 1024;
/// The most entries of one ACL, after `auth` entries are expanded.
const MAX_ENTRIES: usize = 1024;

/// Returns the id of the `digest` scheme for `user:password`: `user:` and the Base64 of its SHA-1.
pub fn digest_id(credential: &[u8]) -> String {
    let user = credential.split(|byte| *byte == b':').next().unwrap_or_default();
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, credential);
    let hash = base64::engine::general_purpose::STANDARD.encode(hash);
    format!("{}:{hash}", String::from_utf8_lossy(user))
}

/// The identities of a connection. They add up, and end with the connection.
#[derive(Clone)]
pub(crate) struct Identities {
    address: IpAddr,
    /// The subject of the client's verified certificate.
    subject: Option<String>,
    digests: Vec<String>,
    pub is_super_user: bool,
}

impl Identities {
    pub fn new(address: IpAddr, subject: Option<String>) -> Self {
        let address = address.to_canonical();
        Self { address, subject, digests: Vec::new(), is_super_user: false }
    }

    /// Handles an auth request. There is no list of users, so any digest credential is accepted.
    pub fn add(
        &mut self,
        scheme: &str,
        credential: &[u8],
        super_digest: Option<&str>,
    ) -> Result<(), ErrorCode> {
        match scheme {
            "ip" => Ok(()),
            "x509" if self.subject.is_some() => Ok(()),
            "digest" => {
                let id = digest_id(credential);
                if self.digests.contains(&id) {
                    return Ok(());
                }
                if self.digests.len() >= MAX_DIGESTS || user_of(&id).len() > MAX_USER_BYTES {
                    return Err(ErrorCode::AuthFailed);
                }
                self.is_super_user |= super_digest == Some(&id);
                self.digests.push(id);
                Ok(())
            }
            _ => Err(ErrorCode::AuthFailed),
        }
    }

    /// Returns pairs of a scheme and a user name, without password hashes.
    pub fn users(&self) -> Vec<(&'static str, String)> {
        let mut users = vec![("ip", self.address.to_string())];
        users.extend(self.subject.iter().map(|subject| ("x509", subject.clone())));
        users.extend(self.is_super_user.then(|| ("super", String::new())));
        users.extend(self.digests.iter().map(|id| ("digest", user_of(id).to_owned())));
        users
    }

    fn matches(&self, entry: &Acl<'_>) -> bool {
        match entry.scheme {
            "world" => entry.id == "anyone",
            "digest" => self.digests.iter().any(|id| id == entry.id),
            "x509" => self.subject.as_deref() == Some(entry.id),
            "ip" => Network::parse(entry.id).is_some_and(|network| network.contains(self.address)),
            _ => false,
        }
    }
}

pub(crate) fn user_of(digest_id: &str) -> &str {
    digest_id.split(':').next().unwrap_or_default()
}

/// A node's ACL in its wire encoding. The open ACL, which most nodes have, takes no memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredAcl(Option<Arc<[u8]>>);

impl StoredAcl {
    /// Stores entries as they are.
    pub fn new(entries: &[Acl<'_>]) -> Self {
        if entries == [Acl::OPEN] {
            return Self(None);
        }
        let mut bytes = BytesMut::new();
        Acl::write_list(entries, &mut Writer::new(&mut bytes));
        Self::from_bytes(Some(&bytes))
    }

    /// Validates a requested ACL, drops duplicates, and replaces `auth` entries with the caller's
    /// authenticated identities.
    pub fn resolve(requested: &[Acl<'_>], caller: &Identities) -> Result<Self, ErrorCode> {
        if requested == [Acl::OPEN] {
            return Ok(Self(None));
        }
        let (mut entries, mut seen) = (Vec::new(), BTreeSet::new());
        for entry in requested.iter().filter(|entry| seen.insert(**entry)) {
            let (permissions, before) = (entry.permissions, entries.len());
            if entry.scheme == "auth" {
                let subject = caller.subject.iter().map(|id| ("x509", id));
                let ids = subject.chain(caller.digests.iter().map(|id| ("digest", id)));
                entries.extend(ids.map(|(scheme, id)| Acl { permissions, scheme, id }));
            } else if is_valid(entry) {
                entries.push(*entry);
            }
            if entries.len() == before || entries.len() > MAX_ENTRIES {
                return Err(ErrorCode::InvalidAcl);
            }
        }
        if entries.is_empty() { Err(ErrorCode::InvalidAcl) } else { Ok(Self::new(&entries)) }
    }

    pub fn from_bytes(bytes: Option<&[u8]>) -> Self {
        Self(bytes.map(Arc::from))
    }

    pub fn as_bytes(&self) -> Option<&[u8]> {
        self.0.as_deref()
    }

    pub fn entries(&self) -> impl Iterator<Item = Acl<'_>> {
        let after_count = self.as_bytes().and_then(|bytes| bytes.get(4..));
        let mut reader = Reader::new(after_count.unwrap_or_default());
        let stored = std::iter::from_fn(move || Acl::read(&mut reader).ok());
        stored.chain(self.0.is_none().then_some(Acl::OPEN))
    }

    /// Returns whether the caller has at least one of these permissions.
    pub fn permits(&self, caller: &Identities, permissions: i32) -> bool {
        let grants =
            |entry: Acl<'_>| entry.permissions & permissions != 0 && caller.matches(&entry);
        self.0.is_none() || caller.is_super_user || self.entries().any(grants)
    }

    pub fn require(&self, caller: &Identities, permissions: i32) -> Result<(), ErrorCode> {
        if self.permits(caller, permissions) { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }
}

fn is_valid(entry: &Acl<'_>) -> bool {
    match entry.scheme {
        "world" => entry.id == "anyone",
        "digest" => entry.id.trim_end_matches(':').split(':').count() == 2,
        "x509" => entry.id.contains('='),
        "ip" => Network::parse(entry.id).is_some(),
        _ => false,
    }
}

/// The id of the `ip` scheme: `ADDRESS` or `ADDRESS/BITS`.
struct Network {
    address: IpAddr,
    host_bits: u32,
}

impl Network {
    fn parse(id: &str) -> Option<Self> {
        let (address, prefix) = id.split_once('/').map_or((id, None), |(a, b)| (a, Some(b)));
        let address: IpAddr = address.parse().ok()?;
        let width: u32 = if address.is_ipv4() { 32 } else { 128 };
        let prefix = prefix.map_or(Some(width), |bits| bits.parse().ok())?;
        Some(Self { address, host_bits: width.checked_sub(prefix)? })
    }

    fn contains(&self, address: IpAddr) -> bool {
        let difference = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => u128::from(own.to_bits() ^ other.to_bits()),
            (IpAddr::V6(own), IpAddr::V6(other)) => own.to_bits() ^ other.to_bits(),
            _ => return false,
        };
        difference.checked_shr(self.host_bits).unwrap_or(0) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(address: &str) -> Identities {
        Identities::new(address.parse().unwrap(), None)
    }

    fn entry<'a>(scheme: &'a str, id: &'a str) -> Acl<'a> {
        Acl { permissions: Acl::READ, scheme, id }
    }

    #[test]
    fn a_digest_id_matches_zookeepers() {
        assert_eq!(digest_id(b"super:test"), "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
    }

    #[test]
    fn an_ip_entry_matches_its_network() {
        for (id, address, is_permitted) in [
            ("10.1.0.0/16", "10.1.2.3", true),
            ("10.1.0.0/16", "::ffff:10.1.2.3", true),
            ("10.1.0.0/16", "10.2.2.3", false),
            ("10.1.2.3", "10.1.2.2", false),
            ("::/0", "::1", true),
            ("0.0.0.0/0", "::1", false),
        ] {
            let acl = StoredAcl::new(&[entry("ip", id)]);
            assert_eq!(acl.permits(&client(address), Acl::READ), is_permitted, "{id} {address}");
            assert!(!acl.permits(&client(address), Acl::WRITE));
        }
    }

    #[test]
    fn auth_stands_for_the_callers_authenticated_identities() {
        let (mut alice, requested) = (client("10.0.0.1"), [entry("auth", ""); 2]);
        assert_eq!(StoredAcl::resolve(&requested, &alice), Err(ErrorCode::InvalidAcl));
        alice.add("digest", b"alice:secret", None).unwrap();
        let acl = StoredAcl::resolve(&requested, &alice).unwrap();
        let id = digest_id(b"alice:secret");
        assert_eq!(acl.entries().collect::<Vec<_>>(), [entry("digest", &id)]);
        assert!(acl.permits(&alice, Acl::READ) && !acl.permits(&client("10.0.0.1"), Acl::READ));
    }

    #[test]
    fn malformed_entries_are_rejected() {
        for (scheme, id) in [("world", "x"), ("digest", "x"), ("ip", "10.0.0.0/33"), ("sasl", "x")]
        {
            let resolved = StoredAcl::resolve(&[Acl::OPEN, entry(scheme, id)], &client("::1"));
            assert_eq!(resolved, Err(ErrorCode::InvalidAcl), "{scheme}:{id}");
        }
    }
}
