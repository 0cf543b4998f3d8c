//! Warnings about valid settings that may be a mistake. They are headers, because Confluent's API
//! responds to a change without a body.

use axum::http::header::WARNING;
use axum::http::{HeaderMap, HeaderValue};
use milena_admin::record_loss::deleting_changes;
use milena_client::admin::{ConfigChange, ConfigEntry};
use milena_reports::format::setting::implausible_amount;

/// The maximum number of warnings in a response, and of characters in one.
const MAX_WARNINGS: usize = 10;
const MAX_CHARACTERS: usize = 200;

/// Returns the warnings about changes of the `current` settings.
pub fn of_changes(current: &[ConfigEntry], changes: &[ConfigChange]) -> HeaderMap {
    let implausible = changes.iter().filter_map(|change| match change {
        ConfigChange::Set(name, value) => implausible_amount(name, value),
        _ => None,
    });
    let deleting = deleting_changes(current, changes).into_iter();
    headers(deleting.map(|change| format!("{change} can delete records.")).chain(implausible))
}

/// Returns a `Warning` header for each text, with the code for a persistent warning (RFC 7234).
pub fn headers(texts: impl Iterator<Item = String>) -> HeaderMap {
    let is_quotable = |it: &char| matches!(it, ' '..='~') && !matches!(it, '"' | '\\');
    let mut headers = HeaderMap::new();
    for text in texts.take(MAX_WARNINGS) {
        let text: String = text.chars().filter(is_quotable).take(MAX_CHARACTERS).collect();
        if let Ok(value) = HeaderValue::try_from(format!("299 - \"{text}\"")) {
            headers.append(WARNING, value);
        }
    }
    headers
}
