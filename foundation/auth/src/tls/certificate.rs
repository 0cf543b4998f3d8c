//! Parses certificates with OpenSSL.

use std::cell::RefCell;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::x509::{GeneralNameRef, X509, X509Ref};

/// The most certificates that a peer may send, as in Java.
pub(super) const MAX_CHAIN_LENGTH: usize = 10;

/// Enough for the chain of one handshake.
const CACHED_CERTIFICATES: usize = 4;

thread_local! {
    /// What [`parse_cached`] has parsed last, the newest first.
    static RECENT: RefCell<Vec<(Vec<u8>, X509)>> = const { RefCell::new(Vec::new()) };
}

/// Parses a certificate; `None` if it is malformed or followed by other bytes.
pub(super) fn parse(der: &[u8]) -> Option<X509> {
    X509::from_der(der).ok().filter(|parsed| parsed.to_der().is_ok_and(|encoded| encoded == der))
}

/// Like [`parse`], for the certificates of peers. A handshake needs them several times, and parsing
/// costs OpenSSL 3.0 more than verifying a signature.
pub(super) fn parse_cached(der: &[u8]) -> Option<X509> {
    RECENT.with_borrow_mut(|recent| {
        let entry = match recent.iter().position(|(known, _)| known == der) {
            Some(index) => recent.remove(index),
            None => (der.to_vec(), parse(der)?),
        };
        let parsed = entry.1.clone();
        recent.truncate(CACHED_CERTIFICATES - 1);
        recent.insert(0, entry);
        Some(parsed)
    })
}

/// The subject alternative names that are host names, addresses, URIs or email addresses.
pub(super) fn alternative_names(certificate: &X509Ref) -> Vec<String> {
    let text = |name: &GeneralNameRef| match name.ipaddress() {
        Some(address) => {
            let v4 = <[u8; 4]>::try_from(address).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        None => name.dnsname().or(name.uri()).or(name.email()).map(str::to_owned),
    };
    let names = certificate.subject_alt_names();
    names.map(|names| names.iter().filter_map(text).collect()).unwrap_or_default()
}

/// Converts a time. Times before 1970 become the start of that year.
pub(super) fn system_time(time: &Asn1TimeRef) -> Option<SystemTime> {
    let since_epoch = Asn1Time::from_unix(0).ok()?.diff(time).ok()?;
    let seconds = i64::from(since_epoch.days) * 24 * 3600 + i64::from(since_epoch.secs);
    UNIX_EPOCH.checked_add(Duration::from_secs(seconds.try_into().unwrap_or_default()))
}
