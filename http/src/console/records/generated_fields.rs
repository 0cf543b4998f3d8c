//! An input for each top-level field of a schema, and the JSON that they make up.
//!
//! An input is named after its part and the field's index, such as `value.0`. An empty one leaves
//! out an optional field, and makes a required one null or, if it cannot be null, an empty string.

use milena_schemas::codec::{FieldKind, FormField};
use milena_schemas::json_tokens::indent;
use serde::de::IgnoredAny;
use serde_json::{Number, Value};

use crate::console::ui::{Field, Form, FormError, FormInput};

pub fn add<'a>(form: Form<'a>, part: &str, fields: &[FormField]) -> Form<'a> {
    let fields = fields.iter().enumerate();
    fields
        .fold(form, |form, (index, field)| form.field(input_of(&format!("{part}.{index}"), field)))
}

fn input_of(name: &str, field: &FormField) -> Field {
    let needs_value = field.is_required && !field.is_nullable;
    let select = |symbols: Vec<&str>| {
        let blank = (!needs_value).then_some(("", "Not set"));
        let options: Vec<_> =
            blank.into_iter().chain(symbols.iter().map(|it| (*it, *it))).collect();
        Field::select(name, &field.name, &options)
    };
    let input = match &field.kind {
        FieldKind::Boolean => select(vec!["false", "true"]),
        FieldKind::Enum(symbols) => select(symbols.iter().map(String::as_str).collect()),
        FieldKind::Json => {
            let (input, example) = (Field::text_area(name, &field.name), indent(&field.example));
            if needs_value { input.value(&example) } else { input.placeholder(&example) }
        }
        FieldKind::Integer | FieldKind::Number | FieldKind::Text => {
            let unquoted = serde_json::from_str::<String>(&field.example);
            Field::text(name, &field.name)
                .placeholder(unquoted.as_deref().unwrap_or(&field.example))
        }
    };
    let kind = match field.kind {
        FieldKind::Integer => "An integer. ",
        FieldKind::Number => "A number. ",
        FieldKind::Json => "JSON. ",
        _ => "",
    };
    let absence = match &field.default {
        Some(default) => format!("The default is `{default:.200}`."),
        None if needs_value => "Required.".to_owned(),
        None => "Optional.".to_owned(),
    };
    input.help(format!("{kind}{absence} {}", field.doc.as_deref().unwrap_or_default()).trim_end())
}

/// Returns the JSON object of a part's inputs. Numbers keep their digits.
pub fn read(input: &FormInput, part: &str, fields: &[FormField]) -> Result<String, FormError> {
    let mut members = Vec::new();
    for (index, field) in fields.iter().enumerate() {
        if let Some(json) = read_field(input, &format!("{part}.{index}"), field)? {
            members.push(format!("{}:{json}", Value::from(field.name.as_str())));
        }
    }
    Ok(format!("{{{}}}", members.join(",")))
}

fn read_field(
    input: &FormInput,
    name: &str,
    field: &FormField,
) -> Result<Option<String>, FormError> {
    let is_string = matches!(field.kind, FieldKind::Text | FieldKind::Enum(_));
    let text = if is_string { input.raw(name).unwrap_or_default() } else { input.text(name) };
    let is_number = matches!(field.kind, FieldKind::Integer | FieldKind::Number);
    Ok(Some(match text {
        "" if !field.is_required => return Ok(None),
        "" if field.is_nullable => "null".to_owned(),
        _ if is_string => Value::from(text).to_string(),
        "" => return Err(FormError::invalid(name, "enter a value")),
        "null" => text.to_owned(),
        _ if is_number && text.parse::<Number>().is_err() => {
            return Err(FormError::invalid(name, "enter a number, such as `42`"));
        }
        _ => read_json(input, name)?.to_owned(),
    }))
}

/// Returns the text of an input, if it is one JSON value.
pub fn read_json<'a>(input: &'a FormInput, name: &str) -> Result<&'a str, FormError> {
    let text = input.text(name).trim_start_matches('\u{feff}');
    match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) => Ok(text),
        Err(error) => Err(FormError::invalid(name, format!("this is not JSON: {error}"))),
    }
}
