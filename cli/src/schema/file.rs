//! A schema in a file, with its type and references.

use std::path::Path;

use clap::{Args, ValueEnum};
use milena_schemas::context;
use milena_schemas::registry::SchemaView;
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::SchemaReference;
use serde_json::{Map, Value};

use super::registry::Registry;
use crate::output::{CliError, CliResult};
use crate::text_file::read_text;

/// The types that only Avro has, and those that JSON Schema has too.
const AVRO_TYPES: [&str; 10] =
    ["record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes"];
const SHARED_TYPES: [&str; 4] = ["array", "boolean", "null", "string"];

/// The options that describe a schema file.
#[derive(Args, Clone, Debug)]
pub struct FileOptions {
    /// The schema's language. By default it follows from the file's extension or content.
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    language: Option<Language>,
    /// A schema that this one uses. NAME is an Avro type's full name, a Protobuf import or a $ref,
    /// and defaults to the subject. The version defaults to the latest.
    #[arg(short, long = "reference", value_name = "[NAME=]SUBJECT[@VERSION]",
        value_parser = reference)]
    references: Vec<Reference>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Language {
    Avro,
    Protobuf,
    Json,
}

#[derive(Clone, Debug)]
struct Reference {
    name: String,
    subject: String,
    version: Option<i32>,
}

fn reference(text: &str) -> Result<Reference, String> {
    // A $ref may contain `=`, and a subject `@`.
    let (name, target) = text.rsplit_once('=').map_or((None, text), |it| (Some(it.0), it.1));
    let (subject, version) = match target.rsplit_once('@') {
        Some((subject, "latest")) => (subject, None),
        Some((subject, number)) if number.parse::<i32>().is_ok() => (subject, number.parse().ok()),
        _ => (target, None),
    };
    let name = name.unwrap_or(subject);
    if name.is_empty() || subject.is_empty() || version.is_some_and(|number| number < 1) {
        return Err("use NAME=SUBJECT@VERSION, such as shop.Money=money@1".to_owned());
    }
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
}

impl FileOptions {
    /// Reads a file, or standard input for `-`. The schema lacks its references.
    pub fn read(&self, path: &Path) -> CliResult<SchemaView> {
        let kind = self.language.map(|language| match language {
            Language::Avro => SchemaType::Avro,
            Language::Protobuf => SchemaType::Protobuf,
            Language::Json => SchemaType::Json,
        });
        schema_of(read_text(path)?, kind, path, "--type")
            .map_err(|why| CliError::Usage(format!("{}: {why}", path.display())))
    }

    /// Returns the references of a schema for `subject`, each with its version.
    pub async fn references(
        &self,
        registry: &Registry,
        subject: &str,
    ) -> CliResult<Vec<SchemaReference>> {
        let mut all = Vec::new();
        for Reference { name, subject: target, version } in self.references.iter().cloned() {
            let version = match version {
                Some(number) => number,
                None => registry.version(&context::resolve(&target, subject), None).await?.number,
            };
            all.push(SchemaReference { name, subject: target, version });
        }
        Ok(all)
    }
}

/// Returns the schema in a text. `option` names the way to choose a type that cannot be inferred.
pub fn schema_of(
    text: String,
    kind: Option<SchemaType>,
    path: &Path,
    option: &str,
) -> Result<SchemaView, String> {
    if text.trim().is_empty() {
        return Err("the schema is empty".to_owned());
    }
    let kind = match kind {
        Some(kind) => kind,
        None => infer(path, &text)
            .map_err(|why| format!("{why}; set {option} to avro, protobuf or json"))?,
    };
    // Old registries know only Avro, and reject the field.
    let schema_type = (kind != SchemaType::Avro).then(|| kind.api_name().to_owned());
    Ok(SchemaView { schema_type, schema: Some(text), ..Default::default() })
}

fn infer(path: &Path, text: &str) -> Result<SchemaType, String> {
    let name = path.to_string_lossy().to_ascii_lowercase();
    for (extension, kind) in [
        (".avsc", SchemaType::Avro),
        (".proto", SchemaType::Protobuf),
        (".schema.json", SchemaType::Json),
    ] {
        if name.ends_with(extension) {
            return Ok(kind);
        }
    }
    match serde_json::from_slice::<Value>(text.as_bytes()) {
        Ok(Value::Object(members)) => type_of_object(&members)
            .ok_or_else(|| "the schema could be Avro or JSON Schema".to_owned()),
        Ok(Value::Bool(_)) => Ok(SchemaType::Json),
        Ok(_) => Ok(SchemaType::Avro),
        Err(error) if text.trim_start().starts_with(['{', '[', '"']) => {
            Err(format!("the schema's type is unknown, because it is not valid JSON ({error})"))
        }
        Err(_) => Ok(SchemaType::Protobuf),
    }
}

fn type_of_object(members: &Map<String, Value>) -> Option<SchemaType> {
    let name = members.get("type").and_then(Value::as_str).unwrap_or_default();
    if AVRO_TYPES.contains(&name) || members.contains_key("logicalType") {
        return Some(SchemaType::Avro);
    }
    // Nearly any Avro schema is a JSON Schema that permits everything, so do not guess that.
    let is_marked = members.keys().any(|key| key.starts_with('$'));
    let is_unclear = SHARED_TYPES.contains(&name) || members.contains_key("fields");
    (is_marked || !is_unclear).then_some(SchemaType::Json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_type_is_inferred_only_where_it_is_certain() {
        for (name, text, expected) in [
            ("A.AVSC", r#"{"type":"string"}"#, Some(SchemaType::Avro)),
            ("a.json", r#"{"type":"record"}"#, Some(SchemaType::Avro)),
            ("-", r#"["null","int"]"#, Some(SchemaType::Avro)),
            ("-", r#"{"type":"object"}"#, Some(SchemaType::Json)),
            ("-", r#"{"type":"string","$id":"a"}"#, Some(SchemaType::Json)),
            ("-", "// A note.\nmessage A {}", Some(SchemaType::Protobuf)),
            ("a.json", r#"{"type":"string"}"#, None),
            ("a.json", r#"{"name":"A","fields":[]}"#, None),
            ("a.json", r#"{"type":"#, None),
        ] {
            assert_eq!(infer(Path::new(name), text).ok(), expected, "{text}");
        }
    }
}
