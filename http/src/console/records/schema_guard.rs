//! Protects a key or value with a schema in the produce form. The console does not encode, so the
//! form edits the stored bytes, says so, and checks that they still decode.

use maud::{Markup, html};
use milena_schemas::decoder::{Decoded, Encoded};
use milena_schemas::payload::{KEY_HEADER, VALUE_HEADER};

use super::draft::Draft;
use crate::console::ui::{Form, FormError, FormInput, Tone, alert, escape};
use crate::context::request_context::HttpRequestContext;

/// Each part of a record, with the hidden field that names its original schema.
const PARTS: [(&str, &str); 2] = [("key", "key_schema"), ("value", "value_schema")];

/// Adds the schemas of the record in a form to its fields.
pub async fn with_schemas(
    context: &HttpRequestContext,
    topic: &str,
    input: FormInput,
) -> FormInput {
    let Ok(draft) = Draft::read(&input, i32::MAX) else { return input };
    let mut fields: Vec<_> = input.pairs().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
    let mut decoder = context.decoder().await;
    for (part, field) in PARTS {
        if let Some(encoded) = encoded(&draft, topic, part)
            && let Decoded::Json(schema, _) = decoder.one(context, encoded).await
        {
            let (subject, version, kind) = (&schema.subject, schema.version, schema.kind.name());
            fields.push((field.to_owned(), format!("{subject}, version {version}, {kind}")));
        }
    }
    FormInput::from(fields)
}

/// Adds an explanation for each part that had a schema.
pub fn explain<'a>(mut form: Form<'a>, input: &FormInput) -> Form<'a> {
    for (part, field) in PARTS.into_iter().filter(|(_, field)| input.has(field)) {
        form = form.markup(notice(part, input.text(field))).hidden(field, input.text(field));
    }
    form
}

fn notice(part: &str, schema: &str) -> Markup {
    let body = html! {
        p {
            "Its schema is " (escape(schema)) ". The form holds the stored bytes, which are sent "
            "as they are: the console does not encode JSON with a schema. To change a field, "
            "produce the record with a serializer."
        }
    };
    alert(Tone::Info, &format!("The {part} is encoded with a schema"), &body)
}

/// Checks the parts that had a schema.
///
/// # Errors
/// A warning that the user can confirm, if one no longer decodes.
pub async fn check(
    context: &HttpRequestContext,
    topic: &str,
    input: &FormInput,
    draft: &Draft,
) -> Result<(), FormError> {
    for (part, field) in PARTS {
        let Some(encoded) = encoded(draft, topic, part).filter(|_| input.has(field)) else {
            continue;
        };
        let reason = match context.decoder().await.one(context, encoded).await {
            Decoded::Json(..) => continue,
            Decoded::DecodeFailure(reason) => reason,
            Decoded::Plain | Decoded::Unready(_) => "It has no schema id.".to_owned(),
        };
        let reason = reason.trim_end_matches('.');
        input.warn(part, format!("consumers may fail to deserialize this {part}. {reason}"))?;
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
