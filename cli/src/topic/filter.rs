//! Selects the records that `milena topic consume` prints.

use clap::Args;
use milena_client::consumer::ConsumedRecord;

/// Conditions on keys and headers. A group would skip the other records for good, so its members
/// cannot filter.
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
}

impl RecordFilter {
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
