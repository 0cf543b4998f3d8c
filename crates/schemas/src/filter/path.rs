//! The path of a field in a JSON document.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::scanner::{Scanner, SyntaxError};

/// The largest JSON text that is parsed into a tree, which can take 100 times its size.
const MAX_TREE_BYTES: usize = 256 << 10;
/// The characters that a name without quotes cannot contain.
const PUNCTUATION: &str = ".[]()=!<>~&|*,;'\"`“”‘’";
/// Words of other query languages, which a name with spaces is not taken to contain.
const RESERVED: [&str; 7] = ["not", "where", "select", "in", "is", "like", "between"];

/// The names and array positions that lead to a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldPath(Vec<String>);

impl FieldPath {
    /// Reads a text that is nothing but a path. If it is not a valid one, only its dots have a
    /// meaning.
    pub fn lenient(text: &str) -> Self {
        let mut scanner = Scanner::new(text);
        let parsed = Self::parse(&mut scanner).ok().filter(|_| scanner.rest.is_empty());
        parsed.unwrap_or_else(|| Self(text.split('.').map(str::to_owned).collect()))
    }

    pub(super) fn parse(scanner: &mut Scanner<'_>) -> Result<Self, SyntaxError> {
        // JSONPath starts with `$`, and jq with a dot.
        if scanner.rest.starts_with("$.") || scanner.rest.starts_with("$[") {
            scanner.take("$");
        }
        scanner.take(".");
        let mut steps = Vec::new();
        loop {
            if scanner.take("[") {
                steps.push(parse_subscript(scanner)?);
            } else if steps.is_empty() || scanner.take(".") {
                steps.push(parse_name(scanner)?);
            } else {
                return Ok(Self(steps));
            }
        }
    }

    pub(super) fn has_spaces(&self) -> bool {
        self.0.iter().any(|step| step.contains(char::is_whitespace))
    }

    /// Returns the field as text: a string without its quotes, and anything else as JSON.
    pub fn text_in(&self, document: &RawValue) -> Option<String> {
        self.find(document).map(text_of)
    }

    /// Parses one level at a time, because a tree of the whole document could be huge.
    pub(super) fn find<'a>(&self, document: &'a RawValue) -> Option<&'a RawValue> {
        self.0.iter().try_fold(document, |parent, step| child(parent, step))
    }
}

/// Parses what follows `[`.
fn parse_subscript(scanner: &mut Scanner<'_>) -> Result<String, SyntaxError> {
    let start = *scanner;
    let step = match scanner.take_quoted()? {
        Some(name) => Some(name),
        None => Some(scanner.take_while(|it| it.is_ascii_digit()).to_owned())
            .filter(|digits| !digits.is_empty()),
    };
    step.filter(|_| scanner.take("]")).ok_or_else(|| {
        start.error("put a position or a quoted name between brackets, as in `items[0]`")
    })
}

fn parse_name(scanner: &mut Scanner<'_>) -> Result<String, SyntaxError> {
    if let Some(name) = scanner.take_quoted()? {
        return Ok(name);
    }
    let belongs = |it: char| !it.is_whitespace() && !PUNCTUATION.contains(it);
    let is_plain = |word: &str| {
        word.contains(char::is_alphanumeric)
            && !RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(word))
    };
    let start = *scanner;
    let first = scanner.take_while(belongs);
    if first.is_empty() {
        return Err(start.error("expected the name of a field, as in `total > 100`"));
    }
    while is_plain(first) && !scanner.is_at_boundary() {
        let mut ahead = *scanner;
        ahead.skip_spaces();
        if !is_plain(ahead.take_while(belongs)) {
            break;
        }
        *scanner = ahead;
    }
    Ok(scanner.since(start).to_owned())
}

/// Returns an element of an array or a field of an object.
fn child<'a>(parent: &'a RawValue, name: &str) -> Option<&'a RawValue> {
    let text = parent.get();
    if text.trim_start().starts_with('[') {
        let element = ElementAt(name.parse().ok()?);
        return serde_json::Deserializer::from_str(text).deserialize_seq(element).ok()?;
    }
    serde_json::from_str::<BTreeMap<String, &RawValue>>(text).ok()?.remove(name)
}

/// Finds the element at a position of an array, without collecting the others.
struct ElementAt(usize);

impl<'de> Visitor<'de> for ElementAt {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        for _ in 0..self.0 {
            if elements.next_element::<IgnoredAny>()?.is_none() {
                return Ok(None);
            }
        }
        let found = elements.next_element()?;
        while elements.next_element::<IgnoredAny>()?.is_some() {}
        Ok(found)
    }
}

pub(super) fn text_of(field: &RawValue) -> String {
    let json = field.get();
    let is_small = json.len() <= MAX_TREE_BYTES || json.starts_with('"');
    match is_small.then(|| serde_json::from_str(json).ok()).flatten() {
        Some(Value::String(text)) => text,
        Some(other) => other.to_string(),
        None => json.to_owned(),
    }
}
