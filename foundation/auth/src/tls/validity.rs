//! The validity periods of certificates.

use std::fmt;
use std::time::{Duration, SystemTime};

use openssl::x509::X509Ref;
use rustls::pki_types::CertificateDer;
use time::OffsetDateTime;

use super::certificate::{parse_cached, system_time};

/// A certificate that expires within this time expires soon, if that is at most a tenth of its
/// lifetime: short-lived certificates are renewed late.
const SOON: Duration = Duration::from_secs(14 * 24 * 3600);

/// The validity period of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start of the period (`notBefore`).
    pub begins_at: SystemTime,
    /// The end of the period (`notAfter`).
    pub ends_at: SystemTime,
}

/// Why a certificate has to be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidityProblem {
    /// It is not valid yet.
    Early,
    /// It has expired.
    Ended,
    /// It expires soon.
    EndsSoon,
}

impl Validity {
    /// When a certificate is valid together with those of its intermediate CAs. `None` if
    /// there is none, or it is malformed.
    pub fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let (certificate, authorities) = chain.split_first()?;
        let own = Self::read(&*parse_cached(certificate)?)?;
        let authorities = authorities.iter().filter_map(|one| parse_cached(one));
        // Clients take the root from their own truststore.
        let between = authorities.filter(|one| one.issuer_name_hash() != one.subject_name_hash());
        Some(between.filter_map(|one| Self::read(&one)).fold(own, |all, one| Self {
            begins_at: all.begins_at.max(one.begins_at),
            ends_at: all.ends_at.min(one.ends_at),
        }))
    }

    fn read(certificate: &X509Ref) -> Option<Self> {
        let begins_at = system_time(certificate.not_before())?;
        Some(Self { begins_at, ends_at: system_time(certificate.not_after())? })
    }

    /// Returns why the certificate must be replaced; `None` if it is fine.
    pub fn problem(&self, now: SystemTime) -> Option<ValidityProblem> {
        if now < self.begins_at {
            return Some(ValidityProblem::Early);
        }
        let Ok(left) = self.ends_at.duration_since(now) else {
            return Some(ValidityProblem::Ended);
        };
        let lifetime = self.ends_at.duration_since(self.begins_at).unwrap_or_default();
        (left < SOON.min(lifetime / 10)).then_some(ValidityProblem::EndsSoon)
    }
}

impl fmt::Display for Validity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", UtcTime(self.begins_at), UtcTime(self.ends_at))
    }
}

struct UtcTime(SystemTime);

impl fmt::Display for UtcTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = OffsetDateTime::from(self.0);
        let (date, [hour, minute]) = (time.date(), [time.hour(), time.minute()]);
        let (year, month, day) = (date.year(), u8::from(date.month()), date.day());
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}Z")
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;
    use crate::authority::Authority;
    use crate::tls::Identity;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    #[test]
    fn only_expiring_certificates_are_reported() {
        let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let authority = Authority::create(now).unwrap();
        let validity = |days: u32| {
            let pem = authority.certify_node(&["a.example".to_owned()], now, DAY * days).unwrap();
            Validity::of_chain(&Identity::read(pem.as_bytes(), pem.as_bytes()).unwrap().chain)
        };
        let year = validity(364).unwrap();
        assert_eq!(year, Validity { begins_at: now - DAY, ends_at: now + 364 * DAY });
        assert_eq!(year.to_string(), "2027-01-14T08:00Z to 2028-01-14T08:00Z");
        assert_eq!(year.problem(now - 2 * DAY), Some(ValidityProblem::Early));
        assert_eq!(year.problem(now + 349 * DAY), None);
        assert_eq!(year.problem(now + 351 * DAY), Some(ValidityProblem::EndsSoon));
        assert_eq!(year.problem(now + 365 * DAY), Some(ValidityProblem::Ended));
        // Such a certificate is renewed every few days.
        let ten_days = validity(9).unwrap();
        assert_eq!(ten_days.problem(now + 7 * DAY), None);
        assert_eq!(ten_days.problem(now + 9 * DAY - DAY / 2), Some(ValidityProblem::EndsSoon));
    }
}
