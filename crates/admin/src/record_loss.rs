//! Changes of settings that make brokers delete records which they would otherwise keep.
//!
//! A new value names its loss. The removal of an override only implies one, so it needs consent.

use milena_client::admin::{
    Admin, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, Resource,
};
use milena_protocol::error_code::ErrorCode;

/// Whether a setting of a topic, or its default on a broker, can delete records with a new value.
/// `new` is `None` if the setting returns to its default, which may be anything.
pub fn can_delete_records(settings: &[ConfigEntry], name: &str, new: Option<&str>) -> bool {
    let old = settings.iter().find(|entry| entry.name == name);
    let old = old.and_then(|entry| entry.value.as_deref());
    // A negative limit is no limit.
    let limit = |text: &str| text.trim().parse::<u64>().unwrap_or(u64::MAX);
    let has = |list: &str, item: &str| list.split(',').any(|it| it.trim() == item);
    match name.strip_prefix("log.").unwrap_or(name) {
        "retention.ms" | "retention.bytes" => {
            new.is_none_or(|new| limit(new) < old.map_or(u64::MAX, limit))
        }
        "cleanup.policy" => ["delete", "compact"].into_iter().any(|policy| {
            new.is_none_or(|new| has(new, policy)) && !old.is_some_and(|old| has(old, policy))
        }),
        "remote.storage.enable" => {
            old == Some("true") && new.is_none_or(|new| new.trim().eq_ignore_ascii_case("false"))
        }
        _ => false,
    }
}

/// Describes the removals among `changes` after which an inherited value can delete records.
/// `source` is where they remove overrides. An inherited value that cannot be read may be anything.
pub async fn deleting_resets(
    admin: &Admin,
    (resource, source): (&Resource, ConfigSource),
    changes: &[ConfigChange],
) -> Vec<String> {
    let mut losses = Vec::new();
    for change in changes {
        let ConfigChange::Delete(name) = change else { continue };
        if !can_delete_records(&[], name, None) && name != "remote.storage.enable" {
            continue;
        }
        let details = match admin.config_details(&ConfigResource::from(resource), Some(name)).await
        {
            Ok(mut details) => details.pop(),
            // The change itself fails with the better message.
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => continue,
            Err(_) => {
                losses.push(format!("the default of {name}"));
                continue;
            }
        };
        let Some(details) = details.filter(|it| it.entry.source == source) else { continue };
        let inherited = match details.synonyms.iter().find(|it| it.source != source) {
            Some(synonym) => in_finest_unit(&synonym.name, synonym.value.as_deref()),
            None if name == "retention.ms" => coarse_retention(admin, resource).await,
            None => None,
        };
        if can_delete_records(&[details.entry], name, inherited.as_deref()) {
            let value = inherited.map(|value| format!(" ({value})")).unwrap_or_default();
            losses.push(format!("the default of {name}{value}"));
        }
    }
    losses
}

/// Returns the retention of a topic's brokers in milliseconds, if they have it in another unit. The
/// topic's synonyms omit it then.
async fn coarse_retention(admin: &Admin, topic: &Resource) -> Option<String> {
    let Resource::Topic(name) = topic else { return None };
    let leader =
        admin.describe_topic(name).await.ok()?.partitions.iter().find_map(|it| it.leader)?;
    let settings = admin.describe_configs(&Resource::Broker(leader), false).await.ok()?;
    ["log.retention.minutes", "log.retention.hours"].into_iter().find_map(|name| {
        in_finest_unit(name, settings.iter().find(|entry| entry.name == name)?.value.as_deref())
    })
}

fn in_finest_unit(name: &str, value: Option<&str>) -> Option<String> {
    let factor = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return value.map(str::to_owned),
    };
    Some(value?.trim().parse::<i64>().ok()?.saturating_mul(factor).to_string())
}

/// Describes the changes that can delete records.
pub fn deleting_changes(settings: &[ConfigEntry], changes: &[ConfigChange]) -> Vec<String> {
    let described = changes.iter().filter_map(|change| match change {
        ConfigChange::Set(name, value) | ConfigChange::Append(name, value) => {
            can_delete_records(settings, name, Some(value)).then(|| format!("{name}={value}"))
        }
        ConfigChange::Delete(name) => {
            can_delete_records(settings, name, None).then(|| format!("the default of {name}"))
        }
        ConfigChange::Subtract(..) => None,
    });
    described.collect()
}
