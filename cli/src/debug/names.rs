//! How user-defined names appear in a report: unchanged for the operator, as pseudonyms for anyone
//! else.

use data_encoding::HEXLOWER;
use milena_reports::format::names::{NameKind, rewrite_names};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::table::printable;

/// The length of a pseudonym's number, in bytes.
const NUMBER_BYTES: usize = 4;
/// Topics that every cluster may have.
const INTERNAL_TOPICS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"];

/// How names appear in a report.
pub enum NameStyle {
    /// Unchanged.
    Plain,
    /// As pseudonyms. A name has the same pseudonym throughout the cluster.
    Pseudonyms(hmac::Key),
}

impl NameStyle {
    /// Creates pseudonyms that can be matched to names only with the cluster id. If `cluster_id` is
    /// `None`, they differ in every report.
    pub fn pseudonyms(cluster_id: Option<&str>) -> Self {
        let mut random = [0; 32];
        let key = match cluster_id {
            Some(id) => id.as_bytes(),
            None => {
                // If this fails, the key is the same in every report, but names are still not
                // printed.
                let _ = SystemRandom::new().fill(&mut random);
                &random
            }
        };
        Self::Pseudonyms(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    /// Renders a text with marked names, and makes control characters visible.
    pub fn write(&self, text: &str) -> String {
        let written = rewrite_names(text, |kind, name| match self {
            Self::Plain => name.to_owned(),
            Self::Pseudonyms(_) if name.is_empty() => String::new(),
            Self::Pseudonyms(_) if INTERNAL_TOPICS.contains(&name) => name.to_owned(),
            Self::Pseudonyms(key) => pseudonym(key, kind, name),
        });
        printable(written)
    }
}

fn pseudonym(key: &hmac::Key, kind: NameKind, name: &str) -> String {
    let signature = hmac::sign(key, name.as_bytes());
    format!("{}-{}", kind.word(), HEXLOWER.encode(&signature.as_ref()[..NUMBER_BYTES]))
}

#[cfg(test)]
mod tests {
    use milena_reports::format::names::Name;

    use super::*;

    /// Reports from one cluster can be compared, but do not help to guess the names in another
    /// cluster.
    #[test]
    fn pseudonyms_are_stable_within_a_cluster() {
        let text = format!("{}-0 of __consumer_offsets", Name(NameKind::Topic, "orders"));
        let by = |id| NameStyle::pseudonyms(id).write(&text);
        let own = by(Some("a"));
        assert_eq!(own, by(Some("a")));
        assert_ne!(own, by(Some("b")));
        assert_ne!(by(None), by(None));
        assert!(own.starts_with("topic-") && !own.contains("orders"), "{own}");
        assert_eq!(NameStyle::Plain.write(&text), "orders-0 of __consumer_offsets");
    }
}
