//! What the text of a schema reveals before its references, or even its type, are known.

use crate::json::Document;
use crate::json_schema::{JsonSchema, find_rule};
use crate::protobuf;
use crate::schema::SchemaType;
use crate::sources::Source;

/// Returns the files that a schema needs: Protobuf imports that are not built in, or the addresses
/// in a JSON Schema's `$ref`s. The list is empty if the text has a syntax error.
pub fn imports(kind: SchemaType, text: &str) -> Vec<String> {
    let alone = [Source { text: text.to_owned(), references: Vec::new() }];
    match kind {
        SchemaType::Protobuf => protobuf::own_imports(text),
        SchemaType::Json if JsonSchema::parse(&alone).is_err() => {
            let Ok(document) = Document::parse(text) else { return Vec::new() };
            let targets = document.values().filter_map(|it| it.member("$ref")?.string());
            let addresses = targets.filter_map(|it| it.split('#').next());
            addresses.filter(|it| !it.is_empty()).map(str::to_owned).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns whether a keyword of JSON Schema with this name restricts values.
pub fn is_json_schema_rule(name: &str) -> bool {
    find_rule(name).is_some()
}

/// Returns a clause with the remedy, if a text is invalid because of a Markdown fence or, where it
/// must be plain JSON, a comment. Avro and Protobuf allow comments.
pub fn stray_text(text: &str, is_json: bool) -> Option<String> {
    let text = text.trim_start_matches('\u{feff}');
    let is_fence = |line: &str| ["```", "~~~"].iter().any(|it| line.trim_start().starts_with(it));
    // Further down, a fence may be part of a comment.
    let lines = text.trim_start().lines();
    if lines.take(if is_json { usize::MAX } else { 1 }).any(is_fence) {
        return Some("it has a Markdown fence; keep only the text between the fences".to_owned());
    }
    let error = serde_json::from_str::<serde::de::IgnoredAny>(text).err().filter(|_| is_json)?;
    let line = text.lines().nth(error.line().checked_sub(1)?)?;
    let rest = line.get(error.column().checked_sub(1)?..)?;
    ["//", "/*", "#"].iter().any(|it| rest.starts_with(it)).then(|| {
        format!("line {} has a comment, which JSON does not allow; remove it", error.line())
    })
}
