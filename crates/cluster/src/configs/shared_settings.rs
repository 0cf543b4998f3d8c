//! Settings from one broker's file that the brokers without a value of their own follow.
//!
//! Every replica applies its broker's retention, and followers adopt the leader's log start. So one
//! broker with the default would delete what the others were set to keep. A value stays shared
//! until its broker starts without it, and so outlasts the broker's removal.

use std::collections::BTreeMap;

use milena_protocol::ids::NodeId;

use super::broker_keys;
use super::declaration::ConfigDeclaration;
use super::static_values::StaticValues;
use super::values::elements;
use crate::metadata::image::MetadataImage;
use crate::metadata::private::SHARED_SETTINGS;

/// Values by the name of their key.
pub type SharedSettings = BTreeMap<String, String>;

/// Ranks a key's values by how much data they keep.
type Rank = fn(&str) -> Option<i64>;

const KEYS: [(&ConfigDeclaration, Rank); 4] = [
    (broker_keys::LOG_RETENTION_MS.declaration, rank_limit),
    (broker_keys::LOG_CLEANER_DELETE_RETENTION_MS.declaration, rank_limit),
    (broker_keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS.declaration, rank_limit),
    (broker_keys::LOG_CLEANUP_POLICY.declaration, rank_policy),
];

fn rank_limit(value: &str) -> Option<i64> {
    value.parse().ok().map(|limit: i64| if limit < 0 { i64::MAX } else { limit })
}

fn rank_policy(value: &str) -> Option<i64> {
    elements(value).try_fold(0, |rank, policy| match policy {
        "compact" => Some(rank - 1),
        "delete" => Some(rank - 2),
        _ => None,
    })
}

/// The values of a broker's file that keep more data than the default.
pub fn settings_to_share(values: &StaticValues) -> SharedSettings {
    let shared = KEYS.into_iter().filter_map(|(declaration, rank)| {
        let value = declaration.first_set(|it| it.normalised(values.get(it.name)?))?;
        let keeps_more = rank(&value) > rank(&declaration.default_value()?);
        keeps_more.then(|| (declaration.name.to_owned(), value.into_owned()))
    });
    shared.collect()
}

/// What a broker has shared.
pub fn shared_by(image: &MetadataImage, broker: NodeId) -> SharedSettings {
    let shared = KEYS.into_iter().filter_map(|(declaration, _)| {
        let value = SHARED_SETTINGS.text(image, &entry_key(declaration.name, broker))?;
        Some((declaration.name.to_owned(), value.to_owned()))
    });
    shared.collect()
}

/// The names of the keys that can be shared.
pub(crate) fn shared_keys() -> impl Iterator<Item = &'static str> {
    KEYS.into_iter().map(|(declaration, _)| declaration.name)
}

pub(crate) fn entry_key(name: &str, broker: NodeId) -> String {
    format!("{name}@{broker}")
}

/// The shared value of a broker key that keeps the most data.
pub(super) fn shared_value<'a>(image: &'a MetadataImage, name: &str) -> Option<&'a str> {
    let (_, rank) = KEYS.into_iter().find(|(declaration, _)| declaration.name == name)?;
    let is_of_key = |key: &str| key.rsplit_once('@').is_some_and(|(key, _)| key == name);
    let ranked = SHARED_SETTINGS.entries(image).filter(|(key, _)| is_of_key(key));
    ranked.filter_map(|(_, value)| Some((rank(value)?, value))).max().map(|(_, value)| value)
}
