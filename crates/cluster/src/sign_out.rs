//! The tokens of an identity provider whose user has signed out. No node accepts them any more.

use milena_protocol::ids::Timestamp;
use milena_protocol::metadata_record::MetadataRecord;
use serde::{Deserialize, Serialize};

use crate::metadata::image::MetadataImage;
use crate::metadata::private::{SCRAM, from_json};

/// The prefix of a token's key in [`SCRAM`].
const KEY_PREFIX: &str = "milena.signed.out.";
/// Nodes accept a token beyond its expiry, by the allowed clock skew and by their own.
const KEPT_AFTER_EXPIRY_MS: i64 = 24 * 60 * 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignOut {
    /// A digest, from which the token cannot be recovered.
    pub token_id: String,
    pub user: String,
    /// When the token expires.
    pub expires_at_ms: i64,
}

impl SignOut {
    /// Whether the user of this token has signed out, also if the entry is unreadable.
    pub fn exists(image: &MetadataImage, token_id: &str) -> bool {
        SCRAM.text(image, &format!("{KEY_PREFIX}{token_id}")).is_some()
    }

    pub(crate) fn all(image: &MetadataImage) -> impl Iterator<Item = Self> {
        let entries = SCRAM.entries(image).filter(|(key, _)| key.starts_with(KEY_PREFIX));
        entries.filter_map(|(_, value)| from_json(value))
    }

    /// The records that remove the entries whose token no node accepts anyway.
    pub(crate) fn remove_expired(
        image: &MetadataImage,
        now: Timestamp,
    ) -> impl Iterator<Item = MetadataRecord> {
        let is_expired =
            move |it: &Self| it.expires_at_ms.saturating_add(KEPT_AFTER_EXPIRY_MS) < now.0;
        Self::all(image).filter(is_expired).map(|it| SCRAM.text_record(&it.key(), None))
    }

    pub(crate) fn record(&self) -> MetadataRecord {
        SCRAM.json_record(&self.key(), Some(self))
    }

    fn key(&self) -> String {
        format!("{KEY_PREFIX}{}", self.token_id)
    }
}
