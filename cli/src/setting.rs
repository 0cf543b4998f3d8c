//! Settings and headers on the command line, and values of settings as text.

use milena_client::admin::{ConfigEntry, ConfigSource};

/// Parses KEY=VALUE.
pub fn setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(format!("{text:?} is not a setting; use KEY=VALUE, such as retention.ms=60000")),
    }
}

/// Formats the value of a setting, masking secrets.
pub fn shown_value(entry: &ConfigEntry) -> String {
    match (&entry.value, entry.is_sensitive) {
        (_, true) => "[hidden]".to_owned(),
        (Some(value), _) => value.clone(),
        (None, _) => "(unset)".to_owned(),
    }
}

/// Describes the source of a broker's setting.
pub fn set_where(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Broker => "for one broker",
        ConfigSource::AllBrokers => "for all brokers",
        ConfigSource::Static => "at start",
        other => other.name(),
    }
}
