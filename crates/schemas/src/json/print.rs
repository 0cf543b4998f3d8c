//! Prints JSON without spaces. Of several members with one name, the last value counts, at the
//! position of the first.

use std::cmp::Ordering;

use super::document::{Kind, Step, Value};
use super::number::Number;

/// The maximum number of characters of a name or a value that a message quotes.
const MAX_QUOTED_CHARS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    AsGiven,
    /// With members sorted by name, in Java's order.
    Sorted,
    /// Sorted, and with one spelling for each number, so that equal values have equal texts.
    Canonical,
}

impl Value<'_> {
    pub fn to_json(self, style: Style) -> String {
        let mut out = String::new();
        self.print(style, &mut out);
        out
    }

    pub fn print(self, style: Style, out: &mut String) {
        match self.kind() {
            Kind::Number if style == Style::Canonical => Number::parse(self.text()).print(out),
            Kind::Null | Kind::Boolean | Kind::Number => out.push_str(self.text()),
            Kind::String => write_string(self.text(), out),
            Kind::Array => {
                out.push('[');
                for item in self.items() {
                    write_comma(out);
                    item.print(style, out);
                }
                out.push(']');
            }
            Kind::Object => {
                out.push('{');
                for (name, value) in ordered_members(self, style) {
                    write_key(name.text(), out);
                    value.print(style, out);
                }
                out.push('}');
            }
        }
    }
}

/// Returns the names and values of an object, each name once.
pub fn ordered_members(object: Value<'_>, style: Style) -> Vec<(Value<'_>, Value<'_>)> {
    let mut members: Vec<_> = object.entries().collect();
    // Any order brings equal names together, and that of bytes is the fastest.
    let compare = if style == Style::AsGiven { str::cmp } else { compare_as_java };
    members.sort_by(|(one, _), (other, _)| compare(one.text(), other.text()));
    members.dedup_by(|later, first| {
        let is_repeated = later.0.text() == first.0.text();
        if is_repeated {
            first.1 = later.1;
        }
        is_repeated
    });
    if style == Style::AsGiven {
        members.sort_by_key(|(name, _)| name.index);
    }
    members
}

pub fn compare_as_java(left: &str, right: &str) -> Ordering {
    left.encode_utf16().cmp(right.encode_utf16())
}

/// Appends the comma before an item, unless it is the first one.
pub fn write_comma(out: &mut String) {
    if !out.ends_with(['{', '[']) {
        out.push(',');
    }
}

pub fn write_key(key: &str, out: &mut String) {
    write_comma(out);
    write_string(key, out);
    out.push(':');
}

/// Appends a string. Unlike `serde_json`, Java writes the digits of an escape in upper case.
pub fn write_string(text: &str, out: &mut String) {
    out.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => out.extend(['\\', character]),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            ..' ' => out.push_str(&format!("\\u{:04X}", u32::from(character))),
            _ => out.push(character),
        }
    }
    out.push('"');
}

/// Shortens a text for a message.
pub fn abbreviate(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Formats a JSON Pointer for a message.
pub fn pointer<'a>(steps: impl IntoIterator<Item = Step<'a>>) -> String {
    let parts = steps.into_iter().map(|step| match step {
        Step::Index(index) => format!("/{index}"),
        Step::Name(name) => format!("/{}", abbreviate(name).replace('~', "~0").replace('/', "~1")),
    });
    parts.collect()
}
