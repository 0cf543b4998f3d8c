//! The harm that more partitions do by moving keys. CreatePartitions itself stays as in Kafka.

use milena_client::admin::{Admin, ConfigEntry, Resource};
use milena_client::consumer::Isolation;
use milena_cluster::configs::{group_keys, topic_keys};

use crate::brokers::RESPONSE_TIMEOUT;
use crate::groups::{self, SHARE};
use crate::offsets::offset_ranges;

/// Says what would break if a topic grew to `count` partitions, as far as the caller may see it.
pub async fn harm_of_growth(admin: &Admin, name: &str, count: i32) -> Option<String> {
    let topic = admin.describe_topic(name).await.ok()?;
    // The controller rejects these.
    if topic.is_internal || usize::try_from(count).ok()? <= topic.partitions.len() {
        return None;
    }
    let partitions: Vec<_> =
        topic.partitions.iter().map(|it| (name.to_owned(), it.index)).collect();
    let ranges = offset_ranges(admin, &partitions, Isolation::ReadUncommitted).await.ok()?;
    if ranges.values().all(|range| range.as_ref().is_ok_and(|it| it.first == it.end)) {
        return None;
    }
    let settings = admin.describe_configs(&Resource::Topic(name.to_owned()), false).await;
    if has(&settings.unwrap_or_default(), topic_keys::CLEANUP_POLICY.name(), "compact") {
        return Some(format!(
            "more partitions move the keys of the compacted topic {name}, so their old values \
             would stay for ever"
        ));
    }
    let brokers: Vec<_> =
        admin.client().metadata().brokers.keys().map(|id| (*id, RESPONSE_TIMEOUT)).collect();
    for listed in groups::list_at(admin, brokers).await.ok()?.groups {
        if listed.kind == SHARE && has_ordered_jobs(admin, &listed.group, name).await {
            return Some(format!(
                "more partitions move the keys of {name}, so new jobs could overtake those that \
                 group {} has not finished",
                listed.group
            ));
        }
    }
    None
}

async fn has_ordered_jobs(admin: &Admin, group: &str, topic: &str) -> bool {
    let settings = admin.describe_group_configs(group).await.unwrap_or_default();
    if !has(&settings, group_keys::MILENA_SHARE_ORDERING.name(), "key") {
        return false;
    }
    let Ok(partitions) = admin.share_group_reports(group).await else { return true };
    partitions.into_iter().any(|((name, _), (progress, _))| {
        name == topic
            && (progress.is_unavailable || progress.position.is_some_and(|it| it.lag != Some(0)))
    })
}

fn has(settings: &[ConfigEntry], name: &str, word: &str) -> bool {
    let entry = settings.iter().find(|entry| entry.name == name);
    entry.and_then(|entry| entry.value.as_deref()).is_some_and(|value| value.contains(word))
}
