//! Extracts the error codes and their field paths from a response of any API.

use std::collections::BTreeSet;
use std::fmt::Debug;

use milena_protocol::error_code::ErrorCode;

/// Returns all errors in a response with their paths, as `topics.partitions.error_code TOPIC_…`.
pub fn errors(response: &str) -> BTreeSet<String> {
    let mut errors = BTreeSet::new();
    let mut fields: Vec<&str> = Vec::new();
    let mut rest = response;
    // The field whose value follows.
    let mut field = "";
    while let Some(first) = rest.chars().next() {
        let word_end = rest.find(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        let (word, behind) = rest.split_at(word_end.unwrap_or(rest.len()));
        if word.is_empty() {
            match first {
                '"' => {
                    rest = behind_text(&rest[1..]);
                    continue;
                }
                '{' | '[' | '(' => fields.push(std::mem::take(&mut field)),
                '}' | ']' | ')' => field = fields.pop().unwrap_or_default(),
                _ => {}
            }
            rest = &rest[first.len_utf8()..];
            continue;
        }
        if behind.starts_with(": ") {
            field = word;
        } else if is_error(word) {
            let place = fields.iter().copied().chain([field]).filter(|field| !field.is_empty());
            errors.insert(format!("{} {word}", place.collect::<Vec<_>>().join(".")));
        }
        rest = behind;
    }
    errors
}

fn behind_text(text: &str) -> &str {
    let mut is_escaped = false;
    let end = text.find(|it: char| {
        let is_end = it == '"' && !is_escaped;
        is_escaped = it == '\\' && !is_escaped;
        is_end
    });
    end.and_then(|end| text.get(end + 1..)).unwrap_or_default()
}

/// Whether a word is the name of an error code, as its `Debug` has it.
fn is_error(word: &str) -> bool {
    let is_name = |it: char| it.is_ascii_uppercase() || it == '_' || it.is_ascii_digit();
    word.contains('_') && word.chars().all(is_name)
}

pub fn is_denial(error: &str) -> bool {
    error.ends_with("_AUTHORIZATION_FAILED")
}

/// Builds the entry of [`errors`] for a code at a path.
pub fn error(place: &str, code: ErrorCode) -> String {
    format!("{place} {code:?}")
}

pub fn text(response: &impl Debug) -> String {
    format!("{response:?}")
}

/// If this parser missed errors, all denials would look like successes.
#[test]
fn errors_are_found_with_their_places() {
    use milena_protocol::api::offset_fetch::{
        OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
        OffsetFetchResponseTopics,
    };

    let partition = OffsetFetchResponsePartitions {
        metadata: Some("error_code: \"NO_ERROR\"".into()),
        error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        ..Default::default()
    };
    let topic = OffsetFetchResponseTopics { partitions: vec![partition], ..Default::default() };
    let group = OffsetFetchResponseGroup {
        topics: vec![topic],
        error_code: ErrorCode::NOT_COORDINATOR,
        ..Default::default()
    };
    let found = errors(&text(&OffsetFetchResponse { groups: vec![group], ..Default::default() }));
    let expected = [
        error("groups.error_code", ErrorCode::NOT_COORDINATOR),
        error("groups.topics.partitions.error_code", ErrorCode::TOPIC_AUTHORIZATION_FAILED),
    ];
    assert_eq!(found.into_iter().collect::<Vec<_>>(), expected);
}
