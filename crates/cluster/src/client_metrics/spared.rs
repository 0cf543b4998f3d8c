//! The releases of clients that a request for metrics can harm. They are never asked for any.

/// The library of a client, as its ApiVersions request names it.
#[derive(Clone, Copy, Debug)]
pub enum ClientLibrary<'a> {
    /// librdkafka or one of its bindings, with the version that it reports.
    Librdkafka(&'a str),
    /// Apache Kafka's Java client, with its version.
    Java(&'a str),
    Other,
}

/// Major, minor and patch number.
type LibraryVersion = [u32; 3];

/// Earlier releases misread the requested prefixes. If none matches a metric, the first release
/// with metrics aborts the process, and later ones send a malformed push that loses the connection.
const FIXED_LIBRDKAFKA: LibraryVersion = [2, 10, 1];
/// In earlier releases a consumer's `close` waits 30 seconds for a last push that it never sends.
const FIXED_JAVA: LibraryVersion = [3, 7, 2];

impl ClientLibrary<'_> {
    /// Returns whether the library must not be asked for metrics. That includes an unreadable
    /// version of a library that has such releases.
    pub fn is_spared_from_metrics(self) -> bool {
        let (version, fixed) = match self {
            // A binding reports `2.5.0-rdkafka-2.5.0`, or librdkafka's version alone.
            Self::Librdkafka(version) => {
                (version.rsplit_once("rdkafka-").map_or(version, |(_, own)| own), FIXED_LIBRDKAFKA)
            }
            Self::Java(version) => (version, FIXED_JAVA),
            Self::Other => return false,
        };
        parse_version(version).is_none_or(|version| version < fixed)
    }
}

fn parse_version(text: &str) -> Option<LibraryVersion> {
    let mut numbers = text.trim_start_matches('v').split(['.', '-']);
    let mut next = || numbers.next()?.parse::<u32>().ok();
    Some([next()?, next()?, next()?])
}

#[cfg(test)]
mod tests {
    use super::ClientLibrary::{Java, Librdkafka, Other};

    #[test]
    fn only_releases_before_the_fixes_are_spared() {
        for library in [
            Librdkafka("2.5.0-rdkafka-2.5.0"),
            Librdkafka("2.10.0"),
            Librdkafka("3.0.0-librdkafka-2.8.0"),
            Librdkafka("unknown"),
            Java("3.7.0"),
            Java("3.7.1"),
        ] {
            assert!(library.is_spared_from_metrics(), "{library:?}");
        }
        for library in [
            Librdkafka("2.10.1"),
            Librdkafka("2.11.0-RC1-dirty"),
            Librdkafka("1.4.0-librdkafka-2.11.0"),
            Librdkafka("v2.5.0-rdkafka-ruby-v0.22.0-librdkafka-v2.11.0"),
            Java("3.7.2"),
            Java("4.0.0"),
            Other,
        ] {
            assert!(!library.is_spared_from_metrics(), "{library:?}");
        }
    }
}
