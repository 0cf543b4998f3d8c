//! Keys and values with a schema in the produce form. They are edited as JSON, and encoded with the
//! schema of the original record. Bytes that replace them must still decode, or be confirmed.
//!
//! | Hidden field | Holds |
//! | --- | --- |
//! | `value_schema` | The name of the original's schema |
//! | `value_prefix` | The bytes before the encoded data, if it is edited as JSON |
//! | `value_notice` | Why the JSON is missing or incomplete |

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use maud::html;
use milena_schemas::decoder::{Decoded, Encoded};
use milena_schemas::json_tokens::indent;
use milena_schemas::payload::{KEY_HEADER, VALUE_HEADER, schema_id};

use super::draft::{Draft, SCHEMA_FORMAT, parse_hex};
use crate::console::ui::{Form, FormError, FormInput, MAX_FORM_BYTES, Tone, alert, escape};
use crate::context::request_context::HttpRequestContext;

const PARTS: [&str; 2] = ["key", "value"];
/// The hidden field with the link to the same form with the stored bytes.
const BYTES_LINK: &str = "bytes_query";
const INEXACT: &str = "This JSON does not encode to exactly the stored bytes. Fields that the \
                       schema lacks are lost, and a union gets its first type that fits.";

/// Replaces the stored bytes in a form with JSON where they have a schema. `bytes_query` is the
/// query string of the form that keeps the bytes; `None` for that form itself.
pub async fn decode(
    context: &HttpRequestContext,
    topic: &str,
    input: FormInput,
    bytes_query: Option<String>,
) -> FormInput {
    let Ok(draft) = Draft::read(&input, i32::MAX) else { return input };
    let mut fields: BTreeMap<String, String> =
        input.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let mut decoder = context.decoder();
    for part in PARTS {
        let Some(stored) = encoded(&draft, topic, part) else { continue };
        let Decoded::Json(schema, json) = decoder.one(context, stored).await else { continue };
        let mut set = |suffix: &str, text: String| fields.insert(format!("{part}{suffix}"), text);
        let (subject, version, kind) = (&schema.subject, schema.version, schema.kind.name());
        set("_schema", format!("{subject}, version {version}, {kind}"));
        if bytes_query.is_none() {
            continue;
        }
        let again = match decoder.encode(context, stored, &json).await {
            Ok(again) => again,
            Err(reason) => {
                set("_notice", reason);
                continue;
            }
        };
        if again.bytes != stored.bytes {
            set("_notice", INEXACT.to_owned());
        }
        set("_prefix", HEXLOWER.encode(&again.bytes[..again.prefix_bytes]));
        set("_format", SCHEMA_FORMAT.to_owned());
        // A browser submits most punctuation as three bytes.
        let is_indented = part == "value" && json.len() < MAX_FORM_BYTES / 32;
        set("", if is_indented { indent(&json) } else { json });
    }
    fields.extend(bytes_query.map(|query| (BYTES_LINK.to_owned(), query)));
    FormInput::from(fields.into_iter().collect::<Vec<_>>())
}

/// Returns the option of a part's format list that encodes it, if it has a schema to encode with.
pub fn format_option(input: &FormInput, part: &str) -> Option<(&'static str, &'static str)> {
    input.has(&format!("{part}_prefix")).then_some((SCHEMA_FORMAT, "JSON, encoded with its schema"))
}

/// Adds the hidden fields, and an explanation for each part that has a schema. `path` is that of
/// the page that edits a record.
pub fn explain<'a>(mut form: Form<'a>, input: &FormInput, path: &str) -> Form<'a> {
    for part in PARTS {
        let [schema, prefix, notice] = ["schema", "prefix", "notice"].map(|suffix| {
            let name = format!("{part}_{suffix}");
            input.raw(&name).map(|value| (name, value))
        });
        let Some((_, name)) = &schema else { continue };
        let body = html! {
            p {
                "Its schema is " (escape(name)) ". "
                @if prefix.is_some() {
                    "Edit the JSON, or "
                    a href={ (path) "?" (input.text(BYTES_LINK)) } { "the stored bytes" } "."
                } @else { "The form holds the stored bytes." }
            }
            @if let Some((_, notice)) = &notice { p { (escape(notice)) } }
        };
        let tone = if notice.is_some() { Tone::Warning } else { Tone::Info };
        form = form.markup(alert(tone, &format!("The {part} is encoded with a schema"), &body));
        for (name, value) in [schema, prefix, notice].into_iter().flatten() {
            form = form.hidden(&name, value);
        }
    }
    match input.raw(BYTES_LINK) {
        Some(query) => form.hidden(BYTES_LINK, query),
        None => form,
    }
}

/// Encodes the parts that were edited as JSON, and checks all that had a schema.
///
/// # Errors
/// If JSON does not match its schema, or a warning that the user can confirm if bytes do not.
pub async fn encode(
    context: &HttpRequestContext,
    topic: &str,
    input: &FormInput,
    draft: &mut Draft,
) -> Result<(), FormError> {
    let mut decoder = context.decoder();
    for part in PARTS {
        if input.text(&format!("{part}_format")) == SCHEMA_FORMAT
            && let Some(edited) = encoded(draft, topic, part)
        {
            let prefix = parse_hex(input.text(&format!("{part}_prefix"))).unwrap_or_default();
            let json = String::from_utf8_lossy(edited.bytes);
            let result = decoder.encode(context, Encoded { bytes: &prefix, ..edited }, &json).await;
            let bytes = result.map_err(|reason| FormError::invalid(part, reason))?.bytes;
            *(if part == "key" { &mut draft.key } else { &mut draft.value }) = Some(bytes.into());
        }
        let had_schema = input.has(&format!("{part}_schema"));
        let Some(encoded) = encoded(draft, topic, part).filter(|_| had_schema) else { continue };
        let reason = match decoder.one(context, encoded).await {
            Decoded::Json(..) => continue,
            Decoded::DecodeFailure(reason) => reason,
            Decoded::Plain | Decoded::Unready(_) => "It has no schema id.".to_owned(),
        };
        let reason = reason.trim_end_matches('.');
        input.warn(part, format!("consumers may fail to deserialize this {part}. {reason}"))?;
    }
    Ok(())
}

/// Requires a confirmation for each part that has no schema id, but one of the topic's `subjects`.
pub fn warn_of_plain_parts(
    topic: &str,
    subjects: &FormInput,
    input: &FormInput,
    draft: &Draft,
) -> Result<(), FormError> {
    for part in PARTS {
        if let Some(subject) = subjects.raw(&format!("{part}_subject"))
            && encoded(draft, topic, part)
                .is_some_and(|it| schema_id(it.bytes, it.header).is_none())
        {
            let risk = "so consumers may fail to deserialize it";
            input.warn(part, format!("this {part} is not encoded with {subject}, {risk}"))?;
        }
    }
    Ok(())
}

fn encoded<'a>(draft: &'a Draft, topic: &'a str, part: &str) -> Option<Encoded<'a>> {
    let is_key = part == "key";
    let (name, bytes) =
        if is_key { (KEY_HEADER, &draft.key) } else { (VALUE_HEADER, &draft.value) };
    let header = draft.headers.iter().rev().find(|(other, _)| other == name);
    let header = header.and_then(|(_, value)| value.as_deref());
    Some(Encoded { topic, is_key, header, bytes: bytes.as_deref()? })
}
