//! Selects the records that `milena topic consume` prints.

use clap::Args;
use milena_client::consumer::ConsumedRecord;
use milena_schemas::filter::Conditions;

/// Conditions on keys, headers and values. A group would skip the other records for good, so its
/// members cannot filter.
#[derive(Args, Clone, Debug)]
pub struct RecordFilter {
    /// Prints only records with exactly this key. If repeated, with any of the keys.
    #[arg(short = 'k', long = "key", value_name = "KEY", conflicts_with_all = ["group", "share"])]
    keys: Vec<String>,
    /// Prints only records that have this header, or this header with exactly this value. If
    /// repeated, all of the headers.
    #[arg(short = 'H', long = "header", value_name = "NAME[=VALUE]",
        conflicts_with_all = ["group", "share"])]
    headers: Vec<String>,
    /// Prints only records whose JSON value meets these conditions, such as "total > 100 and
    /// items[0].sku = 'A7'". Values with a schema need --decode.
    #[allow(rustdoc::broken_intra_doc_links, reason = "the help has a path with brackets")]
    #[arg(long = "where", value_name = "CONDITIONS", conflicts_with_all = ["group", "share"])]
    conditions: Option<Conditions>,
}

impl RecordFilter {
    /// Returns whether a value, as stored or as decoded, meets `--where`.
    pub fn matches_value(&self, value: Option<&[u8]>) -> bool {
        self.conditions.as_ref().is_none_or(|conditions| {
            conditions.are_met_by(value.and_then(|bytes| serde_json::from_slice(bytes).ok()))
        })
    }

    /// Returns whether the key and the headers match.
    pub fn matches(&self, record: &ConsumedRecord) -> bool {
        let has_key = |key: &String| record.key.as_deref() == Some(key.as_bytes());
        let has_header = |header: &String| {
            record.headers.iter().any(|(name, value)| match header.split_once('=') {
                Some((wanted, text)) => name == wanted && value.as_deref() == Some(text.as_bytes()),
                None => name == header,
            })
        };
        (self.keys.is_empty() || self.keys.iter().any(has_key))
            && self.headers.iter().all(has_header)
    }
}
