//! The records that block keys in a share group with key order.

use std::time::Duration;

use data_encoding::HEXLOWER;
use milena_client::admin::{Admin, TopicPartition};
use milena_protocol::ids::Offset;
use milena_reports::lag::PartitionLag;
use milena_reports::queue::BlockingRecord;
use tokio::time::timeout;

use super::lag::MAX_FETCHES;

/// The number of characters shown of a key.
const KEY_CHARACTERS: usize = 64;
/// The time limit for reading all keys.
const KEYS_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a group's worst blocking records: failed ones first, then by the records behind them.
pub fn worst(lags: &mut [PartitionLag]) -> Vec<(&TopicPartition, &mut BlockingRecord)> {
    let mut all = Vec::new();
    for PartitionLag { partition, queue, .. } in lags {
        for blocker in queue.iter_mut().flat_map(|queue| &mut queue.blockers) {
            all.push((&*partition, blocker));
        }
    }
    all.sort_by_key(|(_, blocker)| (!blocker.has_failed(), -blocker.behind));
    all.truncate(MAX_FETCHES);
    all
}

/// Fetches the keys of the [`worst`] records, with the caller's permissions. `may_read` only
/// avoids requests that would be denied.
pub async fn add_keys(
    admin: &Admin,
    lags: &mut [PartitionLag],
    may_read: &(dyn Fn(&str) -> bool + Sync),
) {
    let fetches = async {
        for ((topic, index), blocker) in worst(lags) {
            if may_read(topic) {
                let key = admin.record_key(topic, *index, Offset(blocker.offset)).await;
                blocker.key = key.ok().flatten().map(format_key);
            }
        }
    };
    let _ = timeout(KEYS_TIMEOUT, fetches).await;
}

fn format_key(key: Vec<u8>) -> String {
    let mut text = String::from_utf8(key).unwrap_or_else(|error| {
        let bytes = error.as_bytes();
        format!("0x{}", HEXLOWER.encode(&bytes[..bytes.len().min(KEY_CHARACTERS)]))
    });
    if let Some((end, _)) = text.char_indices().nth(KEY_CHARACTERS) {
        text.replace_range(end.., "…");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_keys_are_cut_and_binary_ones_are_hexadecimal() {
        assert_eq!(format_key("é".repeat(65).into()), "é".repeat(64) + "…");
        assert_eq!(format_key(vec![0, 0xff]), "0x00ff");
    }
}
