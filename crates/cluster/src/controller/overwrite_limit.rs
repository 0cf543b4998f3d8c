//! Ends `milena.tier.overwrite.bucket`. It resolves one conflict, and would otherwise overwrite the
//! bucket in every later one.

use std::time::Duration;

use milena_protocol::codec::Text;
use milena_protocol::metadata_record::MetadataRecord;

use crate::configs::broker_keys::MILENA_TIER_OVERWRITE_BUCKET;
use crate::metadata::image::{ConfigResource, MetadataImage};
use crate::time::MonotonicTime;

const LIFETIME: Duration = Duration::from_secs(3600);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Since when the active controller has seen the setting.
#[derive(Debug, Default)]
pub struct OverwriteLimit {
    seen_at: Option<MonotonicTime>,
    next_check: MonotonicTime,
}

impl OverwriteLimit {
    /// Returns the records that remove the setting from all brokers, once it is an hour old.
    pub fn expire(&mut self, now: MonotonicTime, image: &MetadataImage) -> Vec<MetadataRecord> {
        if now < self.next_check {
            return Vec::new();
        }
        self.next_check = now.plus(CHECK_INTERVAL);
        let key = MILENA_TIER_OVERWRITE_BUCKET.name();
        let holders = image.configs().filter(|(resource, entries)| {
            resource.kind == ConfigResource::BROKER && entries.contains_key(key)
        });
        let removals: Vec<_> = holders.map(|(it, _)| it.record(Text::from(key), None)).collect();
        self.seen_at = (!removals.is_empty()).then(|| self.seen_at.unwrap_or(now));
        match self.seen_at.take_if(|at| now.since(*at) >= LIFETIME) {
            Some(_) => removals,
            None => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, Offset};

    use super::*;

    #[test]
    fn the_setting_is_removed_an_hour_after_it_was_set() {
        let record = |value: Option<&str>| {
            let key = MILENA_TIER_OVERWRITE_BUCKET.name();
            ConfigResource::broker("".into()).record(key.into(), value.map(Into::into))
        };
        let at = |minute: u64| MonotonicTime(minute * 60_000);
        let (mut limit, mut image) = (OverwriteLimit::default(), MetadataImage::default());
        assert_eq!(limit.expire(at(0), &image), []);
        image.replay(Offset(0), LeaderEpoch(1), &record(Some("true"))).unwrap();
        assert_eq!(limit.expire(at(100), &image), []);
        assert_eq!(limit.expire(at(159), &image), []);
        assert_eq!(limit.expire(at(160), &image), [record(None)]);
    }
}
