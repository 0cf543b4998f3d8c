//! Changes of settings that make brokers delete records which they would otherwise keep.

use milena_client::admin::{ConfigChange, ConfigEntry};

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
